package bench

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// WritePage writes the results as a self-contained HTML page with no scripts or external resources. Each
// result is for one operation, and has one score per server. The page has a headline, which compares the last
// server with the first (the baseline), a table of ratios, and a section for each operation.
func WritePage(w io.Writer, results []Result) error {
	p := report.Page{Title: "Benchmark", Status: report.Warn, Verdict: "No results"}
	if len(results) == 0 {
		return p.Write(w)
	}
	scores := results[0].Scores
	reference := scores[0].Server
	subject := scores[len(scores)-1].Server
	var throughputRatios []float64
	var noisy []string
	for _, r := range results {
		// Speed summarizes, over the rounds, the server's throughput divided by the baseline's.
		subjectScore := r.Scores[len(r.Scores)-1]
		throughputRatios = append(throughputRatios, subjectScore.Speed.Median)
		if r.Noisy {
			noisy = append(noisy, r.Operation)
		}
	}
	ratio := fmt.Sprintf("%.2f", slices.Min(throughputRatios))
	if len(throughputRatios) > 1 {
		ratio += fmt.Sprintf(" to %.2f", slices.Max(throughputRatios))
	}
	p.Status = "" // neutral: a benchmark neither passes nor fails
	p.Verdict = ratio + " times the baseline's throughput"
	p.Summary = fmt.Sprintf("The server %q is compared with the baseline %q.", subject, reference)
	if len(noisy) > 0 {
		p.Status, p.Verdict = report.Warn, "Inconclusive: the machine was too noisy"
		p.Summary += fmt.Sprintf(
			" The baseline's throughput varied too much between rounds for %s, so only CPU time is reliable there.",
			strings.Join(noisy, ", "),
		)
	}
	baseline := reference + ", the first server"
	if reference == "floor" {
		baseline = "floor, a built-in server that does only the unavoidable work: HTTP, " +
			"a Raft log entry for a write, and a signature for Sign"
	}
	rounds := fmt.Sprintf("%d per server, alternating, with the same requests; figures are medians over the rounds",
		len(scores[0].Rounds))
	p.Facts = report.Facts{
		{Name: "Baseline", Value: baseline},
		{Name: "Servers", Value: "A cluster is named by its data directory, any other server by its URL"},
		{Name: "Rounds", Value: rounds},
	}
	p.Add("Relative to the baseline", ratioTable(results))
	for i := range results {
		r := &results[i]
		blocks := []report.Block{r.measurementTable(), r.latencyPlot()}
		if r.Noisy {
			blocks = slices.Insert(blocks, 0, report.Block(report.Text(strings.TrimSpace(r.noiseWarning()))))
		}
		p.Add(r.Operation, blocks...)
	}
	return p.Write(w)
}

// ratioTable compares each server with the baseline, which has the first score of each result.
func ratioTable(results []Result) report.Table {
	t := report.Table{
		Caption: "Ratio to the baseline in the same round: the median, with the range below",
		Columns: []string{
			"Operation", "Server", "Throughput ratio (higher is better)", "p99 ratio (lower is better)",
			"CPU ratio (lower is better)",
		},
	}
	cell := func(s Spread) report.Cell {
		return report.Cell{
			Text:    fmt.Sprintf("%.2f×", s.Median),
			Note:    fmt.Sprintf("%.2f–%.2f", s.Min, s.Max),
			Numeric: true,
		}
	}
	for _, r := range results {
		for _, s := range r.Scores[1:] {
			cpu := cell(s.CPU)
			if s.median(serverCPU) == 0 || r.Scores[0].median(serverCPU) == 0 {
				cpu = report.Number("not measured")
			}
			t.Add(r.Operation, s.Server, cell(s.Speed), cell(s.Tail), cpu)
		}
	}
	return t
}

func serverCPU(r Round) time.Duration { return r.CPU }

func (r *Result) measurementTable() report.Table {
	t := report.Table{
		Caption: "Measurements of " + r.Operation,
		Columns: []string{
			"Server", "Requests per second", "p50 latency", "p99 latency", "Maximum latency",
			"Server CPU per request", "Client CPU per request", "Server memory",
		},
	}
	for _, s := range r.Scores {
		median := func(of func(Round) time.Duration) report.Cell { return report.Number("%v", s.median(of)) }
		cpu, memory := report.Number("not measured"), report.Number("not measured")
		if s.median(serverCPU) > 0 {
			cpu = median(serverCPU)
		}
		if s.Memory > 0 {
			memory = report.Number("%d MiB", s.Memory>>20)
		}
		t.Add(s.Server, report.Number("%.0f", s.PerSecond()),
			median(p50Latency), median(p99Latency), median(maxLatency), cpu, median(clientCPU), memory)
	}
	return t
}

// latencyPlot plots each server's latency distribution. Equal steps on the x axis lead to p90, p99
// and p99.9, which spreads out the tail.
func (r *Result) latencyPlot() report.Plot {
	const highest = 0.999
	x := func(quantile float64) float64 { return math.Log10(1 / (1 - quantile)) }
	plot := report.Plot{
		Title: "Latency distribution of " + r.Operation,
		X:     report.Axis{Title: "Percentile"},
		Y:     report.Axis{Title: "Latency (ms, log scale)", Log: true},
	}
	for _, q := range []float64{0.5, 0.9, 0.99, highest} {
		plot.X.Ticks = append(plot.X.Ticks, report.Tick{Value: x(q), Label: fmt.Sprintf("p%.3g", 100*q)})
	}
	for _, s := range r.Scores {
		series := report.Series{Name: s.Server}
		for n, point := range s.Rounds[0].Curve {
			if point.Fraction <= highest { // the table has the maximum
				took := s.median(func(round Round) time.Duration { return round.Curve[n].Latency })
				series.Points = append(series.Points, report.Point{X: x(point.Fraction), Y: took.Seconds() * 1000})
			}
		}
		plot.Series = append(plot.Series, series)
	}
	return plot
}
