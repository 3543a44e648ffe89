package checkreport

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/view"
)

// A recording can hold millions of lines, which no browser can lay out.
const (
	maxRows     = 2000
	maxTimeline = 40 // requests
)

// Check returns the report of `meridian check` for the recording in the named file.
func Check(name string, h *history.History, verdicts []clients.Verdict) *report.Page {
	all := slices.Concat(h.Entries, h.Injected)
	slices.SortStableFunc(all, func(a, b history.Entry) int { return cmp.Compare(a.Start, b.Start) })
	var w Window
	for i := range all {
		w.End = max(w.End, all[i].End)
	}

	p := NewPage("Consistency check", verdicts)
	p.Summary += fmt.Sprintf(" The recording has %s in %.1f s.", view.Count(len(all), "request"), w.Seconds(w.End))
	if n := len(h.Injected); n > 0 {
		p.Summary += fmt.Sprintf(" The checkers ignore %s from fault rules.", view.Count(n, "response"))
	}
	p.Facts = report.Facts{{Name: "Recording", Value: name}, {Name: "Cluster", Value: h.Header.Cluster}}

	marks := h.Marks[:min(len(h.Marks), maxRows)]
	switch {
	case len(all) > maxTimeline:
		p.Add("Requests over time", w.Plots(all, w.FaultLanes(faultsOf(marks, w.End)))...)
	case len(all) > 0:
		p.Add("Requests over time", timeline(all))
	}
	if len(all) > 0 {
		p.Add("Requests", requestTable("Requests in order of start time", all))
	}
	if len(marks) > 0 {
		table := report.Table{Caption: truncated("Annotations in the recording", len(h.Marks)), Columns: []string{"Mark", "Time (s)"}}
		for _, m := range marks {
			table.Add(m.Text, report.Number("%.3f", w.Seconds(m.At)))
		}
		p.Add("Marks", table)
	}
	return p
}

// faultsOf pairs the marks that `meridian chaos` records when a fault begins and ends. A fault
// without a second mark lasts until end.
func faultsOf(marks []history.Mark, end int64) []Fault {
	var faults []Fault
	for _, m := range marks {
		if text, ok := strings.CutPrefix(m.Text, "begun: "); ok {
			faults = append(faults, Fault{text, m.At, end})
		} else if text, ok := strings.CutPrefix(m.Text, "ended: "); ok {
			// The first mark also names the nodes that the fault's targets resolved to.
			if i := slices.IndexFunc(faults, func(f Fault) bool { return f.End == end && strings.HasPrefix(f.Text, text) }); i >= 0 {
				faults[i].End = m.At
			}
		}
	}
	return faults
}

func truncated(caption string, rows int) string {
	if rows > maxRows {
		return fmt.Sprintf("%s: the first %d of %d. The recording has the rest.", caption, maxRows, rows)
	}
	return caption
}

// timeline draws each request as an interval, numbered as in [requestTable].
func timeline(entries []history.Entry) report.Plot {
	plot := report.Plot{Title: "Each request from start to response", X: report.Axis{Title: "Time since the first request (ms)"}}
	if len(entries) > maxTimeline {
		plot.Title += fmt.Sprintf(": the first %d of %d", maxTimeline, len(entries))
		entries = entries[:maxTimeline]
	}
	first := slices.MinFunc(entries, func(a, b history.Entry) int { return cmp.Compare(a.Start, b.Start) }).Start
	for i, e := range entries {
		name := fmt.Sprintf("%d. %s in %s", i+1, e.Operation, e.Region)
		if e.Outcome != history.OK {
			name += ": " + errorName(&e)
		}
		plot.Lanes = append(plot.Lanes, report.Lane{Name: name, Intervals: []report.Interval{{
			From: float64(e.Start-first) / 1e6, To: float64(e.End-first) / 1e6, Tooltip: e.String(), Status: outcomes[e.Outcome].Status,
		}}})
	}
	return plot
}

func requestTable(caption string, entries []history.Entry) report.Table {
	table := report.Table{
		Caption: truncated(caption, len(entries)),
		Columns: []string{"No.", "Request", "Result", "Region and client", "Start (s)", "Latency (ms)"},
	}
	for i, e := range entries[:min(len(entries), maxRows)] {
		request := report.Cell{Text: e.Operation, Note: fields(e.Ask)}
		if e.Level != "" {
			request.Text += " (" + e.Level + ")"
		}
		result := outcomes[e.Outcome]
		result.Note = cmp.Or(e.Code, fields(e.Answer))
		if e.Injected != "" {
			result.Text += " (fault rule: " + e.Injected + ")"
		}
		table.Add(i+1, request, result, report.Cell{Text: e.Region, Note: e.Client},
			report.Number("%.3f", float64(e.Start)/1e9), report.Number("%.2f", float64(e.End-e.Start)/1e6))
	}
	return table
}

// fields formats a recorded request or response as JSON with spaces at which lines can wrap.
func fields(v any) string {
	text, _ := json.MarshalIndent(v, "", "") // cannot fail: only strings and bools
	// A recording's "material" is the ID of key material, which readers could mistake for the secret.
	return strings.TrimSpace(strings.NewReplacer("\n", " ", `"material":`, `"materialId":`).Replace(string(text[1 : len(text)-1])))
}
