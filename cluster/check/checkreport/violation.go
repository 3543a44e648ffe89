package checkreport

import (
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// violation presents what a checker found, with its counterexample if it has one.
func violation(v clients.Verdict, faults []Fault) []report.Block {
	facts := report.Facts{{Name: "Expected", Value: properties[v.Checker]}, {Name: "Found", Value: v.Violation}}
	if tally := v.Violations.String(); tally != "" {
		facts = append(facts, report.Fact{Name: "In all", Value: tally})
	}
	if notesAreLog(v) {
		return []report.Block{facts, report.Code(strings.Join(v.Notes, "\n"))}
	}
	if len(v.Example) == 0 {
		return []report.Block{facts}
	}
	requests := make([]request, len(v.Example))
	window := Window{Begin: v.Example[0].Start}
	for i := range v.Example {
		e := &v.Example[i]
		requests[i] = request{Entry: e, result: rejected, wrong: i+1 == v.Wrong}
		if e.Outcome == history.OK {
			requests[i].result = succeeded
		}
		window.Begin = min(window.Begin, e.Start)
		window.End = max(window.End, e.End)
	}

	shown := requests[:min(len(requests), maxTimeline)]
	timeline := report.Plot{
		Title: truncated("Each request from start to response", maxTimeline, len(requests)),
		X:     report.Axis{Title: "Time since the first request (ms)"},
		Lanes: slices.Concat(window.activeLanes(faults), requestLanes(shown, window.Begin, time.Millisecond)),
	}
	return []report.Block{facts, timeline, requestTable("Conflicting requests", requests)}
}

// notesAreLog reports whether a verdict's notes are the end of a crashed node's log.
func notesAreLog(v clients.Verdict) bool {
	return v.Checker == "exits" && v.Violation != "" && len(v.Notes) > 0
}

// activeLanes returns the lanes of the faults that overlap the window, cut to it, on an axis of milliseconds.
func (w Window) activeLanes(faults []Fault) []report.Lane {
	outside := func(f Fault) bool { return f.End < w.Begin || f.Begin > w.End }
	lanes := w.FaultLanes(slices.DeleteFunc(slices.Clone(faults), outside))
	for _, lane := range lanes {
		for i := range lane.Intervals {
			bar := &lane.Intervals[i]
			bar.From = 1000 * max(bar.From, 0)
			bar.To = 1000 * min(bar.To, w.Seconds(w.End))
		}
	}
	return lanes
}

// markWrong flags the requests whose responses the verdicts call wrong.
func (r *Requests) markWrong(verdicts []clients.Verdict) {
	for _, v := range verdicts {
		if v.Wrong == 0 {
			continue
		}
		wrong := v.Example[v.Wrong-1]
		isWrong := func(req request) bool { return req.Client == wrong.Client && req.End == wrong.End }
		if i := slices.IndexFunc(r.all, isWrong); i >= 0 {
			r.all[i].wrong = true
		}
	}
}
