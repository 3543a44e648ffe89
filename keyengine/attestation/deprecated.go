package attestation

// ErrForm is the former name of [ErrMalformed].
//
// Deprecated: Use [ErrMalformed].
var ErrForm = ErrMalformed
