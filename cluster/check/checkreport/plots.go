package checkreport

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

const (
	maxSeries  = 6 // lines in a rate plot
	maxBuckets = 120
	maxFaults  = 500 // lanes in the timeline of each fault
)

// A Window is a part of a history, in nanoseconds since recording began.
type Window struct{ Begin, End int64 }

// Seconds returns the position of a history timestamp on the window's axis.
func (w Window) Seconds(at int64) float64 { return seconds(at - w.Begin) }

// Axis returns the time axis that the window's plots share.
func (w Window) Axis() report.Axis { return report.Axis{Title: "Time (s)", Max: w.Seconds(w.End)} }

func seconds(nanos int64) float64      { return float64(nanos) / 1e9 }
func milliseconds(nanos int64) float64 { return float64(nanos) / 1e6 }

// Lanes returns the lanes of the faults.
func (r *Requests) Lanes() []report.Lane { return r.Window.FaultLanes(r.faults) }

// Plots returns charts of the latency, errors and throughput of all requests on one time axis. Above
// them are timeline rows (lanes) for the faults, followed by the lanes in more. If there are too many
// faults for a lane each, a second, collapsed chart shows them individually.
func (r *Requests) Plots(more ...report.Lane) []report.Block {
	lanes := r.Lanes()
	stack := report.Stack{
		Title: "Faults, latency, errors and throughput",
		X:     r.Window.Axis(),
		Lanes: slices.Concat(lanes, more),
		Plots: []report.Plot{r.latencyPlot()},
	}
	addRates := func(title string, requests []request, nameOf func(request) string) {
		if len(requests) > 0 {
			series := r.Window.rates(requests, nameOf)
			stack.Plots = append(stack.Plots, report.Plot{Y: report.Axis{Title: title}, Series: series})
		}
	}
	failed := slices.Concat(r.byResult[unexplained], r.byResult[failedByFault])
	addRates("Failures per second, without rejections", failed, func(r request) string { return errorName(r.Entry) })
	addRates("Successes per second, by Region", r.byResult[succeeded], func(r request) string { return r.Region })

	lanePerFault := r.Window.lanesBy(r.faults, faultText)
	if len(lanePerFault) <= maxLanes {
		return []report.Block{stack}
	}
	title := truncated("Each fault", maxFaults, len(lanePerFault))
	plot := report.Plot{Title: title, X: stack.X, Lanes: lanePerFault[:min(len(lanePerFault), maxFaults)]}
	return []report.Block{stack, report.Details{Summary: "Each fault on its own line", Blocks: []report.Block{plot}}}
}

// latencyPlot has a dot for each request. Failures are drawn last, so that nothing hides them.
func (r *Requests) latencyPlot() report.Plot {
	plot := report.Plot{Y: report.Axis{Title: "Latency of each request (ms, log scale)", Log: true}}
	for result, requests := range slices.Backward(r.byResult[:]) {
		if len(requests) == 0 {
			continue
		}
		dots := report.Series{
			Name:   fmt.Sprintf("%s (%d)", results[result].Text, len(requests)),
			Status: results[result].Status,
			Dots:   true,
		}
		for _, e := range requests {
			dots.Points = append(dots.Points, report.Point{X: seconds(e.Start), Y: milliseconds(e.End - e.Start)})
		}
		plot.Series = append(plot.Series, dots)
	}
	return plot
}

// rates returns the requests completed per second in each group.
func (w Window) rates(requests []request, nameOf func(request) string) (all []report.Series) {
	// Buckets of equal width, so that a partial last bucket does not look like a drop.
	span := max(w.End-w.Begin, 1)
	buckets := min(max(span/int64(time.Second/2), 2), maxBuckets)
	width := seconds(span) / float64(buckets)
	for _, g := range groupBy(requests, maxSeries, nameOf) {
		series := report.Series{Name: fmt.Sprintf("%s (%d)", g.name, len(g.requests))}
		for b := range buckets {
			series.Points = append(series.Points, report.Point{X: (float64(b) + 0.5) * width})
		}
		for _, r := range g.requests {
			bucket := min(int64(w.Seconds(r.End)/width), buckets-1)
			series.Points[bucket].Y += 1 / width
		}
		all = append(all, series)
	}
	return all
}

// requestLanes draws each request as an interval, in units of that many nanoseconds since origin.
func requestLanes(requests []request, origin int64, unit time.Duration) (lanes []report.Lane) {
	for _, r := range requests {
		name := r.Operation + " in " + cmp.Or(r.Node, r.Region)
		if line := r.line(); line != "" {
			name = line + ". " + name
		}
		if r.result != succeeded {
			name += ": " + errorName(r.Entry)
		}
		bar := report.Interval{
			From:    float64(r.Start-origin) / float64(unit),
			To:      float64(r.End-origin) / float64(unit),
			Tooltip: r.String(),
			Status:  results[r.result].Status,
		}
		if r.wrong {
			name += " (wrong response)"
			bar.Status = report.Fail
		}
		lanes = append(lanes, report.Lane{Name: name, Intervals: []report.Interval{bar}})
	}
	return lanes
}

// truncated adds to a title that only the first items are shown, if that is so.
func truncated(title string, limit, items int) string {
	if items > limit {
		return fmt.Sprintf("%s: the first %d of %d", title, limit, items)
	}
	return title
}
