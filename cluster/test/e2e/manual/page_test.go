package manual

import (
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A page is a Markdown file with its examples.
type page struct {
	path     string
	lines    []string
	examples []example
	untested []int // the lines of the console blocks outside examples
}

func (p *page) name() string { return strings.TrimSuffix(filepath.Base(p.path), ".md") }

// An example is a sequence of steps that share a shell, a directory and their servers.
type example struct {
	slow  bool
	steps []step
}

// uses reports whether one of the example's commands contains word.
func (e example) uses(word string) bool {
	return slices.ContainsFunc(e.steps, func(s step) bool {
		words := strings.Fields(strings.ReplaceAll(s.text, "(", " "))
		return s.file == "" && slices.Contains(words, word)
	})
}

// A step runs a command or, if file is set, saves a file.
type step struct {
	line        int    // the last line of the command, counted from 1
	text        string // the command, or the contents of the file
	file        string
	output      []string // as the page shows it
	numbersVary bool
	mayFail     bool
}

var (
	fileComment  = regexp.MustCompile(`^<!-- file: ([\w./-]+) -->$`)
	runComment   = regexp.MustCompile(`^<!-- run: (.+) -->$`)
	errorMessage = regexp.MustCompile(`^(meridian: |An error occurred )`)
)

func parsePage(path, text string) (*page, error) {
	p := &page{path: path, lines: strings.Split(text, "\n")}
	var current *example
	var next step // the directives for the next code block, from HTML comments
	for i := 0; i < len(p.lines); i++ {
		switch line := p.lines[i]; {
		case line == "<!-- example -->" || line == "<!-- example: slow -->":
			p.examples = append(p.examples, example{slow: strings.Contains(line, "slow")})
			current = &p.examples[len(p.examples)-1]
		case line == "<!-- /example -->":
			current = nil
		case strings.HasPrefix(line, "<!-- example"):
			return nil, fmt.Errorf("%s:%d: unknown comment %s", path, i+1, line)
		case runComment.MatchString(line) && current != nil:
			current.steps = append(current.steps, step{line: i + 1, text: runComment.FindStringSubmatch(line)[1]})
		case line == "<!-- numbers vary -->":
			next.numbersVary = true
		case fileComment.MatchString(line):
			next.file = fileComment.FindStringSubmatch(line)[1]
		case strings.HasPrefix(line, "```"):
			length := slices.Index(p.lines[i+1:], "```")
			if length < 0 {
				return nil, fmt.Errorf("%s:%d: the code block has no end", path, i+1)
			}
			block := p.lines[i+1 : i+1+length]
			switch isConsole := line == "```console"; {
			case current == nil && isConsole:
				p.untested = append(p.untested, i+1)
			case current != nil && next.file != "":
				next.text = strings.Join(block, "\n") + "\n"
				current.steps = append(current.steps, next)
			case isConsole:
				if length == 0 || !strings.HasPrefix(block[0], "$ ") {
					return nil, fmt.Errorf("%s:%d: a console block must start with a command", path, i+1)
				}
				current.steps = append(current.steps, parseCommands(block, i+2, next.numbersVary)...)
			}
			next = step{}
			i += length + 1
		}
	}
	for i, e := range p.examples {
		if !slices.ContainsFunc(e.steps, func(s step) bool { return len(s.output) > 0 }) {
			return nil, fmt.Errorf("%s: example %d shows no output", path, i+1)
		}
	}
	return p, nil
}

// parseCommands splits a console block, which starts with a command at firstLine, into steps.
func parseCommands(block []string, firstLine int, numbersVary bool) []step {
	var steps []step
	for i, line := range block {
		if command, prompted := strings.CutPrefix(line, "$ "); prompted {
			if strings.HasPrefix(command, "echo $?") && len(steps) > 0 {
				steps[len(steps)-1].mayFail = true
			}
			steps = append(steps, step{line: firstLine + i, text: command, numbersVary: numbersVary})
			continue
		}
		last := &steps[len(steps)-1]
		if strings.HasSuffix(last.text, `\`) || strings.HasSuffix(last.text, "|") {
			last.text += "\n" + line
			last.line++
			continue
		}
		last.output = append(last.output, line)
		last.mayFail = last.mayFail || errorMessage.MatchString(line)
	}
	return steps
}

// A correction replaces the output that the page shows for a step.
type correction struct {
	step   step
	output string
}

// corrected returns the text of the page with the corrections, which must be in the page's order.
func (p *page) corrected(corrections []correction) string {
	lines := slices.Clone(p.lines)
	for _, c := range slices.Backward(corrections) {
		var output []string
		for line := range strings.Lines(strings.Trim(c.output, "\n")) {
			output = append(output, strings.TrimRight(line, " \n"))
		}
		lines = slices.Replace(lines, c.step.line, c.step.line+len(c.step.output), output...)
	}
	return strings.Join(lines, "\n")
}

func TestParsePage(t *testing.T) {
	text := strings.ReplaceAll(`'''console
$ before the example
'''
<!-- example: slow -->
<!-- file: a.yaml -->
'''yaml
a: 1
'''
'''sh
not run
'''
<!-- numbers vary -->
'''console
$ first \
    continued
one
$ echo $?
1
'''
'''console
$ second
meridian: no
'''
<!-- run: hidden -->
<!-- /example -->
'''console
$ after the example
'''
`, "'''", "```")
	p, err := parsePage("page.md", text)
	ok(t, err)
	want := []example{{slow: true, steps: []step{
		{file: "a.yaml", text: "a: 1\n"},
		{line: 15, text: "first \\\n    continued", output: []string{"one"}, numbersVary: true, mayFail: true},
		{line: 17, text: "echo $?", output: []string{"1"}, numbersVary: true},
		{line: 21, text: "second", output: []string{"meridian: no"}, mayFail: true},
		{line: 24, text: "hidden"},
	}}}
	if !reflect.DeepEqual(p.examples, want) {
		t.Fatalf("got %+v, want %+v", p.examples, want)
	}
	if want := []int{1, 26}; !slices.Equal(p.untested, want) {
		t.Errorf("untested blocks at lines %v, want %v", p.untested, want)
	}
	got := p.corrected([]correction{{want[0].steps[1], "two\nlines \n"}, {want[0].steps[3], "\nyes\n"}})
	if want := strings.NewReplacer("\none\n", "\ntwo\nlines\n", "meridian: no", "yes").Replace(text); got != want {
		t.Errorf("corrected page:\n%s\nwant:\n%s", got, want)
	}
}

func TestParsePageRejectsExamplesThatCheckNothing(t *testing.T) {
	for _, text := range []string{
		"<!-- example -->\n```sh\ntrue\n```",
		"<!-- example -->\n```console\n$ true\n```",
		"<!-- example -->\n```console\noutput\n```",
		"<!-- examples -->\n```console\n$ echo a\na\n```",
		"```console\n$ echo a\na",
	} {
		if _, err := parsePage("page.md", text); err == nil {
			t.Errorf("accepted:\n%s", text)
		}
	}
}
