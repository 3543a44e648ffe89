package bench

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// Table formats the result as a text table with one row per server.
func (r *Result) Table() string {
	text := view.Table(func(row func(string, ...any)) {
		row("%s\tCPU/CALL\tCPU RATIO\t\tCALLS/S\tCALLS/S RATIO\t\tP50\tP99\tP99 RATIO\t\tSLOWEST\tCLIENT CPU\tMEMORY",
			r.Operation)
		for i, s := range r.Scores {
			var cpu, speed, tail string // ratios to the first server
			if i > 0 {
				cpu = s.CPU.String()
				speed = s.Speed.String()
				tail = s.Tail.String()
			}
			memory := "-"
			if s.Memory > 0 {
				memory = fmt.Sprintf("%d MiB", s.Memory>>20)
			}
			row("%s\t%v\t%s\t\t%.0f\t%s\t\t%v\t%v\t%s\t\t%v\t%v\t%s",
				s.Server, s.median(serverCPU), cpu,
				s.PerSecond(), speed,
				s.median(p50Latency), s.median(p99Latency), tail,
				s.median(maxLatency), s.median(clientCPU), memory)
		}
	})
	return text + r.noiseWarning()
}

// Figures of a round, for Score.median.
func p50Latency(r Round) time.Duration { return r.P50 }
func p99Latency(r Round) time.Duration { return r.P99 }
func maxLatency(r Round) time.Duration { return r.Max }
func clientCPU(r Round) time.Duration  { return r.ClientCPU }

// noiseWarning returns a warning if the result is too noisy to compare throughput and latency, and
// otherwise "".
func (r *Result) noiseWarning() string {
	if !r.Noisy {
		return ""
	}
	first := SpreadOf(each(r.Scores[0].Rounds, func(round Round) float64 { return round.PerSecond }))
	return fmt.Sprintf("noisy, no verdict: %s varied from %.0f to %.0f calls/s. Only CPU time is reliable; "+
		"rerun on an idle machine.\n",
		r.Scores[0].Server, first.Min, first.Max)
}

// PerSecond returns the server's median throughput across rounds, in requests per second.
func (s *Score) PerSecond() float64 {
	return SpreadOf(each(s.Rounds, func(r Round) float64 { return r.PerSecond })).Median
}

// String formats the spread as "median (min-max)".
func (s Spread) String() string { return fmt.Sprintf("%.2f (%.2f-%.2f)", s.Median, s.Min, s.Max) }

func each(rounds []Round, of func(Round) float64) (all []float64) {
	for _, t := range rounds {
		all = append(all, of(t))
	}
	return all
}

// median returns the median of a duration across rounds, rounded to whole microseconds and at most
// four significant digits.
func (s *Score) median(of func(Round) time.Duration) time.Duration {
	d := time.Duration(SpreadOf(each(s.Rounds, func(r Round) float64 { return float64(of(r)) })).Median)
	unit := time.Microsecond
	for d/unit >= 10_000 {
		unit *= 10
	}
	return d.Round(unit)
}
