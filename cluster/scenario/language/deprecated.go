package language

// Saving is the former name of [ParseSave].
//
// Deprecated: Use [ParseSave].
func Saving(words []string) (string, string, error) {
	return ParseSave(words)
}

// Like is the former name of [MatchWildcard].
//
// Deprecated: Use [MatchWildcard].
func Like(text string, want string) bool {
	return MatchWildcard(text, want)
}

// Named is the former name of [Abbreviate].
//
// Deprecated: Use [Abbreviate].
func Named(s string, vars map[string]any) string {
	return Abbreviate(s, vars)
}
