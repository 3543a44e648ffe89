package checkreport

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/view"
)

// Check returns the report of `meridian check` for the recording in the named file.
func Check(name string, h *history.History, verdicts []clients.Verdict) *report.Page {
	r := NewRequests(h)
	p := NewPage("Consistency check", verdicts)
	p.Totals = r.Summary()
	if n := len(h.Injected); n > 0 {
		p.Totals += fmt.Sprintf(" The checkers ignore %s from fault rules.", view.Count(n, "response"))
	}
	p.Facts = report.Facts{{Name: "Recording", Value: name}, {Name: "Cluster", Value: h.Header.Cluster}}

	rejections := collapsedList("Each request that was rejected", r.byResult[rejected])
	if failed := slices.Concat(r.Failures(), r.Rejections(), r.FailureList(), rejections); len(failed) > 0 {
		p.Add("Failed requests", failed...)
	}
	switch {
	case len(r.all) > maxTimeline:
		p.Add("Requests over time", r.Plots()...)
	case len(r.all) > 0:
		p.Add("Requests over time", report.Plot{
			Title: "Faults, and each request from start to response",
			X:     r.Window.Axis(),
			Lanes: slices.Concat(r.Lanes(), requestLanes(r.all, 0, time.Second)),
		})
	}
	p.Sections = append(p.Sections, Checkers(verdicts))
	if len(r.all) > 0 {
		p.AddCollapsed(fmt.Sprintf("All requests (%d)", len(r.all)), list("Requests in order of start time", r.all)...)
	}
	if marks := markTable(h.Marks); len(marks.Rows) > 0 {
		p.AddCollapsed("Marks", marks)
	}
	return p
}

// markTable lists the annotations of a recording in order of time.
func markTable(marks []history.Mark) report.Table {
	table := report.Table{
		Caption: truncated("Annotations in the recording", maxRows, len(marks)),
		Columns: []string{"Mark", "Time (s)"},
	}
	marks = slices.Clone(marks)
	slices.SortStableFunc(marks, func(a, b history.Mark) int { return cmp.Compare(a.At, b.At) })
	for _, m := range marks[:min(len(marks), maxRows)] {
		table.Add(abbreviate(m.Text), report.Number("%.3f", seconds(m.At)))
	}
	return table
}
