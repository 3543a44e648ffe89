package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// The kinds of fault that only a simulation has.
const (
	powerLoss   chaos.Kind = "power-loss"
	slowDisk    chaos.Kind = "slow-disk"
	hungDisk    chaos.Kind = "hung-disk"
	fullDisk    chaos.Kind = "full-disk"
	failingDisk chaos.Kind = "failing-disk"
	corrupt     chaos.Kind = "corrupt"
	skew        chaos.Kind = "skew"
	starve      chaos.Kind = "starve"
	loseRegion  chaos.Kind = "lose-region"
)

// breakHardware injects a simulated hardware fault, and returns the function that ends it.
func (sim *simulation) breakHardware(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	switch f.Kind {
	case skew:
		sim.setSkew(nodes[0], f.By)
		return func() { sim.setSkew(nodes[0], 0) }, nil
	case slowDisk:
		return sim.slowDisks.begin(nodes, f.By), nil
	case starve:
		return sim.processors.starve(nodes, f.By), nil
	case loseRegion:
		return func() {}, sim.leaveOneDisk(nodes)
	}
	return sim.breakDisks(ctx, f, nodes)
}

// breakDisks cuts the power of all nodes, or breaks the disk of the first. Until the repair, sim.broken lists the
// fault, which excuses an exit of that node that the fault explains.
func (sim *simulation) breakDisks(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	name, machines := nodes[0], sim.c.Machines
	sim.mu.Lock()
	r := rand.New(rand.NewPCG(sim.random.Uint64(), 0))
	sim.broken[name] = f
	sim.mu.Unlock()
	switch f.Kind {
	case powerLoss:
		err = sim.cutPower(ctx, nodes, r)
	case hungDisk:
		machines.SetDisk(name, func(string) time.Duration { return f.For + time.Hour })
	case fullDisk:
		machines.FailDisk(name, noSpace)
	case failingDisk:
		machines.FailDisk(name, ioErrors(cmp.Or(f.P, 1)))
	case corrupt:
		err = sim.corruptFile(name, f.File, r)
	default:
		err = fmt.Errorf("the simulator has no fault %s", f.Kind)
	}
	return func() {
		machines.SetDisk(name, nil)
		machines.FailDisk(name, nil)
		time.Sleep(time.Millisecond) // a node that is exiting right now must still find its fault listed
		sim.mu.Lock()
		defer sim.mu.Unlock()
		delete(sim.broken, name)
	}, err
}

func noSpace(write bool) error {
	if write {
		return syscall.ENOSPC
	}
	return nil
}

// ioErrors fails each disk operation with probability p.
func ioErrors(p float64) func(write bool) error {
	return func(bool) error {
		if rand.Float64() < p {
			return syscall.EIO
		}
		return nil
	}
}

// corruptFile requires the node to be stopped.
func (sim *simulation) corruptFile(name, part string, r *rand.Rand) error {
	change, err := sim.c.Machines.Damage(name, cmp.Or(part, "key-ring"), r)
	if err != nil {
		return err
	}
	sim.logFault(name, "damaged "+change)
	id := sim.nodeID(name)
	sim.mu.Lock()
	sim.damaged[id] = true
	sim.mu.Unlock()
	if sim.disks == nil {
		return nil
	}
	return sim.disks.SyncAll(string(sim.c.Machines.Of(name).Dir)) // a power loss must not undo the damage
}

// leaveOneDisk destroys the Raft logs of all but one of the stopped nodes. It writes that node's state store, which
// a simulation keeps in memory, to its directory, where recover-region looks for it.
func (sim *simulation) leaveOneDisk(nodes []string) error {
	survivor := nodes[rand.N(len(nodes))]
	sim.logFault(survivor, "only this node's disk survives")
	for _, name := range nodes {
		if name == survivor {
			continue
		}
		if err := os.RemoveAll(sim.clusterDir().Node(name).Raft()); err != nil {
			return err
		}
	}
	memory, dir := sim.c.Machines.State(survivor)
	_, err := vfs.Clone(memory, vfs.Default, dir, sim.clusterDir().Node(survivor).State())
	return err
}

// faultPrefix starts the log messages of logFault.
const faultPrefix = "simulator: "

// logFault adds what a fault did to the nodes' logs.
func (sim *simulation) logFault(name, text string) {
	slog.New(slog.NewTextHandler(sim.log, nil)).Info(faultPrefix+text, "node", name)
}

// clockOf returns a node's wall clock.
func (sim *simulation) clockOf(name string) func() time.Time {
	return func() time.Time {
		sim.mu.Lock()
		defer sim.mu.Unlock()
		return skewedNow(sim.skews[name])
	}
}

func (sim *simulation) setSkew(name string, by time.Duration) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.skews[name] = by
}
