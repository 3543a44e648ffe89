package trust

// Given is the former name of [ExternalCert].
//
// Deprecated: Use [ExternalCert].
type Given = ExternalCert

// Shown is the former name of [Token.Matches].
//
// Deprecated: Use [Token.Matches].
func (t Token) Shown(bearer string) bool {
	return t.Matches(bearer)
}
