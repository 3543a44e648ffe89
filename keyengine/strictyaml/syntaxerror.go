package strictyaml

import (
	"regexp"
	"strconv"
	"strings"
)

// syntaxHints pairs common YAML mistakes with advice. Each pattern's first group captures the field
// name, which is safe to show in an error.
var syntaxHints = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^ *\t()`), "a tab indents it%.0s: write spaces, as many as in the lines beside it"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?:[^ \t/]`), "write a space behind the colon of %s"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +[@%` + "`" + `]`), "put the value of %s in quotation marks, because of its first letter"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +[^"'\[{|>#][^#]*: `), "put the value of %s in quotation marks, because it holds a colon"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:"[^"]*|'[^']*)$`), "a quotation mark at the end of %s is missing"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +'[^']*'[^ ,#]`), "write the apostrophe in %s twice, or use double quotation marks"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:\[[^\]]*|{[^}]*)$`), "the bracket that begins in %s has no end there, or a comma is missing"},
}

var parserError = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

// explain rewrites a YAML syntax error with the likely line and a fix. The parser's own errors are
// often off by one line and describe its internals.
func explain(text string, err error) error {
	found := parserError.FindStringSubmatch(err.Error())
	if found == nil {
		return err
	}
	line := 1
	if found[1] != "" {
		line, _ = strconv.Atoi(found[1]) // the pattern matches only digits
	}
	r, lines := new(Reader), strings.Split(text, "\n")
	near := []int{line, line + 1, line - 1}
	if strings.Contains(found[2], "end of stream") { // an unclosed quote or bracket could be on any line
		for n := range lines {
			near = append(near, n+1)
		}
	}
	for _, n := range near {
		for _, c := range syntaxHints {
			if n < 1 || n > len(lines) {
				continue
			}
			if name := c.pattern.FindStringSubmatch(lines[n-1]); name != nil {
				r.FailAt(n, c.advice, name[1])
				return r.Err()
			}
		}
	}
	r.FailAt(line, "here or in the next line the text is no YAML (%s): write NAME: VALUE, and indent what belongs together by the same number of spaces", found[2])
	return r.Err()
}
