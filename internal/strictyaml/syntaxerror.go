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
	{regexp.MustCompile(`^ *\t()`), "indented with a tab%.0s: use spaces, as in the surrounding lines"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?:[^ \t/]`), "add a space after the colon that follows %s"},
	{
		regexp.MustCompile(`^[ -]*"?(\w+)"?: +[@%` + "`" + `]`),
		"quote the value of %s, because it starts with a reserved character",
	},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +[^"'\[{|>#][^#]*: `), "quote the value of %s, because it contains a colon"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:"[^"]*|'[^']*)$`), "missing closing quotation mark in the value of %s"},
	{
		regexp.MustCompile(`^[ -]*"?(\w+)"?: +'[^']*'[^ ,#]`),
		"double the apostrophe in the value of %s, or use double quotation marks",
	},
	{
		regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:\[[^\]]*|{[^}]*)$`),
		"unclosed bracket in the value of %s, or a missing comma",
	},
}

var parserError = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

// explain rewrites a YAML syntax error with the likely line and a fix. The parser's own errors are
// often off by one line and describe its internals.
func explain(text string, err error) error {
	found := parserError.FindStringSubmatch(err.Error())
	if found == nil {
		return err
	}
	reportedLine, problem := found[1], found[2]
	line := 1
	if reportedLine != "" {
		line, _ = strconv.Atoi(reportedLine) // the pattern matches only digits
	}
	r := new(Reader) // only to format the error like the file's other problems
	lines := strings.Split(text, "\n")
	near := []int{line, line + 1, line - 1}         // the lines to search for a known mistake, most likely first
	if strings.Contains(problem, "end of stream") { // an unclosed quote or bracket could be on any line
		for n := range lines {
			near = append(near, n+1)
		}
	}
	for _, n := range near {
		if n < 1 || n > len(lines) {
			continue
		}
		for _, hint := range syntaxHints {
			if match := hint.pattern.FindStringSubmatch(lines[n-1]); match != nil {
				r.FailAt(n, hint.advice, match[1])
				return r.Err()
			}
		}
	}
	r.FailAt(line,
		"invalid YAML on this or the next line (%s): use NAME: VALUE, and indent sibling entries equally", problem)
	return r.Err()
}
