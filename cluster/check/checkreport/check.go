package checkreport

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// Check returns the HTML report of `meridian check` for h, the recording in the named file, with the
// verdicts of the consistency checkers. Its sections are the failed requests, a timeline, the checkers'
// results, all requests, and the marks (annotations such as faults). Empty sections are left out.
func Check(name string, h *history.History, verdicts []clients.Verdict) *report.Page {
	r := NewRequests(h)
	r.markWrong(verdicts)
	p := NewPage("Consistency check", verdicts, r.faults...)
	p.Totals = r.Summary()
	if n := len(h.Injected); n > 0 {
		p.Totals += fmt.Sprintf(" The checkers ignore %s from fault rules.", view.Count(n, "response"))
	}
	p.Facts = report.Facts{{Name: "Recording", Value: name}, {Name: "Cluster", Value: h.Header.Cluster}}
	if len(h.Notes) > 0 {
		p.Summary += " Note: " + strings.Join(h.Notes, "; ") + "."
	}

	// A rejection is an ordinary API error about the parameters, permissions or key state. Any other error is
	// a failure, which an injected fault may or may not explain. Both kinds are summarized, and then listed.
	summaries := slices.Concat(r.Failures(), r.Rejections())
	eachFailure := r.FailureList()
	eachRejection := collapsedList("Each request that was rejected", r.byResult[rejected])
	if blocks := slices.Concat(summaries, eachFailure, eachRejection); len(blocks) > 0 {
		p.Add("Failed requests", blocks...)
	}
	switch {
	case len(r.all) > maxTimeline: // too many to draw one by one, so plot aggregates
		p.Add("Requests over time", r.Plots()...)
	case len(r.all) > 0:
		const origin, unit = 0, time.Second // of the time axis
		p.Add("Requests over time", report.Plot{
			Title: "Faults, and each request from start to response",
			X:     r.Window.Axis(),
			Lanes: slices.Concat(r.Lanes(), requestLanes(r.all, origin, unit)),
		})
	}
	p.Sections = append(p.Sections, Checkers(verdicts))
	if len(r.all) > 0 {
		p.AddCollapsed(fmt.Sprintf("All requests (%d)", len(r.all)), list("Requests in order of start time", r.all)...)
	}
	if marks := markTable(slices.DeleteFunc(slices.Clone(h.Marks), isLogRead)); len(marks.Rows) > 0 {
		p.AddCollapsed("Marks", marks)
	}
	return p
}

func isLogRead(m history.Mark) bool { return m.Log != nil }

// markTable lists the annotations of a recording in order of time.
func markTable(marks []history.Mark) report.Table {
	table := report.Table{
		Caption: truncated("Annotations in the recording", maxRows, len(marks)),
		Columns: []string{"Mark", "Time (s)"},
	}
	slices.SortStableFunc(marks, func(a, b history.Mark) int { return cmp.Compare(a.At, b.At) })
	for _, m := range marks[:min(len(marks), maxRows)] {
		table.Add(abbreviate(m.Text), report.Number("%.3f", seconds(m.At)))
	}
	return table
}
