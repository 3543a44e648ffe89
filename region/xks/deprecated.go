package xks

// Patience is the former name of [Timeout].
//
// Deprecated: Use [Timeout].
const Patience = Timeout
