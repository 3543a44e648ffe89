package explore

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// WriteHTML writes the report as a self-contained page.
func (r *Report) WriteHTML(w io.Writer) error {
	p := &report.Page{Title: "Explore", Status: report.Pass, Verdict: r.Summary, Version: r.Version, Date: r.Date}
	switch {
	case len(r.Findings) > 0:
		p.Status = report.Fail
	case r.Problem != "":
		p.Status = report.Warn
	}
	if r.Output != "" {
		p.Add("Output", report.Code(r.Output))
	}
	if len(r.Runs) == 0 {
		return p.Write(w)
	}
	p.Summary = r.overview()
	var details []report.Block
	for _, f := range slices.Concat(r.Findings, r.Notes) {
		expanded := len(details) == 0 // only the first, which is the worst
		details = append(details, f.details(expanded))
	}
	if details != nil {
		p.Add("Findings and notes", details...)
	}
	for _, c := range r.Survived {
		var facts report.Facts
		for _, field := range c.fields() {
			facts = append(facts, report.Fact{Name: field.Label, Value: strings.Join(field.Lines, "; ")})
		}
		p.Add("Survived the loss of "+c.Region, facts)
	}
	p.Add("Calls and faults",
		report.Text("Each row is a call of the run without faults. "+
			"An empty cell means that the fault is impossible there or was not tried."),
		r.matrix())
	return p.Write(w)
}

func (f *Finding) details(open bool) report.Details {
	var facts report.Facts
	var listings []report.Block
	for _, field := range f.fields() {
		if field.Preformatted {
			listings = append(listings, report.Text(field.Label+":"), report.Code(strings.Join(field.Lines, "\n")))
		} else {
			facts = append(facts, report.Fact{Name: field.Label, Value: strings.Join(field.Lines, " ")})
		}
	}
	status := report.Warn
	if f.Verdict.isFinding() {
		status = report.Fail
	}
	return report.Details{
		Summary: fmt.Sprintf("%s: %s", f.Verdict, f.Title), Status: status, Open: open,
		Blocks: append([]report.Block{facts}, listings...),
	}
}

func (r *Run) status() report.Status {
	switch {
	case r.Accepted || r.Verdict == Note || r.Verdict.isInconclusive():
		return report.Warn
	case r.Verdict.isFinding():
		return report.Fail
	case r.Verdict == GaveUp: // allowed, but not a success
		return ""
	}
	return report.Pass
}

// matrix returns a table with the calls of the baseline as rows and the kinds of faults as columns.
func (r *Report) matrix() report.Table {
	t := report.Table{Caption: "Worst verdict by call and kind of fault", Columns: []string{"Call"}}
	tried := slices.DeleteFunc(kinds(), func(kind Kind) bool {
		return !slices.ContainsFunc(r.Runs, func(run *Run) bool { return run.Kind == kind })
	})
	for _, kind := range tried {
		t.Columns = append(t.Columns, string(kind))
	}
	addRow := func(call int, header report.Cell) {
		row := []report.Cell{header}
		for _, kind := range tried {
			runs := filter(r.Runs, func(run *Run) bool { return run.Call == call && run.Kind == kind })
			row = append(row, cell(runs))
		}
		t.Rows = append(t.Rows, row)
	}
	for i, c := range r.Calls {
		details := strings.TrimPrefix(c.String(), c.Operation+" ")
		addRow(i, report.Cell{Text: fmt.Sprintf("%d. %s", i+1, c.Operation), Note: details})
	}
	if slices.ContainsFunc(r.Runs, func(run *Run) bool { return run.Call < 0 }) {
		addRow(-1, report.Cell{Text: "Other faults"})
	}
	return t
}

// cell shows the worst of the runs.
func cell(runs []*Run) report.Cell {
	if len(runs) == 0 {
		return report.Cell{}
	}
	worst := slices.MinFunc(runs, func(a, b *Run) int { return a.Verdict.rank() - b.Verdict.rank() })
	var notes []string
	add := func(set bool, note string) {
		if set {
			notes = append(notes, note)
		}
	}
	add(worst.Accepted, "accepted")
	add(worst.Call < 0 && !worst.Kind.global(), cmp.Or(worst.Fault.Operation, worst.Fault.Region))
	add(worst.Fault.After != "", "after "+worst.Fault.After)
	add(worst.Fault.Mode != "", "closed connections")
	add(worst.Fault.Repeat, "repeated")
	add(len(runs) > 1, fmt.Sprintf("%d runs", len(runs)))
	return report.Cell{Text: string(worst.Verdict), Status: worst.status(), Note: strings.Join(notes, ", ")}
}
