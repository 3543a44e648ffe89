package rootlock

// Door is the former name of [Unsealer].
//
// Deprecated: Use [Unsealer].
type Door = Unsealer

// Look is the former name of [Unsealer.Status].
//
// Deprecated: Use [Unsealer.Status].
func (d Unsealer) Look() (Sealed, bool) {
	return d.Status()
}

// Given is the former name of [SecretsFromEnv].
//
// Deprecated: Use [SecretsFromEnv].
func Given() Secrets {
	return SecretsFromEnv()
}
