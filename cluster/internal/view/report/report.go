// Package report renders the HTML reports of the meridian commands in one layout: the verdict,
// then sections of text, tables and plots, then the command, version, date and machine.
//
// A report is a single file without scripts or external resources. Callers pass plain text, never
// markup, so text from users and other servers cannot be interpreted by the browser.
package report

import (
	"bufio"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

//go:embed report.html
var layout string

// Status selects the color of a verdict, cell or series. The text must carry the meaning too.
type Status string

// The zero Status is neutral.
const (
	Pass Status = "pass"
	Warn Status = "warn"
	Fail Status = "fail"
	// Muted is for what is expected, and should not draw the eye.
	Muted Status = "muted"
)

// A Page is one report.
type Page struct {
	Title    string // such as "Chaos test, seed 7"
	Status   Status
	Verdict  string    // a few words, such as "No violations"
	Summary  string    // one or two sentences that support the verdict
	Totals   string    // an optional second paragraph
	Version  string    // of Meridian; defaults to Output.Version
	Date     time.Time // defaults to now
	Facts    Facts     // shown after the command, version, date and machine
	Sections []Section
}

// A Section is a heading followed by blocks.
type Section struct {
	Title     string
	Blocks    []Block
	Collapsed bool // show only the heading until the reader expands it
	Violation bool // it shows what a checker has found; see [Output.Evidence]
}

// Add appends a section to the page.
func (p *Page) Add(title string, blocks ...Block) {
	p.Sections = append(p.Sections, Section{Title: title, Blocks: blocks})
}

// AddCollapsed appends a section that the reader can expand.
func (p *Page) AddCollapsed(title string, blocks ...Block) {
	p.Sections = append(p.Sections, Section{Title: title, Blocks: blocks, Collapsed: true})
}

// A Block is one of [Text], [Code], [Facts], [Table], [Details], [Plot] and [Stack].
type Block interface {
	// view returns the name of the block's template and its data.
	view() (name string, data any)
}

// Text is a paragraph.
type Text string

// Code is preformatted text.
type Code string

// Facts is a list of names and values.
type Facts []Fact

// A Fact is a name and its value.
type Fact struct{ Name, Value string }

// Details is a group of blocks that the reader can expand and collapse.
type Details struct {
	Summary string
	Status  Status
	Open    bool
	Blocks  []Block
}

// A Table has a header row. The first cell of each row is that row's header.
type Table struct {
	Caption string // required: it also names the table for screen readers
	Columns []string
	Rows    [][]Cell
	Wide    bool // on a narrow screen, each row becomes a block of labeled values
}

// A Cell is a table cell.
type Cell struct {
	Text    string
	Note    string // secondary text below Text
	Status  Status
	Numeric bool // aligned right and not wrapped
}

// Number returns a numeric cell.
func Number(format string, args ...any) Cell {
	return Cell{Text: fmt.Sprintf(format, args...), Numeric: true}
}

// Add appends a row. A value is a [Cell], an int, or anything else to format with %v.
func (t *Table) Add(values ...any) {
	row := make([]Cell, len(values))
	for i, value := range values {
		switch v := value.(type) {
		case Cell:
			row[i] = v
		case int:
			row[i] = Number("%d", v)
		default:
			row[i] = Cell{Text: fmt.Sprint(v)}
		}
	}
	t.Rows = append(t.Rows, row)
}

func (t Text) view() (string, any)    { return "text", t }
func (c Code) view() (string, any)    { return "code", c }
func (f Facts) view() (string, any)   { return "facts", f }
func (d Details) view() (string, any) { return "details", d }

func (t Table) view() (string, any) {
	header := make([]Cell, len(t.Columns))
	for i, name := range t.Columns {
		header[i].Text = name
		if len(t.Rows) > 0 && i < len(t.Rows[0]) {
			header[i].Numeric = t.Rows[0][i].Numeric
		}
	}
	return "table", struct {
		Table
		Header []Cell
	}{t, header}
}

// Output is a destination that also identifies the command that writes to it. It lets a command
// fill in the facts of a report that a public package writes to a plain io.Writer.
type Output struct {
	io.Writer
	Args    []string // the command line
	Version string
	// Rerun is the shell command that repeats the run. If it is set, the page begins with it and with Files.
	Rerun string
	Files Facts // the paths of the evidence
	// Evidence is what the command has collected for debugging. It follows the page's sections about violations.
	Evidence []Section
}

// rerunSection returns the section with the command that repeats the run, if there is one.
func (o Output) rerunSection() []Section {
	if o.Rerun == "" {
		return nil
	}
	if len(o.Files) == 0 {
		return []Section{{Title: "Rerun", Blocks: []Block{Code(o.Rerun)}}}
	}
	const moved = "If a later run has moved this report aside, these files are now in its directory."
	return []Section{{Title: "Rerun and evidence", Blocks: []Block{Code(o.Rerun), o.Files, Text(moved)}}}
}

// withEvidence inserts evidence after the last section that shows a violation, or else at the start.
func withEvidence(sections, evidence []Section) []Section {
	at := 0
	for i, s := range sections {
		if s.Violation {
			at = i + 1
		}
	}
	return slices.Concat(sections[:at], evidence, sections[at:])
}

// Write renders the page as HTML. It puts the command line, version, date and machine before the page's
// own facts. The command line is known only if w is an [Output].
func (p *Page) Write(w io.Writer) error {
	out, _ := w.(Output)
	date := p.Date
	if date.IsZero() {
		date = time.Now()
	}
	machine := fmt.Sprintf("%s/%s, %d-CPU, %s", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version())
	page := *p
	page.Sections = append(out.rerunSection(), withEvidence(p.Sections, out.Evidence)...)
	page.Facts = append(Facts{
		{"Command", shellquote.Join(out.Args...)},
		{"Version", cmp.Or(p.Version, out.Version)},
		{"Date", date.UTC().Format("2006-01-02 15:04:05 UTC")},
		{"Machine", machine},
	}, p.Facts...)

	t := template.New("page")
	t.Funcs(template.FuncMap{
		"line":  escape.Line,
		"prose": prose,
		"render": func(b Block) (template.HTML, error) {
			var html strings.Builder
			name, data := b.view()
			err := t.ExecuteTemplate(&html, name, data)
			return template.HTML(html.String()), err // already escaped by the block's template
		},
	})
	if _, err := t.Parse(layout); err != nil {
		return err
	}
	buffered := bufio.NewWriter(w)
	if err := t.Execute(escape.Writer(buffered), page); err != nil {
		return err
	}
	return buffered.Flush()
}

var regionName = regexp.MustCompile(`\b[a-z]{2,4}(-[a-z]{2,12}){1,2}-\d\b(/\d+)?`)

// prose escapes text, and keeps Region and node names from wrapping at their hyphens.
func prose(text string) template.HTML {
	escaped := template.HTMLEscapeString(escape.Line(text))
	return template.HTML(regionName.ReplaceAllString(escaped, `<span class="whole">$0</span>`))
}
