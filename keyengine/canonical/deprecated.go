package canonical

// UnmarshalOwn is the former name of [UnmarshalTrusted].
//
// Deprecated: Use [UnmarshalTrusted].
func UnmarshalOwn(b []byte, v any) error {
	return UnmarshalTrusted(b, v)
}

// ErrForm is the former name of [ErrNonCanonical].
//
// Deprecated: Use [ErrNonCanonical].
var ErrForm = ErrNonCanonical
