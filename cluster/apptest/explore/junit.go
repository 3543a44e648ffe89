package explore

import (
	"io"

	"github.com/meridian-kms/meridian/cluster/internal/junit"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// WriteJUnit writes the report as JUnit XML, with one test case per fault. An incomplete search has
// an additional test case with an error.
func (r *Report) WriteJUnit(w io.Writer) error {
	var cases []junit.Case
	for _, run := range r.Runs {
		c := junit.Case{Class: "explore." + string(run.Kind), Name: run.Fault.String(), Seconds: run.Exit.Seconds}
		f := group(nil, run)[0] // a finding that consists of this run alone
		switch {
		case run.Accepted:
			c.Skipped = &junit.Message{Message: "accepted finding: " + string(run.Verdict)}
		case run.Verdict.isInconclusive():
			c.Skipped = &junit.Message{Message: run.Detail}
		case run.Verdict.isFinding():
			c.Failure = &junit.Message{Type: string(run.Verdict), Message: f.Title, Text: f.text()}
		case run.Verdict == Note:
			c.Output = f.text()
		case run.Verdict == GaveUp:
			c.Output = "gave-up: " + escape.Line(run.Detail)
		}
		cases = append(cases, c)
	}
	for _, note := range r.runNotes {
		cases = append(cases, junit.Case{Class: "explore.note", Name: note.Title, Output: note.text()})
	}
	for _, c := range r.Survived {
		cases = append(cases, junit.Case{Class: "explore.survived", Name: c.Region, Output: fieldsText(c.fields())})
	}
	if r.Problem != "" {
		problem := &junit.Message{Message: escape.Line(r.Problem), Text: escape.Text(r.Output)}
		cases = append(cases, junit.Case{Class: "explore", Name: "search", Error: problem})
	}
	return junit.Write(w, "meridian explore -- "+shellquote.OneLine(r.Command), r.Date, cases)
}
