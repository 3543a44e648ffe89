package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	uuidPattern     = `[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`
	datePattern     = `\d{4}-\d\d-\d\d`
	timePattern     = `\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)?`
	stampPattern    = `\d{8}T\d{6}(?:\.\d+)?Z?`
	addressPattern  = `(?:127\.0\.0\.1|localhost):\d+`
	durationPattern = `\b(?:\d+(?:\.\d+)?(?:ns|µs|ms|s|m|h|d))+\b`
	hexPattern      = `\b[0-9a-f]{7,}\b`
	numberPattern   = `\d+(?:[.,]\d+)*`
	regionPattern   = `[a-z]{2}-[a-z]+-\d`
)

// varying holds the kinds of text that differ between runs. One in the page matches any other of its kind.
var varying = []string{uuidPattern, datePattern, timePattern, stampPattern, addressPattern, durationPattern}

// token finds the parts of a line that linePattern may not compare literally. It finds Region names so that
// their digits are not taken for numbers.
var token = regexp.MustCompile(`\.\.\.|` + strings.Join(varying, "|") + "|" + regionPattern + "|" + hexPattern +
	"|" + numberPattern)

// linePattern returns the regular expression for a line of output in the page, with its newline.
func linePattern(line string, numbersVary bool) string {
	if line == "..." {
		return `(?:.*\n)*`
	}
	var pattern strings.Builder
	end := 0
	for _, found := range token.FindAllStringIndex(line, -1) {
		pattern.WriteString(regexp.QuoteMeta(line[end:found[0]]))
		pattern.WriteString(tokenPattern(line[found[0]:found[1]], numbersVary))
		end = found[1]
	}
	return pattern.String() + regexp.QuoteMeta(line[end:]) + `\n`
}

func tokenPattern(text string, numbersVary bool) string {
	is := func(pattern string) bool { return regexp.MustCompile("^(?:" + pattern + ")$").MatchString(text) }
	for _, pattern := range varying {
		if is(pattern) {
			return pattern
		}
	}
	switch {
	case text == "...":
		return ".*"
	case is(hexPattern) && !is(numberPattern): // an account ID must match exactly
		return fmt.Sprintf("[0-9a-f]{%d}", len(text))
	case is(numberPattern) && numbersVary:
		return numberPattern
	}
	return regexp.QuoteMeta(text)
}

var rule = regexp.MustCompile(`─+`)

// normalize drops blank lines, and reduces each run of spaces, and each horizontal line, to one character.
func normalize(text string) []string {
	var lines []string
	for line := range strings.Lines(text) {
		line = strings.TrimPrefix(line, "aws: [ERROR]: ") // only some versions of the AWS CLI print this
		line = rule.ReplaceAllString(line, "─")
		if words := strings.Fields(line); len(words) > 0 {
			lines = append(lines, strings.Join(words, " "))
		}
	}
	return lines
}

// warning matches the lines of output that a page may not omit.
var warning = regexp.MustCompile(`^(warning|still \w+):|handoffs? (was|were) aborted|is still in progress`)

// omittedWarning returns the first warning in the actual output that the page does not show, or "".
func omittedWarning(shown []string, actual string, numbersVary bool) string {
	for _, line := range normalize(actual) {
		shows := func(want string) bool {
			return want != "..." && regexp.MustCompile("^"+linePattern(want, numbersVary)).MatchString(line+"\n")
		}
		if warning.MatchString(line) && !slices.ContainsFunc(shown, shows) {
			return line
		}
	}
	return ""
}

// mismatch describes the first difference between the output in the page and the actual output. It
// returns "" if they match, or if the page shows no output and there is no warning.
func mismatch(shown []string, actual string, numbersVary bool) string {
	want := normalize(strings.Join(shown, "\n"))
	if line := omittedWarning(want, actual, numbersVary); line != "" {
		return "the page omits this warning: " + line
	}
	if len(want) == 0 {
		return ""
	}
	var got strings.Builder
	for _, line := range normalize(actual) {
		got.WriteString(line + "\n")
	}
	patterns := []string{"^"}
	for _, line := range want {
		patterns = append(patterns, linePattern(line, numbersVary))
		if !regexp.MustCompile(strings.Join(patterns, "")).MatchString(got.String()) {
			return "the output lacks this line, or has another before it: " + line
		}
	}
	if !regexp.MustCompile(strings.Join(patterns, "") + "$").MatchString(got.String()) {
		return "the output continues after this line: " + want[len(want)-1]
	}
	return ""
}

func TestMismatch(t *testing.T) {
	for _, tc := range []struct {
		shown, actual string
		numbersVary   bool
		match         bool
	}{
		{"", "anything", false, true},
		{"a  b\n\nc", "\na\tb\nc\n", false, true},
		{"├──▶", "├─────▶", false, true},
		{"", "warning: a", false, false},
		{"...\nb", "warning: a\nb", false, false},
		{"warning: ...\n...", "warning: a\nb", false, true},
		{"a", "", false, false},
		{"a", "ab", false, false},
		{"a", "a\nb", false, false},
		{"b", "a\nb", false, false},
		{"a\nb", "b\na", false, false},
		{"a\n...\nd\n...", "a\nb\nc\nd", false, true},
		{"a...d", "abcd", false, true},
		{"a...d", "ab\ncd", false, false},
		{"a.c", "abc", false, false},
		{"mrk-0a1b2c3d", "mrk-12345678", false, true},
		{"mrk-0a1b2c3d", "mrk-1234", false, false},
		{"key/0a1b2c3d-0000-4000-8000-0123456789ab", "key/ffffffff-1111-4111-8111-ffffffffffff", false, true},
		{"account 000000000000", "account 111122223333", false, false},
		{"2026-01-31T10:00:00Z 1.5s 127.0.0.1:4566", "2027-02-01T11:12:13.5+01:00 1m2s 127.0.0.1:1100", false, true},
		{"3 keys", "4 keys", false, false},
		{"3 keys on us-east-1/2", "1,004 keys on us-east-1/3", true, true},
		{"3 keys on us-east-1/2", "3 keys on us-east-2/2", true, false},
	} {
		problem := mismatch(strings.Split(tc.shown, "\n"), tc.actual, tc.numbersVary)
		if (problem == "") != tc.match {
			t.Errorf("page %q, output %q: got %q, want match=%v", tc.shown, tc.actual, problem, tc.match)
		}
	}
}
