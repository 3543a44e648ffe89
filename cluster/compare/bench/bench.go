package bench

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Options sets the duration and concurrency of a benchmark. Zero values select the defaults.
type Options struct {
	Connections int           // concurrent connections, each with one request in flight
	Rounds      int           // number of times that each server is measured
	RoundTime   time.Duration // measurement time per server per round
	WarmUp      time.Duration // unmeasured load before each measurement
	Keys        int           // number of keys to spread requests over
}

func (o *Options) setDefaults() {
	set := func(n *int, fallback int) {
		if *n == 0 {
			*n = fallback
		}
	}
	set(&o.Connections, 64)
	set(&o.Rounds, 5)
	set(&o.Keys, 256)
	if o.RoundTime == 0 {
		o.RoundTime = 2 * time.Second
	}
	if o.WarmUp == 0 {
		o.WarmUp = 500 * time.Millisecond
	}
}

// A Server is a KMS endpoint to benchmark.
type Server struct {
	Name       string
	Addr       string         // host:port
	Region     string         // Region used to sign requests
	Processes  []int          // PIDs whose CPU time and memory are measured; may be empty
	AccessKey  string         // access key ID for signing; default ownAccount
	Background BackgroundLoad // optional
}

// A Round holds the measurements of one server in one pass over all servers.
type Round struct {
	Requests  int           `json:"calls"`
	CPU       time.Duration `json:"cpu"`       // server CPU time per request
	ClientCPU time.Duration `json:"clientCpu"` // client CPU time per request
	PerSecond float64       `json:"perSecond"`
	P50       time.Duration `json:"p50"`
	P99       time.Duration `json:"p99"`
	Max       time.Duration `json:"slowest"`
	Curve     []Quantile    `json:"curve"`
}

// A Quantile gives the Latency within which a Fraction of the requests completed.
type Quantile struct {
	Fraction float64       `json:"share"`
	Latency  time.Duration `json:"took"`
}

// A Result holds the measurements of one workload on all servers.
type Result struct {
	Operation string  `json:"operation"` // workload name (Workload.Name)
	Scores    []Score `json:"scores"`
	// Noisy is true if the first server's throughput varied so much between rounds that throughput
	// and latency comparisons are unreliable.
	Noisy bool `json:"noisy"`
}

// A Score aggregates one server's measurements over all rounds.
type Score struct {
	Server string  `json:"server"`
	Rounds []Round `json:"turns"`
	// Memory is the total proportional set size (PSS) of the server's processes after the last
	// round, in bytes, or 0 if unknown. Without root, that of nodes is estimated from their resident memory.
	Memory int64 `json:"memory"`
	// CPU, Speed and Tail compare this server with the first one. They summarize the per-round
	// ratios of CPU time per request, throughput and p99 latency.
	CPU   Spread `json:"cpu"`
	Speed Spread `json:"speed"`
	Tail  Spread `json:"tail"`
}

// A Spread is the median, minimum and maximum of a set of values.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"least"`
	Max    float64 `json:"most"`
}

// SpreadOf returns the median, minimum and maximum of all, which must not be empty.
func SpreadOf(all []float64) Spread {
	s := slices.Sorted(slices.Values(all))
	return Spread{Median: (s[(len(s)-1)/2] + s[len(s)/2]) / 2, Min: s[0], Max: s[len(s)-1]}
}

// noiseThreshold flags a result as noisy if the first server's worst throughput is below this
// fraction of its best.
const noiseThreshold = 0.75

// Run benchmarks one workload on each server. Result.Scores has the same order as servers.
func Run(ctx context.Context, o Options, kind Workload, servers []Server) (Result, error) {
	o.setDefaults()
	loads := make([]load, len(servers))
	scores := make([]Score, len(servers))
	for i, s := range servers {
		bodies, err := kind.prepare(ctx, s, o.Keys)
		if err != nil {
			return Result{}, fmt.Errorf("prepare %s for %s: %w", s.Name, kind.Name, err)
		}
		loads[i] = load{server: s, operation: kind.Operation, bodies: bodies}
		scores[i].Server = s.Name
	}
	for round := range o.Rounds {
		for place := range servers {
			i := (place + round) % len(servers) // a different server goes first in each round
			measured, err := loads[i].measure(ctx, &o)
			if err != nil {
				return Result{}, fmt.Errorf("%s at %s: %w", kind.Name, servers[i].Name, err)
			}
			scores[i].Rounds = append(scores[i].Rounds, measured)
			scores[i].Memory = memory(servers[i].Processes)
		}
	}
	return compareScores(kind.Name, scores), nil
}

// compareScores computes each server's per-round ratios to the first server and flags noisy
// results.
func compareScores(kind string, scores []Score) Result {
	for i := range scores {
		var cpu, speed, tail []float64
		for round, measured := range scores[i].Rounds {
			first := scores[0].Rounds[round]
			cpu = append(cpu, float64(measured.CPU)/float64(max(first.CPU, 1)))
			speed = append(speed, measured.PerSecond/first.PerSecond)
			tail = append(tail, float64(measured.P99)/float64(max(first.P99, 1)))
		}
		scores[i].CPU = SpreadOf(cpu)
		scores[i].Speed = SpreadOf(speed)
		scores[i].Tail = SpreadOf(tail)
	}
	first := SpreadOf(each(scores[0].Rounds, func(r Round) float64 { return r.PerSecond }))
	return Result{Operation: kind, Scores: scores, Noisy: first.Min < noiseThreshold*first.Max}
}
