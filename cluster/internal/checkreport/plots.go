package checkreport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

const (
	maxLanes   = 16 // more faults than this are grouped by kind
	maxSeries  = 6  // lines in a rate plot
	maxBuckets = 120
)

// A Window is the part of a history that plots show, in nanoseconds since recording began.
type Window struct{ Begin, End int64 }

// Seconds returns the position of a history timestamp on the window's axis.
func (w Window) Seconds(at int64) float64 { return float64(at-w.Begin) / 1e9 }

// Axis returns the time axis that the window's plots share.
func (w Window) Axis() report.Axis { return report.Axis{Title: "Time (s)", Max: w.Seconds(w.End)} }

// A Fault is an injected fault and the period in which it was active.
type Fault struct {
	Text       string // starts with the fault's kind, such as "kill us-east-1/leader for 2s"
	Begin, End int64
}

// FaultLanes returns a named lane for each fault, or for each kind if there are many faults.
func (w Window) FaultLanes(faults []Fault) []report.Lane {
	var lanes []report.Lane
	for _, f := range faults {
		name := f.Text
		if len(faults) > maxLanes {
			name, _, _ = strings.Cut(name, " ")
		}
		i := slices.IndexFunc(lanes, func(l report.Lane) bool { return l.Name == name })
		if i < 0 {
			i, lanes = len(lanes), append(lanes, report.Lane{Name: name, Shade: true})
		}
		from, to := w.Seconds(f.Begin), w.Seconds(f.End)
		tooltip := fmt.Sprintf("%s: %.2f s to %.2f s", f.Text, from, to)
		lanes[i].Intervals = append(lanes[i].Intervals, report.Interval{From: from, To: to, Tooltip: tooltip})
	}
	return lanes
}

// Plots returns plots of the latency, errors and throughput of the requests that start in the
// window, on one time axis with the given lanes.
func (w Window) Plots(entries []history.Entry, lanes []report.Lane) []report.Block {
	dots := map[history.Outcome][]report.Point{}
	var succeeded, failed []*history.Entry
	for i := range entries {
		e := &entries[i]
		if e.Start < w.Begin {
			continue
		}
		dots[e.Outcome] = append(dots[e.Outcome], report.Point{X: w.Seconds(e.Start), Y: float64(e.End-e.Start) / 1e6})
		if e.Outcome == history.OK {
			succeeded = append(succeeded, e)
		} else {
			failed = append(failed, e)
		}
	}
	stack := report.Stack{Title: "Latency, errors and throughput over time", X: w.Axis(), Lanes: lanes}
	plot := func(y report.Axis, series []report.Series) {
		stack.Plots = append(stack.Plots, report.Plot{Y: y, Series: series})
	}
	var latency []report.Series
	for _, o := range []history.Outcome{history.OK, history.Fault, history.Unknown} {
		name := fmt.Sprintf("%s (%d)", outcomes[o].Text, len(dots[o]))
		latency = append(latency, report.Series{Name: name, Status: outcomes[o].Status, Dots: true, Points: dots[o]})
	}
	plot(report.Axis{Title: "Latency of each request (ms, log scale)", Log: true}, latency)
	if len(failed) > 0 {
		plot(report.Axis{Title: "Errors per second, by code"}, w.rates(failed, errorName))
	}
	if len(succeeded) > 0 {
		byRegion := w.rates(succeeded, func(e *history.Entry) string { return e.Region })
		plot(report.Axis{Title: "Successful requests per second, by Region"}, byRegion)
	}
	if len(failed) == 0 {
		return []report.Block{stack, report.Text("No request failed.")}
	}
	return []report.Block{stack}
}

var outcomes = map[history.Outcome]report.Cell{
	history.OK:      {Text: "succeeded", Status: report.Pass},
	history.Fault:   {Text: "rejected", Status: report.Warn},
	history.Unknown: {Text: "outcome unknown", Status: report.Fail},
}

func errorName(e *history.Entry) string {
	if e.Outcome == history.Unknown {
		return outcomes[history.Unknown].Text
	}
	return e.Code
}

// rates returns the requests completed per second in each group. The smallest groups are merged
// if there are more than maxSeries.
func (w Window) rates(entries []*history.Entry, group func(*history.Entry) string) []report.Series {
	totals := map[string]int{}
	for _, e := range entries {
		totals[group(e)]++
	}
	names := slices.SortedFunc(maps.Keys(totals), func(a, b string) int { return cmp.Or(totals[b]-totals[a], cmp.Compare(a, b)) })
	if len(names) > maxSeries {
		names = append(names[:maxSeries-1], "other")
	}
	// Buckets of equal width, so that a partial last bucket does not look like a drop.
	span := max(w.End-w.Begin, 1)
	buckets := min(max(span/int64(time.Second/2), 2), maxBuckets)
	width := float64(span) / 1e9 / float64(buckets)
	series := make([]report.Series, len(names))
	for i, name := range names {
		series[i].Name = name
		for b := range buckets {
			series[i].Points = append(series[i].Points, report.Point{X: (float64(b) + 0.5) * width})
		}
	}
	for _, e := range entries {
		i := slices.Index(names, group(e))
		if i < 0 {
			i = len(names) - 1
		}
		series[i].Points[min(int64(w.Seconds(e.End)/width), buckets-1)].Y += 1 / width
	}
	return series
}
