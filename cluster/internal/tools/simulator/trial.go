// Package simulator runs chaos tests that replay exactly. A [Trial] describes a cluster, its workload and
// its faults. A [Runner] plays each trial in a new process of the worker, a second binary that runs real
// nodes in virtual time on the patched runtime of package seeded. This package itself contains no patch.
package simulator

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// format is the version of a trial's file.
const format = 1

// A Trial is everything that decides a simulated run, apart from the build.
type Trial struct {
	Format int    `json:"simulation"`
	Seed   uint64 `json:"seed"`
	// Interleaving selects another order of goroutines for the same requests and faults.
	Interleaving uint64 `json:"interleaving,omitempty"`

	Regions []string `json:"regions"`
	Nodes   int      `json:"nodes"` // per Region
	Tuning  Tuning   `json:"tuning"`

	For         Duration            `json:"for"`
	Clients     int                 `json:"clients"`
	Pace        Duration            `json:"pace"`
	NodeClients bool                `json:"nodeClients,omitempty"` // see chaos.Options.NodeClients
	Operations  []string            `json:"operations"`            // those that the clients send
	Faults      []string            `json:"faults"`                // lines of a schedule
	Lag         *lagprofile.Profile `json:"lag,omitempty"`
	Plant       bool                `json:"plant,omitempty"`

	// Aim is the rare situation that some of the faults are meant to cause. It does not affect the run.
	Aim string `json:"aim,omitempty"`
}

// Tuning varies the nodes' settings. Zero values keep the defaults.
type Tuning struct {
	SnapshotEvery uint64   `json:"snapshotEvery,omitempty"` // Raft entries
	HashEvery     uint64   `json:"hashEvery,omitempty"`     // log records between comparisons of state digests
	Election      Duration `json:"election,omitempty"`      // Raft's heartbeat and election timeouts
	Commit        Duration `json:"commit,omitempty"`        // Raft's commit timeout
	Batch         int      `json:"batch,omitempty"`         // Raft entries per message and per applied batch
	// Disk is the longest time that a healthy disk takes for a write. Without it, writes take no virtual time,
	// so a fault rarely meets one that is in flight.
	Disk Duration `json:"disk,omitempty"`
	// Rough makes killed nodes die in the middle of a write, and often again while they restart.
	Rough bool `json:"rough,omitempty"`
	// PowerLossAt delays each power loss, by up to two seconds, until a write whose name has this prefix.
	PowerLossAt string `json:"powerLossAt,omitempty"`
}

// Duration is a time.Duration that JSON shows as text, such as "1.5s".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = Duration(parsed)
	return err
}

// Settings are the parts of a trial that the user chose. The seed decides those that are zero.
type Settings struct {
	Regions  []string
	Nodes    int
	For      time.Duration
	Clients  int
	Pace     time.Duration
	Kinds    []chaos.Kind
	Schedule chaos.Schedule // implies the default cluster and tuning
	Lag      *lagprofile.Profile
	Plant    bool
}

// Trial returns the simulated test for a seed: a random cluster, workload and fault schedule, overridden
// by the settings that are not zero. Each seed leaves out a random part of the faults and operations
// (swarm testing), which reaches states that a uniform mix of all does not. Half of the seeds also add
// faults that are timed to cause a rare situation, such as an election during a key rotation.
func (s Settings) Trial(seed uint64) Trial {
	const stream = 1 << 32 // separates this generator from the others that use the seed
	r := rand.New(rand.NewPCG(seed, stream))
	t := randomTrial(r)
	if s.Schedule != nil { // the user's schedule implies the default cluster and workload mix
		t.Regions, t.Nodes = cluster.DefaultRegions(), cluster.DefaultNodes
		t.Tuning, t.Lag = Tuning{}, nil
		t.Operations = chaos.Operations()
		t.NodeClients = true
		t.For = Duration(endOf(s.Schedule) + 5*time.Second)
	}
	t.Seed = seed
	t.Plant = s.Plant // injects a fake lost write, to test the checkers
	t.Nodes = cmp.Or(s.Nodes, t.Nodes)
	t.For = cmp.Or(Duration(s.For), t.For) // length of the run
	t.Clients = cmp.Or(s.Clients, t.Clients)
	t.Pace = cmp.Or(Duration(s.Pace), t.Pace) // mean delay between a client's requests
	t.Lag = cmp.Or(s.Lag, t.Lag)              // replication delays
	if s.Regions != nil {
		t.Regions = s.Regions
	}

	schedule := s.Schedule
	if schedule == nil {
		schedule = t.generateFaults(r, s.Kinds)
	}
	t.Faults = lines(schedule) // as text, one fault per line
	return t
}

// lines is the inverse of [Trial.Schedule].
func lines(schedule chaos.Schedule) []string {
	all := []string{}
	for _, f := range schedule {
		all = append(all, fmt.Sprint(f.At, " ", f))
	}
	return all
}

// randomTrial returns a random cluster and workload, without faults. pick chooses uniformly, so repeating
// a value gives it more weight. One Region runs the same Raft, lease and cache code as three, at a third of
// the cost, and Regions of one node run the same replication code as those of three. A zero in Tuning keeps the
// node's default.
func randomTrial(r *rand.Rand) Trial {
	t := Trial{
		Format:     format,
		Regions:    cluster.DefaultRegions()[:pick(r, 1, 1, 1, 2, 2, 3)],
		Nodes:      pick(r, 1, 3, 3, 3, 3, 3, 3, 5),
		For:        Duration(time.Duration(15+r.IntN(46)) * time.Second), // the run lasts 15 to 60 s
		Clients:    2 + r.IntN(7),
		Pace:       milliseconds(pick(r, 100, 200, 400, 800)), // mean delay between a client's requests
		Operations: subset(r, chaos.Operations()),
		Tuning: Tuning{
			SnapshotEvery: pick[uint64](r, 0, 8, 20, 100),        // Raft entries
			HashEvery:     pick[uint64](r, 0, 1, 8),              // log records between checks of state digests
			Election:      milliseconds(pick(r, 0, 0, 300, 800)), // Raft timeout
			Commit:        milliseconds(pick(r, 0, 0, 50)),       // Raft timeout
			Batch:         pick(r, 0, 0, 1, 4),                   // Raft entries per message
			Disk:          milliseconds(pick(r, 0, 2, 10)),       // longest duration of a write
			Rough:         r.IntN(3) > 0,                         // killed nodes die in the middle of a write
		},
	}
	t.NodeClients = r.IntN(4) > 0 // their steady writes would hide a defect that needs an idle Region
	switch {
	case t.Nodes == 5:
		t.Regions = t.Regions[:1]
	case len(t.Regions) > 1 && r.IntN(2) == 0:
		t.Nodes = 1
	}
	if r.IntN(4) == 0 { // one trial in four has replication delays
		profile, _ := lagprofile.Preset(pick(r, lagprofile.Presets()...))
		t.Lag = &profile
	}
	return t
}

// generateFaults returns a schedule with the given kinds of fault or, if kinds is nil, with random ones.
func (t *Trial) generateFaults(r *rand.Rand, kinds []chaos.Kind) chaos.Schedule {
	allowed := kinds
	if kinds == nil {
		allowed = chaos.Kinds(true)
		kinds = subset(r, allowed)
	}
	shape := chaos.Shape{Regions: t.Regions, Nodes: t.Nodes, Shared: true}
	schedule := chaos.GenerateFaults(t.Seed, shape, time.Duration(t.For), kinds)
	if r.IntN(2) == 0 {
		schedule = t.addNodeFaults(schedule, kinds)
	}
	for i, f := range schedule {
		if f.Kind == chaos.Clock && r.IntN(2) == 0 { // far enough for deletions and automatic rotations
			schedule[i].By = time.Duration(7+r.IntN(394)) * 24 * time.Hour
		}
	}
	if r.IntN(2) == 0 {
		schedule = t.aim(r, schedule, allowed)
	}
	isStarved := slices.ContainsFunc(schedule, func(f chaos.Fault) bool { return f.Kind == starve })
	if slices.Contains(allowed, starve) && !isStarved && r.IntN(3) > 0 {
		schedule = slices.Concat(t.shortStalls(r), schedule)
	}
	return schedule
}

const starve chaos.Kind = "starve"

// shortStalls returns faults that starve every node a little throughout the load. Without them, a goroutine runs until
// it blocks, so most races cannot happen.
func (t *Trial) shortStalls(r *rand.Rand) (schedule chaos.Schedule) {
	longest := time.Duration(milliseconds(pick(r, 5, 20, 50)))
	for _, region := range t.Regions {
		f := chaos.Fault{Kind: starve, Places: []string{region}, By: longest, For: time.Duration(t.For)}
		schedule = append(schedule, f)
	}
	return schedule
}

// addNodeFaults gives each Region but the first its own sequence of node faults. A generated schedule has them in
// only one Region at a time, which leaves most nodes idle.
func (t *Trial) addNodeFaults(schedule chaos.Schedule, kinds []chaos.Kind) chaos.Schedule {
	for i := 1; i < len(t.Regions); i++ {
		alone := chaos.Shape{Regions: t.Regions[i : i+1], Nodes: t.Nodes, Shared: true}
		for _, f := range chaos.GenerateFaults(t.Seed+uint64(i)<<40, alone, time.Duration(t.For), kinds) {
			if slices.ContainsFunc(f.Places, func(place string) bool { return strings.Contains(place, "/") }) {
				schedule = append(schedule, f)
			}
		}
	}
	slices.SortStableFunc(schedule, func(a, b chaos.Fault) int { return cmp.Compare(a.At, b.At) })
	return schedule
}

func milliseconds(n int) Duration { return Duration(time.Duration(n) * time.Millisecond) }

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// subset returns all items, or a random half or three quarters of them.
func subset[T any](r *rand.Rand, items []T) []T {
	keep := len(items) * pick(r, 2, 3, 4) / 4
	items = slices.Clone(items)
	for len(items) > keep {
		i := r.IntN(len(items))
		items = slices.Delete(items, i, i+1)
	}
	return items
}

// endOf returns the time at which the last fault is scheduled to end.
func endOf(s chaos.Schedule) (end time.Duration) {
	for _, f := range s {
		end = max(end, f.At+f.For)
	}
	return end
}

// Schedule returns the trial's faults. The result is not nil unless there is an error.
func (t Trial) Schedule() (chaos.Schedule, error) {
	s, err := chaos.ParseSchedule(strings.Join(t.Faults, "\n"))
	if err != nil {
		return nil, fmt.Errorf("faults: %w", err)
	}
	return append(chaos.Schedule{}, s...), nil
}

// ErrPause rejects the one fault that needs a process per node.
var ErrPause = errors.New("a simulated node cannot be paused: use isolate or hung-disk")

// Validate returns an error for a trial (a simulated test) that the worker process cannot run. A zero in
// t.Tuning is valid, and keeps the node's default. The worker also checks what depends on the cluster,
// such as the targets of faults.
func (t Trial) Validate() error {
	schedule, err := t.Schedule()
	election := time.Duration(t.Tuning.Election)
	commit := time.Duration(t.Tuning.Commit)
	switch {
	case t.Format != format:
		return fmt.Errorf(`"simulation" is %d, but this release reads version %d`, t.Format, format)
	case err != nil:
		return err
	case slices.ContainsFunc(schedule, func(f chaos.Fault) bool { return f.Kind == chaos.Pause }):
		return ErrPause // pausing needs a process per node, but simulated nodes share one
	case len(t.Regions) == 0 || t.Nodes < 1 || t.Clients < 1 || t.For <= 0 || t.Pace <= 0:
		return errors.New("regions, nodes, clients, for and pace must not be empty, zero or negative")
	case len(t.Operations) == 0:
		return errors.New("operations must not be empty")
	case election != 0 && (election < 250*time.Millisecond || election > 2*time.Second):
		return errors.New("election must be between 250ms and 2s")
	case commit != 0 && (commit < time.Millisecond || commit > time.Second):
		return errors.New("commit must be between 1ms and 1s")
	case t.Tuning.Disk < 0 || t.Tuning.Disk > milliseconds(100):
		return errors.New("disk must be between 0s and 100ms")
	case t.Tuning.Batch < 0 || t.Tuning.Batch > 64:
		return errors.New("batch must be between 1 and 64")
	}
	for _, op := range t.Operations {
		if !slices.Contains(chaos.Operations(), op) {
			return fmt.Errorf("unknown operation %.60q: the workload has %s",
				op, strings.Join(chaos.Operations(), ", "))
		}
	}
	return nil
}

// String summarizes the trial in one line.
func (t Trial) String() string {
	clients := view.Count(t.Clients, "client")
	if t.NodeClients {
		clients += " plus those of hot keys"
	}
	return fmt.Sprintf("%s of %s, %s, %s, %s", view.Count(len(t.Regions), "Region"), view.Count(t.Nodes, "node"),
		clients, view.Count(len(t.Faults), "fault"), time.Duration(t.For))
}

// ParseTrial parses and validates the JSON form of a trial.
func ParseTrial(text []byte) (Trial, error) {
	var t Trial
	decoded, err := textfile.Decode(text)
	if err != nil {
		return t, err
	}
	decoder := json.NewDecoder(strings.NewReader(decoded))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&t); err != nil {
		return t, fmt.Errorf("not a file that --shrink saved: %w", err)
	}
	return t, t.Validate()
}
