package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// Options configures a simulation. The zero value runs one seed.
type Options struct {
	Base    uint64        // first seed
	Seeds   uint64        // number of seeds; 0 means one, or unlimited if For is set
	For     time.Duration // stop starting new seeds after this long; 0 means no limit
	Hostile bool          // simulate operator errors: fencing live Regions, forcing promotion
	Steps   int           // steps in the fault phase; default 400
	Workers int           // number of goroutines; default GOMAXPROCS
	// MaxFailures is the number of failing seeds after which Run stops. The default is 10.
	MaxFailures int
	Key         string  // restricts Trace output to key "0" or "1"; empty shows both
	Watch       Watcher // optional observer of every decision; requires Workers == 1

	noAntiEntropy bool // test-only bug: lost messages are never resent
}

// Size of the simulation, and the number of clock ticks allowed for convergence.
const (
	regionCount   = 4
	keyCount      = 2
	convergeTicks = 100
)

func (o Options) steps() int {
	if o.Steps > 0 {
		return o.Steps
	}
	return 400
}

// A Failure describes an invariant violation and the seed that reproduces it.
type Failure struct {
	Seed      uint64
	Hostile   bool
	StepLimit int // the run's Options.Steps; 0 for the default
	Step      int // step at which the violation was detected
	Invariant protocol.Invariant
	Detail    string
}

// Error describes the violation and gives the command that reproduces it.
func (f *Failure) Error() string {
	repeat := fmt.Sprintf("meridian sim --seed %d", f.Seed)
	if f.Hostile {
		repeat += " --hostile"
	}
	if f.StepLimit > 0 {
		repeat += fmt.Sprintf(" --steps %d", f.StepLimit)
	}
	return fmt.Sprintf("seed %d, step %d: %s: %s\nrepeat: %s", f.Seed, f.Step, f.Invariant, f.Detail, repeat)
}

// Coverage counts simulated events, command outcomes and faults by name.
type Coverage map[string]uint64

func (c Coverage) add(other Coverage) {
	for name, n := range other {
		c[name] += n
	}
}

// String lists the coverage counters, one per line, sorted by name.
func (c Coverage) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(&b, "%-32s %d\n", name, c[name])
	}
	return b.String()
}

// A Report summarizes a simulation run over many seeds.
type Report struct {
	Seeds    uint64
	Steps    uint64
	Elapsed  time.Duration
	Failures []*Failure // sorted by seed
	Coverage Coverage
}

// String returns a one-line summary of the report.
func (r Report) String() string {
	return fmt.Sprintf("%d seeds, %d steps, %d failures in %v: %.0f seeds/s",
		r.Seeds, r.Steps, len(r.Failures), r.Elapsed.Round(time.Millisecond), float64(r.Seeds)/r.Elapsed.Seconds())
}
