package main

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator/internal/disk"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/effects"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// A simulation is the simulated cluster of one trial, and what has been observed in it.
type simulation struct {
	t      *testing.T
	dir    string
	job    simulator.Job
	log    *nodeLog
	c      *bubbletest.Cluster
	began  time.Time // of the recording
	events []event
	writes effects.Recorder

	load     context.Context // canceled when a violation makes the rest of the load pointless
	stopLoad func()

	disks      *disk.Tracker        // nil if syncs cannot be observed
	syncTraps  map[string]*syncTrap // by node
	processors processors
	slowDisks  slowdowns

	mu         sync.Mutex
	random     *rand.Rand
	broken     map[string]chaos.Fault   // the active fault of the disk or power supply, by node
	skews      map[string]time.Duration // of the wall clocks, by node
	damaged    map[string]bool          // the IDs of the nodes with a damaged file
	names      map[string]string        // of the nodes, by ID and by address
	exits      clients.Verdict
	exitedAt   time.Duration          // the time of that verdict's violation, since the recording began
	restores   []logLine              // the times and nodes of snapshot installs
	applied    map[string]*applyTimes // by Region
	crashes    map[string]int         // by node
	situations map[string]int
}

func newSimulation(t *testing.T, dir string, job simulator.Job) *simulation {
	log, err := newNodeLog(dir)
	if err != nil {
		t.Fatal(err)
	}
	load, stopLoad := context.WithCancel(t.Context())
	w := &simulation{
		load:       load,
		stopLoad:   stopLoad,
		began:      time.Now(), // until the cluster has started
		syncTraps:  map[string]*syncTrap{},
		processors: processors{nodes: map[seeded.Group]string{}, lastLock: map[lockSite]time.Time{}},
		skews:      map[string]time.Duration{},
		damaged:    map[string]bool{},
		names:      map[string]string{},
		t:          t,
		dir:        dir,
		job:        job,
		log:        log,
		random:     rand.New(rand.NewPCG(job.Trial.Seed, 2<<32)),
		broken:     map[string]chaos.Fault{},
		exits:      clients.Verdict{Checker: "exits", Unit: "starts"},
		applied:    map[string]*applyTimes{},
		crashes:    map[string]int{},
		situations: map[string]int{},
	}
	log.onPanic = w.recovered
	return w
}

// play starts the simulated cluster, and runs the trial's workload and faults. The result has the
// checkers' verdicts and counts the rare situations that occurred. For an invalid trial, it has only
// Rejected.
func (sim *simulation) play() *simulator.Result {
	trial := sim.job.Trial
	schedule, err := trial.Schedule()
	if err != nil {
		return &simulator.Result{Rejected: err.Error()}
	}
	if err := sim.start(); err != nil {
		return &simulator.Result{Rejected: err.Error()}
	}
	sim.began = time.Now()
	report, err := chaos.Run(sim.load, sim.c.Cluster.Cluster, chaos.Options{
		Seed:          trial.Seed,
		For:           time.Duration(trial.For),
		Clients:       trial.Clients,
		Pace:          time.Duration(trial.Pace),
		ExtraClients:  trial.ExtraClients,
		FamiliesOnly:  trial.FamiliesOnly,
		Operations:    trial.Operations,
		Requests:      trial.Requests,
		Transport:     sim.writes.Wrap,
		Schedule:      schedule,
		Generated:     !trial.UserSchedule,
		Lag:           trial.Lag,
		FakeLostWrite: trial.FakeLostWrite,
		History:       filepath.Join(sim.dir, simulator.RecordingFile),
		Version:       sim.job.Version,
		Hardware:      sim.breakAtWrite, // injects power, disk and clock faults
		BeforeHeal:    sim.c.EndCrashes,
	})
	if errors.Is(err, operate.ErrUsage) {
		return &simulator.Result{Rejected: strings.TrimPrefix(err.Error(), operate.ErrUsage.Error()+": ")}
	}
	if err != nil {
		sim.t.Fatal(cmp.Or(sim.exits.Violation, err.Error()))
	}
	// The checker "logs" compares each node's event log with its state. Package chaos reads both from real
	// files, which simulated nodes lack, so replace its verdict.
	logs := slices.IndexFunc(report.Verdicts, func(v clients.Verdict) bool { return v.Checker == "logs" })
	report.Verdicts[logs] = sim.verifyStates(report.Faults)
	if trial.Tuning.Limits.BarrierTimeout > 0 { // reads then fail during an election
		isLoop := func(v clients.Verdict) bool { return v.Checker == "decrypt loop" }
		report.Verdicts = slices.DeleteFunc(report.Verdicts, isLoop)
	}
	sim.checkMaterials(report.Verdicts)
	report.Verdicts = clients.Join(report.Verdicts, sim.checkEffects(report))
	// Fetch the Regions' events, in which countOverlaps finds the rare situations. After a violation the
	// cluster may be unable to serve them, which is then no further error.
	if err := sim.readEvents(); err != nil && !report.Violated() {
		sim.t.Error(err)
	}
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.countOverlaps(report.Faults) // adds to sim.situations
	report.Verdicts = clients.Join(report.Verdicts, checkRegionTime(sim.events, report.Faults, sim.began), sim.exits)
	return &simulator.Result{Report: report, Situations: sim.situations, ExitedAt: sim.exitedAt}
}

func (sim *simulation) clusterDir() layout.Dir { return layout.Dir(filepath.Join(sim.dir, "cluster")) }

func (sim *simulation) start() error {
	sim.observeSyncs()
	trial := sim.job.Trial
	options := bubbletest.Options{
		Options:     operate.Options{Regions: trial.Regions, Nodes: trial.Nodes, Port: operate.DefaultPort},
		DataDir:     string(sim.clusterDir()),
		Crashable:   true,
		Halt:        true,
		Change:      sim.configure,
		Failed:      sim.nodeFailed,
		StartFailed: sim.startFailed,
		OnCrash:     sim.crashed,
		Log:         sim.log.logger(),
	}
	if trial.Tuning.TornWrites {
		options.Crasher = bubbletest.NewCrasher(trial.Seed)
		options.Crasher.OnCrash(sim.countCrash)
	}
	// Invalid options are the user's mistake, but New would report them as a failure.
	program := process.Program{Network: memnet.New().Host()}
	_, err := operate.Prepare(filepath.Join(sim.dir, "options"), options.Options, program, func(string, ...any) {})
	if err != nil {
		return err
	}
	sim.c = bubbletest.New(sim.t, options)
	for _, region := range trial.Regions {
		if trial.Tuning.ReadReplica {
			if _, err := sim.c.Add(sim.load, region, true); err != nil {
				sim.t.Fatal(err)
			}
		}
	}
	return nil
}

// messageDelay returns the delay of a message between Regions, which is zero for all but one in fifty.
func (sim *simulation) messageDelay() time.Duration {
	if longest := time.Duration(sim.job.Trial.Tuning.MaxReorderDelay); longest > 0 && rand.N(50) == 0 {
		return rand.N(longest)
	}
	return 0
}

// configure prepares a simulated node that is about to start. It applies the test's Raft and storage
// tuning, gives the node a clock that faults can skew, and hooks its writes to record them and to add
// disk latency.
func (sim *simulation) configure(c *node.Config) {
	tuning, name := sim.job.Trial.Tuning, c.Node.Name
	if n := tuning.SnapshotEvery; n > 0 {
		c.Snapshots = raftlog.Snapshots{Threshold: n, Trailing: max(n/2, 1), Interval: time.Second}
	}
	c.HashEvery = tuning.HashEvery // log records between comparisons of state digests
	c.RaftBatch = tuning.Batch
	c.Timeouts.Heartbeat = time.Duration(tuning.Election)
	c.Timeouts.Election = time.Duration(tuning.Election)
	c.Timeouts.Commit = time.Duration(tuning.Commit)
	c.Wall = sim.clockOf(name)
	c.SystemTime = time.Now // a skew does not affect signatures
	sim.processors.assign(name)
	c.Machine.OnApply = sim.observeApplies(c)
	nextHook := c.Machine.OnWrite
	c.Machine.OnWrite = func(op string) {
		if op == "restored" {
			sim.recordRestore(name)
		}
		if tuning.Disk > 0 && strings.HasPrefix(op, "write ") {
			// The hook runs both before and after a write, so each call sleeps for half of a latency.
			time.Sleep(rand.N(time.Duration(tuning.Disk)) / 2)
		}
		if tuning.Apply > 0 && op == "apply" {
			time.Sleep(rand.N(time.Duration(tuning.Apply)))
		}
		if slow := sim.slowDisks.of(name); slow != nil {
			slow.wait(rand.N(slow.longest))
		}
		nextHook(op)
	}
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.names[c.Node.ID] = name
	sim.names[c.Node.Internal] = name
	sim.names[c.Node.KMS] = name
	sim.exits.Checked++ // the verdict on unexpected exits reports how many node starts it covers
}

// recordRestore notes that a node installs a snapshot, which is part of a rare situation.
func (sim *simulation) recordRestore(name string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.restores = append(sim.restores, logLine{at: time.Now(), node: name})
}
