package chaos

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/checkreport"
	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/replication/relay"
)

// WriteHTML writes the report as a self-contained HTML page with no scripts or external resources.
func (r *Report) WriteHTML(w io.Writer) error {
	p := checkreport.NewPage(fmt.Sprintf("Chaos test, seed %d", r.Seed), r.Verdicts)
	p.Version, p.Date = r.Version, r.Began
	p.Summary += fmt.Sprintf(" %s, %s and %s in %s.",
		view.Count(r.Calls, "request"), view.Count(r.Writes, "acknowledged write"), r.faultsText(), r.durationText())
	if r.Planted {
		p.Summary += " A fake lost write was injected, so a checker must report a violation."
	}
	if r.Stopped != "" && p.Status == report.Pass {
		p.Status, p.Verdict = report.Warn, "Interrupted, with no violations so far"
	}
	p.Facts = report.Facts{
		{Name: "Cluster", Value: fmt.Sprintf("%s: %s, with %s each", r.Cluster, strings.Join(r.Shape.Regions, ", "), view.Count(r.Shape.Nodes, "node"))},
		{Name: "Workload", Value: fmt.Sprintf("%s, pausing %s on average", view.Count(r.Clients, "client"), r.Pace)},
		{Name: "Lag profile", Value: r.Lag},
	}

	// When every checker passed, the verdict says enough, and the timeline comes first.
	var checkers []report.Section
	if p.Status == report.Pass {
		checkers, p.Sections = p.Sections, nil
	}
	p.Add("Requests and faults", append([]report.Block{report.Text(
		"Time is measured from the start of the load. The bars and the shading show when faults were active. " +
			"A rejected request returned an API error and had no effect; the random workload causes some even without faults. " +
			"A request with an unknown outcome may have taken effect.",
	)}, r.plots...)...)
	for _, section := range checkers {
		p.AddCollapsed(section.Title, section.Blocks...)
	}
	p.AddCollapsed("Replication lag",
		report.Text("A line has a gap where its link could not be sampled."),
		report.Stack{Title: "Pending replication, by link", X: r.window().Axis(), Lanes: r.lanes(), Plots: []report.Plot{
			r.lagPlot("Keys with pending replication", func(l relay.Lag) float64 { return float64(l.PendingKeys) }),
			r.lagPlot("Oldest pending update (s)", func(l relay.Lag) float64 { return float64(l.OldestMillis) / 1000 }),
		}})
	p.AddCollapsed("Faults", r.faultBlocks()...)
	p.AddCollapsed("Availability", r.availabilityBlocks()...)
	p.AddCollapsed("Request counts", r.countBlocks()...)
	p.AddCollapsed("Rerun",
		report.Text("The seed fixes the faults and each client's operations, but not their timing or number."),
		report.Code(r.rerunCommand()),
		report.Details{Summary: "Fault schedule, for --schedule FILE", Blocks: []report.Block{report.Code(r.Schedule)}})
	return p.Write(w)
}

// Clock formats a history timestamp as seconds since the start of the load.
func (r *Report) Clock(at int64) string { return fmt.Sprintf("%.2f s", r.window().Seconds(at)) }

func (r *Report) window() checkreport.Window {
	return checkreport.Window{Begin: r.LoadBegin, End: r.End}
}

// lanes returns the intervals of the faults, and those in which a Region had no leader.
func (r *Report) lanes() []report.Lane {
	var faults []checkreport.Fault
	for _, a := range r.Faults {
		text := a.Text + resolvedSuffix(a.Nodes, a.Fault.Places)
		if a.Error != "" {
			text += " (failed)"
		}
		faults = append(faults, checkreport.Fault{Text: text, Begin: a.Begin, End: a.End})
	}
	w := r.window()
	lanes := w.FaultLanes(faults)
	for _, region := range r.Shape.Regions {
		lane := report.Lane{Name: "no leader: " + region}
		for i, s := range r.Samples {
			if s.At >= r.LoadBegin && slices.Contains(s.Silent, region) {
				next := r.Samples[min(i+1, len(r.Samples)-1)]
				lane.Intervals = append(lane.Intervals, report.Interval{From: w.Seconds(s.At), To: w.Seconds(next.At), Tooltip: lane.Name, Status: report.Fail})
			}
		}
		if len(lane.Intervals) > 0 {
			lanes = append(lanes, lane)
		}
	}
	return lanes
}

func (r *Report) lagPlot(axis string, value func(relay.Lag) float64) report.Plot {
	w, links := r.window(), map[string][]report.Point{}
	for _, s := range r.Samples {
		if s.At < r.LoadBegin || s.At > r.End {
			continue
		}
		for _, l := range s.Lags {
			link := l.From + " → " + l.To
			links[link] = append(links[link], report.Point{X: w.Seconds(s.At), Y: value(l)})
		}
		for link, points := range links {
			if x := w.Seconds(s.At); points[len(points)-1].X != x { // not sampled: the Region was down
				links[link] = append(points, report.Point{X: x, Y: math.NaN()})
			}
		}
	}
	plot := report.Plot{Y: report.Axis{Title: axis}}
	for _, link := range slices.Sorted(maps.Keys(links)) {
		plot.Series = append(plot.Series, report.Series{Name: link, Points: links[link]})
	}
	return plot
}

func (r *Report) faultBlocks() []report.Block {
	table := report.Table{Caption: "Faults in order of start time", Columns: []string{"Fault", "Start", "End", "Targets"}}
	var kinds report.Facts
	for _, a := range r.Faults {
		fault := report.Cell{Text: a.Text}
		switch {
		case a.Error != "":
			fault.Status, fault.Note = report.Warn, "failed: "+a.Error
		case a.Late != "":
			fault.Note = "took longer than planned: " + a.Late
		}
		table.Add(fault, report.Number("%s", r.Clock(a.Begin)), report.Number("%s", r.Clock(a.End)), strings.Join(a.Nodes, " "))
		kind, _, _ := strings.Cut(a.Text, " ")
		if fact := (report.Fact{Name: kind, Value: Kind(kind).effect()}); !slices.Contains(kinds, fact) {
			kinds = append(kinds, fact)
		}
	}
	return []report.Block{table, kinds}
}

func (r *Report) availabilityBlocks() []report.Block {
	table := report.Table{
		Caption: "One client per Region calls Decrypt in a loop, with default SDK retries and keys that were replicated before the first fault",
		Columns: []string{"Region", "Decrypt requests", "Failed", "Maximum latency", "Longest without a leader"},
	}
	var failures strings.Builder
	for _, l := range r.Loops {
		table.Add(l.Region, l.Calls, len(l.Failures), report.Number("%d ms", l.Slowest.Milliseconds()), report.Number("%.1f s", r.Leadless[l.Region].Seconds()))
		for _, f := range l.Failures {
			cause := "VIOLATION"
			if f.Excused {
				cause = "no quorum"
			}
			fmt.Fprintf(&failures, "%s, %s to %s (%s): %s\n", l.Region, r.Clock(f.Start), r.Clock(f.End), cause, f.Says)
		}
	}
	if failures.Len() == 0 {
		return []report.Block{table}
	}
	return []report.Block{table, report.Details{Summary: "Failed Decrypt requests", Blocks: []report.Block{report.Code(failures.String())}}}
}

func (r *Report) countBlocks() []report.Block {
	table := func(caption, column string, counts []Count) report.Table {
		t := report.Table{Caption: caption, Columns: []string{column, "Succeeded", "Rejected", "Outcome unknown", "Maximum latency"}}
		for _, c := range counts {
			t.Add(c.Name, c.OK, c.Refused, c.Unknown, report.Number("%d ms", c.Slowest.Milliseconds()))
		}
		return t
	}
	blocks := []report.Block{table("By client and consistency level", "Client", r.ByClient), table("By operation", "Operation", r.ByOp)}
	if len(r.unknown) == 0 {
		return blocks
	}
	var unknown strings.Builder
	for _, e := range r.unknown {
		fmt.Fprintln(&unknown, e)
	}
	summary := fmt.Sprintf("Requests with an unknown outcome (at most the first %d)", maxUnknown)
	return append(blocks, report.Details{Summary: summary, Blocks: []report.Block{report.Code(unknown.String())}})
}

func (r *Report) rerunCommand() string {
	command := fmt.Sprintf("meridian chaos --seed %d --for %s --clients %d --pace %s --regions %s --nodes %d",
		r.Seed, r.For, r.Clients, r.Pace, strings.Join(r.Shape.Regions, ","), r.Shape.Nodes)
	if r.Lag != "" {
		command += " --lag " + report.CommandLine(r.Lag)
	}
	if r.Planted {
		command += " --plant"
	}
	return command
}
