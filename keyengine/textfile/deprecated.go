package textfile

// Spaced is the former name of [NormalizeSpaces].
//
// Deprecated: Use [NormalizeSpaces].
func Spaced(line string) string {
	return NormalizeSpaces(line)
}
