package survival

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/checkreport"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// timelineSlots is the number of periods into which the timeline groups requests and output.
const timelineSlots = 200

// WriteHTML writes the report as a self-contained page.
func (r *Report) WriteHTML(w io.Writer) error {
	p := &report.Page{
		Title:   fmt.Sprintf("Chaos test of a program, seed %d", r.Seed),
		Status:  r.status(),
		Verdict: r.Summary,
		Summary: "Requests: " + r.requestsText() + ". Meridian: " + r.checkersText() + ".",
		Version: r.Version,
		Date:    r.Date,
	}
	if overview := append(r.coverageFacts(), r.keyFault()...); len(overview) > 0 {
		p.Add("What was tested", linePerFact(overview))
	}
	for _, m := range r.Mistakes {
		p.Add("Mistake: "+m.Title, report.Facts{{Name: "Evidence", Value: m.Evidence}, {Name: "Fix", Value: m.Fix}})
	}
	if r.Requests > 0 {
		p.Add("Timeline",
			report.Text("Time is measured from the program's first request. Each attempt counts as a request. "+
				"Point at a bar for its details."),
			r.timeline())
		p.Add("Faults", r.faultTable())
	}
	if r.failure.text != "" && r.Excerpt != "" {
		p.Add("Last messages", report.Code(r.Excerpt))
	}
	p.Add("Output", report.Code(r.outputText()))
	if r.Load != nil {
		p.Add("Load", report.Text("The load "+r.Load.String()+"."), report.Code(r.Load.Output))
	}
	if r.Check != nil {
		p.Add("Check", report.Text("The check "+r.Check.String()+"."), report.Code(r.Check.Output))
	}
	var rerun []report.Block
	if r.Shrunk != nil && len(r.Shrunk.Faults) > 0 { // the fewest faults with which the program still fails
		rerun = append(rerun, report.Code("Shrunk to "+r.Shrunk.text()))
	}
	schedule := []report.Block{report.Code(r.Schedule)}
	details := report.Details{Summary: "Fault schedule, for --schedule FILE", Blocks: schedule}
	p.Add("Rerun", append(rerun, report.Code(shellquote.OneLine(r.Reproduce)), details)...)
	p.Sections = append(p.Sections, r.checkerSections()...)
	return p.Write(w)
}

func (r *Report) status() report.Status {
	switch {
	case r.Verdict == Passed && r.GivenUp == 0 && len(r.leftRegions) == 0:
		return report.Pass
	case r.Verdict == Passed || r.Verdict == Inconclusive:
		return report.Warn
	}
	return report.Fail
}

// linePerFact gives each line of a fact a row of its own.
func linePerFact(facts report.Facts) (rows report.Facts) {
	for _, fact := range facts {
		for text := range strings.SplitSeq(fact.Value, "\n") {
			rows = append(rows, report.Fact{Name: fact.Name, Value: text})
			fact.Name = ""
		}
	}
	return rows
}

// checkerSections returns the results of Meridian's own consistency checkers: a section for each violation or
// inconclusive result, and then an overview of all. They are collapsed unless Meridian failed.
func (r *Report) checkerSections() []report.Section {
	const noTitle = "" // only the page's sections are used
	sections := checkreport.NewPage(noTitle, r.Checkers, r.recordedFaults...).Sections
	sections = append(sections, checkreport.Checkers(r.Checkers))
	for i := range sections {
		sections[i].Title = "Meridian: " + strings.ToLower(sections[i].Title)
		sections[i].Collapsed = r.Verdict != MeridianFailed
	}
	return sections
}

// timeline draws the faults, the requests of each Region and the output on one time axis.
func (r *Report) timeline() report.Stack {
	end := max(r.end, time.Millisecond)
	window := checkreport.Window{End: int64(end)}
	width := end/timelineSlots + 1
	lanes := r.faultLanes()
	lanes = append(lanes, r.requestLanes(width)...)
	lanes = append(lanes, r.outputLane(width))
	return report.Stack{
		Title: "Faults, requests by Region and output",
		X:     window.Axis(),
		Lanes: lanes,
		Plots: []report.Plot{r.latencyPlot()},
	}
}

// faultLanes returns a row of the timeline for each kind of fault in each Region. The deciding fault is red.
func (r *Report) faultLanes() (lanes []report.Lane) {
	for _, i := range r.Faults {
		f := i.fault.Fault
		name := describe(f)
		n := slices.IndexFunc(lanes, func(lane report.Lane) bool { return lane.Name == name })
		if n < 0 {
			n = len(lanes)
			lanes = append(lanes, report.Lane{Name: name, Shade: isOutage(f)}) // shading all would darken the plot
		}
		bar := report.Interval{From: i.Begin, To: min(i.End, seconds(r.end))}
		bar.Tooltip = fmt.Sprintf("%s: %.2f s to %.2f s", i.Fault, i.Begin, i.End)
		if i.Deciding {
			bar.Status = report.Fail
		}
		lanes[n].Intervals = append(lanes[n].Intervals, bar)
	}
	return lanes
}

// requestLanes returns a row of the report's timeline for each Region. Time is divided into slots of the
// given width, and each slot with requests gets a bar whose color shows whether none, some or all failed.
func (r *Report) requestLanes(width time.Duration) (lanes []report.Lane) {
	type slot struct {
		succeeded, failed int
		example           *outcome // of a failure
	}
	regions := map[string]*[timelineSlots]slot{}
	for _, request := range r.trace.requests {
		if regions[request.region] == nil {
			regions[request.region] = new([timelineSlots]slot)
		}
		s := &regions[request.region][request.start/width]
		if request.err == "" {
			s.succeeded++
		} else {
			s.failed++
			s.example = request.outcome
		}
	}
	for _, region := range slices.Sorted(maps.Keys(regions)) {
		lane := report.Lane{Name: "requests to " + region + " (green: succeeded, amber: some failed, red: all failed)"}
		if len(lanes) > 0 { // only the first lane has the legend
			lane.Name = "requests to " + region
		}
		for n, s := range regions[region] {
			if s.succeeded+s.failed == 0 {
				continue
			}
			bar := slotInterval(n, width)
			bar.Status = report.Pass
			bar.Tooltip = fmt.Sprintf("%.2f s: %d succeeded, %d failed", bar.From, s.succeeded, s.failed)
			if s.failed > 0 {
				bar.Status = report.Warn
				bar.Tooltip += fmt.Sprintf(", such as %s (%s)", s.example.operation, s.example.err)
			}
			if s.succeeded == 0 {
				bar.Status = report.Fail
			}
			lane.Intervals = append(lane.Intervals, bar)
		}
		lanes = append(lanes, lane)
	}
	return lanes
}

func slotInterval(n int, width time.Duration) report.Interval {
	return report.Interval{From: float64(n) * width.Seconds(), To: float64(n+1) * width.Seconds()}
}

// outputLane returns a bar for each period with output, which shows its first lines.
func (r *Report) outputLane(width time.Duration) report.Lane {
	const shown = 3
	var slots [timelineSlots][]string
	for _, l := range r.output.lines() {
		n := min(max(l.at.Sub(r.firstRequestAt)/width, 0), timelineSlots-1)
		slots[n] = append(slots[n], l.text)
	}
	lane := report.Lane{Name: "output"}
	for n, lines := range slots {
		if lines != nil {
			bar := slotInterval(n, width)
			bar.Tooltip = strings.Join(lines[:min(len(lines), shown)], " | ")
			lane.Intervals = append(lane.Intervals, bar)
		}
	}
	return lane
}

func (r *Report) latencyPlot() report.Plot {
	succeeded := report.Series{Name: "succeeded", Status: report.Pass, Dots: true}
	failed := report.Series{Name: "failed", Status: report.Fail, Dots: true}
	for _, request := range r.trace.requests {
		point := report.Point{X: request.start.Seconds(), Y: (request.end - request.start).Seconds() * 1000}
		if request.err == "" {
			succeeded.Points = append(succeeded.Points, point)
		} else {
			failed.Points = append(failed.Points, point)
		}
	}
	axis := report.Axis{Title: "Latency of each request (ms, log scale)", Log: true}
	return report.Plot{Y: axis, Series: []report.Series{succeeded, failed}}
}

func (r *Report) faultTable() report.Table {
	t := report.Table{
		Caption: "The program's requests during each fault",
		Columns: []string{"Fault", "Start", "Requests", "Failed", "Failover", "Without a success"},
	}
	for _, i := range r.Faults {
		none := "none"
		if i.Masked {
			none = "none, except in an outage"
		}
		fault := report.Cell{Text: i.Fault, Note: i.Error}
		if i.Deciding {
			fault.Status, fault.Note = report.Fail, cmp.Or(i.Error, "This fault failed the program.")
		}
		t.Add(
			fault,
			report.Number("%.2f s", i.Begin),
			i.Requests,
			cmp.Or(strings.Join(i.failureTexts(), "; "), none),
			i.failoverText(),
			report.Number("%.2f s", i.Gap),
		)
	}
	return t
}

// outputText returns the program's output with times, and the faults between its lines.
func (r *Report) outputText() string {
	var b strings.Builder
	faults := r.Faults
	previous := 0
	for _, l := range r.output.lines() {
		if omitted := l.number - previous - 1; omitted > 0 {
			fmt.Fprintf(&b, "(%d lines omitted)\n", omitted)
		}
		previous = l.number
		if r.Requests == 0 {
			b.WriteString(l.text + "\n")
			continue
		}
		at := l.at.Sub(r.firstRequestAt).Seconds()
		for len(faults) > 0 && faults[0].Begin <= at {
			fmt.Fprintf(&b, "%8.2f s  [fault: %s]\n", faults[0].Begin, faults[0].Fault)
			faults = faults[1:]
		}
		fmt.Fprintf(&b, "%8.2f s  %s\n", at, l.text)
	}
	return b.String() + "[the command " + r.Exit.String() + "]"
}
