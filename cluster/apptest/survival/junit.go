package survival

import (
	"fmt"
	"io"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/junit"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// WriteJUnit writes the report as JUnit XML, with a test case for the program, for each kind of fault, for
// each fault and for each of Meridian's checkers. The cases of faults never fail, because the verdict is about
// the whole run.
func (r *Report) WriteJUnit(w io.Writer) error {
	program := junit.Case{Class: "chaos", Name: "program", Seconds: r.Exit.Seconds}
	message := &junit.Message{Type: string(r.Verdict), Message: escape.Line(r.Summary), Text: r.String()}
	switch r.Verdict {
	case ProgramFailed:
		program.Failure = message
	case Inconclusive:
		program.Error = message
	case MeridianFailed:
		program.Skipped = message
	default:
		program.Output = r.String()
	}
	cases := []junit.Case{program}
	for _, kind := range r.Coverage {
		c := junit.Case{Class: "chaos.coverage", Name: kind.Name, Output: kind.text()}
		if kind.Result == NotTested {
			c.Skipped = &junit.Message{Message: kind.text()}
		}
		cases = append(cases, c)
	}
	for n, impact := range r.Faults {
		c := junit.Case{
			Class:   "chaos." + string(impact.Kind),
			Name:    fmt.Sprintf("%d. %s", n+1, impact.Fault),
			Seconds: float64(int((impact.End-impact.Begin)*1000)) / 1000, // whole milliseconds
			Output:  escape.Text(strings.Join(impact.explain(), "\n")),
		}
		if impact.Error != "" || !impact.Met { // the fault failed, or met no request
			c.Skipped = &junit.Message{Message: escape.Line(impact.explain()[0])}
		}
		cases = append(cases, c)
	}
	for _, v := range r.Checkers {
		c := junit.Case{Class: "chaos.meridian", Name: v.Checker}
		switch {
		case v.Violation != "":
			c.Failure = &junit.Message{Type: string(MeridianFailed), Message: escape.Line(v.Violation)}
		case v.Undecided != "" || v.Checked == 0:
			c.Skipped = &junit.Message{Message: escape.Line(v.String())}
		}
		cases = append(cases, c)
	}
	return junit.Write(w, "meridian chaos -- "+shellquote.OneLine(r.Command), r.Date, cases)
}
