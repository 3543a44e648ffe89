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

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/internal/tuning"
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

	For           Duration            `json:"for"`
	Clients       int                 `json:"clients"`
	Pace          Duration            `json:"pace"`
	ExtraClients  bool                `json:"nodeClients,omitempty"` // see chaos.Options.ExtraClients
	Operations    []string            `json:"operations"`            // those that the clients send
	Faults        []string            `json:"faults"`                // lines of a schedule
	UserSchedule  bool                `json:"written,omitempty"`     // by the user, so they must run as written
	Lag           *lagprofile.Profile `json:"lag,omitempty"`
	FakeLostWrite bool                `json:"plant,omitempty"`

	FamiliesOnly bool                 `json:"familiesOnly,omitempty"` // see chaos.Options.FamiliesOnly
	Requests     chaos.RequestOptions `json:"requests,omitzero"`

	// Aim is the rare situation for which some kinds of fault were chosen. It does not affect the run.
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
	// Apply is the longest time that a node takes to begin applying committed entries. Without it, all nodes apply
	// an entry at the same virtual instant, so a read rarely meets a node that is behind.
	Apply Duration `json:"apply,omitempty"`
	// TornWrites makes killed nodes die in the middle of a write, and often again while they restart.
	TornWrites bool `json:"rough,omitempty"`
	// PowerLossAt delays each power loss, by up to two seconds, until a write whose name has this prefix.
	PowerLossAt string `json:"powerLossAt,omitempty"`
	// ReadReplica adds a read replica to each Region.
	ReadReplica bool `json:"readReplica,omitempty"`
	// MaxReorderDelay is the longest delay of the few messages between Regions that arrive after later ones.
	MaxReorderDelay Duration      `json:"straggler,omitempty"`
	Limits          tuning.Limits `json:"limits,omitzero"`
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
	Regions       []string
	Nodes         int
	For           time.Duration
	Clients       int
	Pace          time.Duration
	Kinds         []chaos.Kind
	Schedule      chaos.Schedule // implies the default cluster and tuning
	Lag           *lagprofile.Profile
	FakeLostWrite bool
}

// Trial returns the simulated test for a seed: a random cluster, workload and fault schedule, overridden
// by the settings that are not zero. Each choice is independent of the others, and a seed has only a few kinds of fault
// and a random part of the operations (swarm testing). That reaches states that a uniform mix of all does not.
//
// Random choices would leave a kind of run out of many a short search, so the main ones cycle with the seed's number:
// the cluster's shape, the group of clients, and whether the run has a focus or is quiet. The lengths of those cycles
// are coprime, which keeps the choices independent.
func (s Settings) Trial(seed uint64) Trial {
	const stream = 1 << 32 // separates this generator from the others that use the seed
	r := rand.New(rand.NewPCG(seed, stream))
	t := randomTrial(r, roundRobin(seed, shapes))
	if s.Schedule != nil { // the user's schedule implies the default cluster and workload mix
		t.Regions, t.Nodes = operate.DefaultRegions(), operate.DefaultNodes
		t.Tuning, t.Lag = Tuning{}, nil
		t.Operations = chaos.Operations()
		t.Requests = chaos.RequestOptions{}
		t.ExtraClients = true
		t.UserSchedule = true
		t.For = Duration(s.Schedule.End() + 5*time.Second)
	}
	t.Seed = seed
	t.FakeLostWrite = s.FakeLostWrite
	t.Nodes = cmp.Or(s.Nodes, t.Nodes)
	if len(s.Regions) > 0 {
		t.Regions = s.Regions
	}

	group := roundRobin(seed, groups)
	focused := s.hasFocus(t)
	switch {
	case s.Schedule != nil:
	case focused:
		t.focusOn(r, group)
	case len(t.Regions) > 1:
		t.keepOnly(group)
	case t.Nodes > 1 && seed%2 == 0:
		t.makeQuiet()
	}
	t.For = cmp.Or(Duration(s.For), t.For) // length of the run
	t.Clients = cmp.Or(s.Clients, t.Clients)
	t.Pace = cmp.Or(Duration(s.Pace), t.Pace) // mean delay between a client's requests
	t.Lag = cmp.Or(s.Lag, t.Lag)              // replication delays

	schedule := s.Schedule
	switch {
	case focused:
		schedule = t.separate(t.focusFaults(r, group))
	case schedule == nil:
		schedule = t.separate(t.generateFaults(r, s.Kinds))
	}
	t.Faults = scheduleLines(schedule)
	return t
}

// separate delays the random faults that cannot overlap an earlier one, and cuts them off at the load's last margin.
func (t *Trial) separate(s chaos.Schedule) chaos.Schedule {
	end := time.Duration(t.For) - faultMargin
	s = slices.DeleteFunc(s.Separated(chaos.ClusterOverlaps), func(f chaos.Fault) bool { return f.At >= end })
	for i, f := range s {
		if f.At > 0 { // the others are the conditions of the whole load
			s[i].For = min(f.For, end-f.At)
		}
	}
	return s
}

// makeQuiet leaves the trial a single writer; see chaos.Options.ExtraClients.
func (t *Trial) makeQuiet() {
	t.Clients, t.ExtraClients = 1, true
	t.Pace = milliseconds(5000)
	t.Requests.LostResponse = 0                  // the writer gives up before the SDK would retry
	t.For = max(t.For, Duration(30*time.Second)) // a quiet run is cheap
}

// A shape lists the numbers of Regions, and of nodes in each, from which a seed picks.
type shape struct{ regions, nodes []int }

// One Region runs the Raft, lease and cache code at the lowest cost, and Regions of one node the replication code.
// Only in a full cluster, which is what `meridian up` starts, does replication pass from one node to another.
var (
	oneRegion   = shape{regions: []int{1}, nodes: []int{1, 3, 3, 3, 3, 3, 3, 3, 3, 5}}
	singleNodes = shape{regions: []int{2, 2, 3}, nodes: []int{1}}
	fullCluster = shape{regions: []int{2, 2, 3}, nodes: []int{3}}

	shapes = []shape{
		singleNodes, fullCluster, oneRegion, oneRegion, singleNodes, oneRegion, fullCluster, oneRegion, oneRegion,
	}
)

// scheduleLines is the inverse of [Trial.Schedule].
func scheduleLines(schedule chaos.Schedule) []string {
	all := []string{}
	for _, f := range schedule {
		all = append(all, fmt.Sprint(f.At, " ", f))
	}
	return all
}

// randomTrial returns a random cluster and workload, without faults. pick chooses uniformly, so repeating
// a value gives it more weight. A zero in Tuning keeps the node's default.
func randomTrial(r *rand.Rand, size shape) Trial {
	t := Trial{
		Format:     format,
		Regions:    operate.DefaultRegions()[:pick(r, size.regions...)],
		Nodes:      pick(r, size.nodes...),
		For:        Duration(pick[time.Duration](r, 12, 15, 15, 20, 20, 25, 30, 50) * time.Second),
		Clients:    pick(r, 2, 2, 3, 5, 8),
		Pace:       milliseconds(pick(r, 100, 200, 400, 800)), // mean delay between a client's requests
		Operations: subset(r, chaos.Operations()),
		Tuning: Tuning{
			SnapshotEvery:   pick[uint64](r, 0, 8, 8, 20, 100),
			HashEvery:       pick[uint64](r, 0, 1, 8),
			Election:        milliseconds(pick(r, 0, 0, 150, 150, 150, 300, 800)),
			Commit:          milliseconds(pick(r, 0, 0, 50)),
			Batch:           pick(r, 0, 0, 1, 4),
			Disk:            milliseconds(pick(r, 0, 2, 10)),
			Apply:           milliseconds(pick(r, 0, 2, 10, 20)),
			TornWrites:      r.IntN(3) > 0,
			PowerLossAt:     pick(r, "", "", "", "write LastVote", "save ", "write snapshot", "restore"),
			MaxReorderDelay: milliseconds(pick(r, 0, 5000, 20_000)),
			Limits:          randomLimits(r),
		},
		Requests: chaos.RequestOptions{
			LostResponse: pick(r, 0, 0, 0.1, 0.3),
			ByARN:        pick(r, 0, 0, 0.5, 1),
			Unusual:      pick(r, 0, 0, 0.25, 0.75),
		},
	}
	t.ExtraClients = r.IntN(6) > 0 // their steady writes would hide a defect that needs an idle Region

	if len(t.Regions)*t.Nodes > 3 || len(t.Regions) > 2 { // costly
		t.For = min(t.For, Duration(15*time.Second))
	}
	t.Tuning.ReadReplica = r.IntN(5*len(t.Regions)) == 0
	if r.IntN(4) == 0 { // one trial in four has replication delays
		profile, _ := lagprofile.Preset(pick(r, lagprofile.Presets()...))
		t.Lag = &profile
	}
	return t
}

// randomLimits lowers some of the server's limits, except in a quarter of the seeds.
func randomLimits(r *rand.Rand) tuning.Limits {
	if r.IntN(4) == 0 {
		return tuning.Limits{}
	}
	count := func(low, high int) int { return pick(r, 0, 0, 0, low, high) }
	millis := func(low, high int) time.Duration { return time.Duration(count(low, high)) * time.Millisecond }
	return tuning.Limits{
		RecordCommands:  count(1, 3),
		QueuedCommands:  count(4, 16),
		RoundKeys:       count(1, 2),
		CachedKeys:      count(1, 8),
		QueuedKeys:      count(4, 16),
		PendingWrites:   count(1, 4),
		DigestEntries:   count(1, 4),
		BarrierTimeout:  millis(30, 100),
		SessionTimeout:  millis(10, 200),
		MessageTimeout:  millis(50, 500),
		ProposeTimeout:  millis(200, 1000),
		CompareInterval: millis(2000, 10_000),
		ClockInterval:   millis(300, 1500),
	}
}

func milliseconds(n int) Duration { return Duration(time.Duration(n) * time.Millisecond) }

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func roundRobin[T any](seed uint64, choices []T) T { return choices[seed%uint64(len(choices))] }

// subset returns all items, or a random eighth, half or three quarters of them.
func subset[T any](r *rand.Rand, items []T) []T {
	keep := len(items) * pick(r, 1, 4, 6, 8) / 8
	items = slices.Clone(items)
	for len(items) > keep {
		i := r.IntN(len(items))
		items = slices.Delete(items, i, i+1)
	}
	return items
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
	case election != 0 && (election < 150*time.Millisecond || election > 2*time.Second):
		return errors.New("election must be between 150ms and 2s")
	case commit != 0 && (commit < time.Millisecond || commit > time.Second):
		return errors.New("commit must be between 1ms and 1s")
	case t.Tuning.Disk < 0 || t.Tuning.Disk > milliseconds(100):
		return errors.New("disk must be between 0s and 100ms")
	case t.Tuning.Apply < 0 || t.Tuning.Apply > milliseconds(100):
		return errors.New("apply must be between 0s and 100ms")
	case t.Tuning.MaxReorderDelay < 0:
		return errors.New("straggler must not be negative")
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
	if t.ExtraClients {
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
