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

// errorTexts maps KMS error codes to short explanations, phrased as the Region's reply.
var errorTexts = map[string]string{
	"AccessDeniedException":            "You may not, or I do not know the key.",
	"NotFoundException":                "I do not know that key.",
	"AlreadyExistsException":           "There is one already.",
	"DisabledException":                "The key is disabled.",
	"KMSInvalidStateException":         "The key cannot do that now.",
	"IncorrectKeyException":            "Another key locked this.",
	"InvalidCiphertextException":       "I cannot open this.",
	"UnsupportedOperationException":    "Only the primary can do that.",
	"KeyUnavailableException":          "The key cannot be reached now.",
	"DependencyTimeoutException":       "I cannot decide that now.",
	"KMSInternalException":             "I cannot answer now.",
	"ThrottlingException":              "Not so fast.",
	"LimitExceededException":           "That would be too many.",
	"ExpiredImportTokenException":      "Your import took too long.",
	"IncorrectKeyMaterialException":    "That is other key material than before.",
	"KMSInvalidSignatureException":     "The signature is wrong.",
	"KMSInvalidMacException":           "The MAC is wrong.",
	"MalformedPolicyDocumentException": "I cannot read that policy.",
}

// ErrorText returns a short explanation of a KMS error code, phrased as the Region's reply.
//
// Deprecated: Show the error's code and message, which are what a client receives.
func ErrorText(code string) string {
	if text := errorTexts[code]; text != "" {
		return text
	}
	return "I refuse that."
}
