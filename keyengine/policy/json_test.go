package policy_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestJSONSyntaxHints checks that errors for common JSON mistakes suggest a fix.
func TestJSONSyntaxHints(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeff{\"Version\": \"2012-10-17\"}":                        "save the file as UTF-8 without BOM",
		"{\"Version\": \"2012-10-17\",\n\"Statement\": [],\n}":       "line 3: remove the comma before }",
		"{\"Version\": \"2012-10-17\",\n\"Statement\": [1, ]}":       "line 2: remove the comma before ]",
		"{“Version”: 1}":                                             `use " instead of “`,
		"{'Version': 1}":                                             `line 1: use " instead of '`,
		"{\n\u00a0\"Version\": \"2012-10-17\"}":                      "line 2: replace the no-break space with a space",
		"```json\n{}\n```":                                           "line 1: remove the Markdown code fence",
		"{\"Version\": \"2012-10-17\", // the only one\n}":           "line 1: remove the comment",
		"{\"Version\": \"2012-10-17\"\n \"Statement\": []}":          "line 2: invalid character '\"' after object key:value pair",
		"{\"Version\": \"2012-10-17\", \"Id\": \"billing \\ud83d\"}": "",
	} {
		if _, err := policy.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
