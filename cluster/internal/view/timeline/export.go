package timeline

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
)

// Formats lists the export formats, for use in help and error messages.
const Formats = "mermaid, json or shiviz"

// Export streams entries in a format that another tool can read.
type Export struct {
	w       io.Writer
	write   func(*Export, *Entry) error
	regions []string
	started bool
	text    func(*Entry) string
}

// NewExport returns an Export for one of the [Formats], or false if format is unknown. If keys is
// set, each event's text is prefixed with its key ID.
func NewExport(w io.Writer, format string, regions []string, keys bool) (*Export, bool) {
	x := &Export{w: w, regions: regions, text: (*Entry).FullText}
	if keys {
		x.text = func(e *Entry) string { return strings.TrimSpace(ShortKey(e.Key) + " " + e.FullText()) }
	}
	switch format {
	case "mermaid":
		x.write = (*Export).mermaid
	case "json":
		x.write = (*Export).json
	case "shiviz":
		x.write = (*Export).shiviz
	default:
		return nil, false
	}
	return x, true
}

// Add writes one entry in the export's format.
func (x *Export) Add(e *Entry) error { return x.write(x, e) }

// json writes an entry as one line of JSON.
func (x *Export) json(e *Entry) error { return json.NewEncoder(x.w).Encode(e) }

// mermaid writes an entry as part of a sequence diagram. It uses only syntax that every Mermaid
// version supports: aliased participants, solid arrows and single-participant notes.
func (x *Export) mermaid(e *Entry) error {
	var b strings.Builder
	if !x.started {
		x.started = true
		b.WriteString("sequenceDiagram\n")
		for i, name := range x.regions {
			fmt.Fprintf(&b, "    participant R%d as %s\n", i+1, mermaidText(name))
		}
	}
	if !slices.Contains(x.regions, e.Region) { // it started after the export
		x.regions = append(slices.Clip(x.regions), e.Region)
		fmt.Fprintf(&b, "    participant R%d as %s\n", len(x.regions), mermaidText(e.Region))
	}
	at, from := x.participant(e.Region), ""
	if e.From != nil {
		from = x.participant(e.From.Region)
	}
	if from != "" && from != at {
		fmt.Fprintf(&b, "    %s->>%s: %s\n", from, at, mermaidText(e.From.Message))
	}
	fmt.Fprintf(&b, "    Note over %s: %s\n", at, mermaidText(x.text(e)))
	_, err := io.WriteString(x.w, b.String())
	return err
}

func (x *Export) participant(region string) string {
	if i := slices.Index(x.regions, region); i >= 0 {
		return fmt.Sprintf("R%d", i+1)
	}
	return ""
}

// mermaidText escapes s for Mermaid. Special characters become numeric entities, and the keyword
// "end" is parenthesized.
func mermaidText(s string) string {
	var b strings.Builder
	for _, r := range escape.Line(s) {
		if strings.ContainsRune("#;<>{}%", r) {
			fmt.Fprintf(&b, "#%d;", r)
			continue
		}
		b.WriteRune(r)
	}
	words := strings.Split(b.String(), " ")
	for i, w := range words {
		if strings.EqualFold(w, "end") {
			words[i] = "(" + w + ")"
		}
	}
	return strings.Join(words, " ")
}

// shiviz writes an entry as two lines: the host and vector clock, then the event text. This matches
// ShiViz's default parser, (?<host>\S*) (?<clock>{.*})\n(?<event>.*).
func (x *Export) shiviz(e *Entry) error {
	clock, err := json.Marshal(e.Clock)
	if err != nil {
		return err
	}
	text := x.text(e)
	if e.From != nil {
		text += " (" + e.From.Message + " of " + e.From.Region + ")"
	}
	_, err = fmt.Fprintf(x.w, "%s %s\n%s\n", e.Region, clock, escape.Line(text))
	return err
}
