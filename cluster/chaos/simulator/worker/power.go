package main

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator/internal/disk"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// How long a power loss waits for a sync to interrupt. Files other than the Raft log are synced far less often.
const (
	raftSyncTimeout  = 500 * time.Millisecond
	otherSyncTimeout = 2 * time.Second
)

// observeSyncs makes a power loss keep only what the nodes have synced, if this program can see their system calls.
// Otherwise sim.disks stays nil, and only the state store and a Raft transaction in flight lose anything.
func (sim *simulation) observeSyncs() {
	tracker := disk.NewTracker()
	if seeded.ObserveDisk(tracker.Wrote, sim.synced) {
		sim.disks = tracker
		return
	}
	sim.exits.Notes = append(sim.exits.Notes,
		"power losses kept most unsynced writes: syncs are observed only on Linux")
}

// A syncTrap stops a node in the middle of a sync, which therefore makes nothing durable.
type syncTrap struct {
	machine *nodetest.Machine
	dir     string // the machine's directory, as /proc names it
	raftLog bool   // whether the syncs of the Raft log count, or those of all other files and directories
	skip    int    // how many of those may still succeed
	fired   chan string
}

// synced is called by the goroutine that syncs fd. It must not use sim.mu, which that goroutine may hold. That is
// safe on the patched runtime, where only one goroutine runs at a time.
func (sim *simulation) synced(fd int) {
	for _, trap := range sim.syncTraps {
		name, inside := strings.CutPrefix(disk.Path(fd)+"/", trap.dir+"/")
		if !inside || trap.raftLog != (name == "raft/raft.db/") {
			continue
		}
		trap.skip--
		if trap.skip == -1 {
			trap.fired <- filepath.Clean(name)
			<-trap.machine.Killed
			return
		}
	}
	if err := sim.disks.Synced(fd); err != nil {
		panic("the simulator cannot track a sync: " + err.Error()) // the node would take an error for its disk's
	}
}

// cutPower cuts the power of all nodes at once, if possible while one of them syncs a file.
func (sim *simulation) cutPower(ctx context.Context, nodes []string, r *rand.Rand) error {
	kept := min(max(r.IntN(141)-20, 0), 100) // often nothing, and often everything but the acknowledgment
	writer := nodes[r.IntN(len(nodes))]
	if sim.disks == nil {
		sim.awaitTornWrite(writer, kept, r)
	} else if err := sim.awaitSync(writer, r); err != nil {
		return err
	}
	return sim.c.CutPower(ctx, kept, r, nodes...)
}

// awaitSync stops a node in one of its next syncs, unless it makes too few.
func (sim *simulation) awaitSync(name string, r *rand.Rand) error {
	machine := sim.c.Machines.Of(name)
	dir, err := filepath.EvalSymlinks(string(machine.Dir))
	if err != nil {
		return err
	}
	trap := &syncTrap{machine: machine, dir: dir, raftLog: r.IntN(3) > 0, skip: r.IntN(4), fired: make(chan string, 1)}
	timeout := otherSyncTimeout
	if trap.raftLog {
		timeout = raftSyncTimeout
	}
	sim.syncTraps[name] = trap
	defer delete(sim.syncTraps, name)
	select {
	case file := <-trap.fired:
		if file == "." {
			file = "the node's directory"
		}
		sim.logFault(name, "the power fails during a sync of "+file)
	case <-time.After(timeout):
	}
	return nil
}

// awaitTornWrite stops a node in the next transaction of its Raft log, unless it makes none.
func (sim *simulation) awaitTornWrite(name string, kept int, r *rand.Rand) {
	select {
	case <-sim.c.Machines.TearWrite(name, kept, r):
		sim.logFault(name, "the power fails during a write of raft/raft.db")
	case <-time.After(raftSyncTimeout):
	}
	sim.c.Machines.Disarm(name)
}

// crashed is called at the moment at which a node is killed or loses power. It writes what is left of the node's
// files to the directory of its next process.
func (sim *simulation) crashed(c nodetest.Crash) (err error) {
	sim.mu.Lock()
	sim.crashes[c.Node]++
	sim.mu.Unlock()
	text := "the process dies"
	if c.PowerLost {
		text = "the power is off"
	}
	var dropped []string
	switch {
	case sim.disks == nil:
		err = c.CopyAll()
	case c.PowerLost:
		dropped, err = sim.cutDiskPower(c)
	default:
		err = sim.disks.Copy(string(c.To), string(c.From))
	}
	if len(dropped) > 0 {
		text += "; the disk loses " + strings.Join(dropped, ", ")
	}
	sim.logFault(c.Node, text)
	return err
}

func (sim *simulation) cutDiskPower(c nodetest.Crash) (dropped []string, err error) {
	// The pid file belongs to the supervisor, which runs in this process and keeps its power.
	pid, err := os.ReadFile(c.From.PID())
	if errors.Is(err, fs.ErrNotExist) {
		return sim.disks.CutPower(string(c.To), string(c.From), c.Kept, c.Rand)
	}
	if err != nil {
		return nil, err
	}
	if err := os.Remove(c.From.PID()); err != nil {
		return nil, err
	}
	dropped, err = sim.disks.CutPower(string(c.To), string(c.From), c.Kept, c.Rand)
	if err != nil {
		return nil, err
	}
	dropped = slices.DeleteFunc(dropped, func(change string) bool { return strings.HasSuffix(change, " of pid") })
	return dropped, os.WriteFile(c.To.PID(), pid, 0o600)
}
