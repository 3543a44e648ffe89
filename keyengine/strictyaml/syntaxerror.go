package strictyaml

import (
	"regexp"
	"strconv"
	"strings"
)

// causes are what people write that is no YAML, and what to write instead. The first group is a name that may be shown.
var causes = []struct {
	looks *regexp.Regexp
	write string
}{
	{regexp.MustCompile(`^ *\t()`), "a tab indents it%.0s: write spaces, as many as in the lines beside it"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?:[^ \t/]`), "write a space behind the colon of %s"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +[@%` + "`" + `]`), "put the value of %s in quotation marks, because of its first letter"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +[^"'\[{|>#][^#]*: `), "put the value of %s in quotation marks, because it holds a colon"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:"[^"]*|'[^']*)$`), "a quotation mark at the end of %s is missing"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +'[^']*'[^ ,#]`), "write the apostrophe in %s twice, or use double quotation marks"},
	{regexp.MustCompile(`^[ -]*"?(\w+)"?: +(?:\[[^\]]*|{[^}]*)$`), "the bracket that begins in %s has no end there, or a comma is missing"},
}

var place = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

// explain says where a text is no YAML, and what to write. The parser's own words name a line close by, and speak of its insides.
func explain(text string, err error) error {
	found := place.FindStringSubmatch(err.Error())
	if found == nil {
		return err
	}
	line := 1
	if found[1] != "" {
		line, _ = strconv.Atoi(found[1]) // digits
	}
	r, lines := new(Reader), strings.Split(text, "\n")
	near := []int{line, line + 1, line - 1}
	if strings.Contains(found[2], "end of stream") { // something began anywhere before
		for n := range lines {
			near = append(near, n+1)
		}
	}
	for _, n := range near {
		for _, c := range causes {
			if n < 1 || n > len(lines) {
				continue
			}
			if name := c.looks.FindStringSubmatch(lines[n-1]); name != nil {
				r.FailAt(n, c.write, name[1])
				return r.Err()
			}
		}
	}
	r.FailAt(line, "here or in the next line the text is no YAML (%s): write NAME: VALUE, and indent what belongs together by the same number of spaces", found[2])
	return r.Err()
}
