package plain

// Teller is the former name of [Narrator].
//
// Deprecated: Use [Narrator].
type Teller = Narrator

// Refusal is the former name of [ErrorText].
//
// Deprecated: Use [ErrorText].
func Refusal(code string) string {
	return ErrorText(code)
}
