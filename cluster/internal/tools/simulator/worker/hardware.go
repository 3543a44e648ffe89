package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"syscall"
	"time"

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
)

// breakHardware injects a simulated hardware fault, and returns the function that ends it. A power loss
// hits all of nodes, and any other fault only the first. Until the repair, w.broken lists the fault, which
// excuses an exit of that node that the fault explains.
func (w *world) breakHardware(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	name, machines := nodes[0], w.c.Machines
	w.mu.Lock()
	r := rand.New(rand.NewPCG(w.random.Uint64(), 0))
	w.broken[name] = f
	w.mu.Unlock()
	switch f.Kind {
	case powerLoss:
		err = w.cutPower(ctx, nodes, r)
	case slowDisk:
		machines.SetDisk(name, func(string) time.Duration { return rand.N(f.By) })
	case hungDisk:
		machines.SetDisk(name, func(string) time.Duration { return f.For + time.Hour })
	case fullDisk:
		machines.FailDisk(name, noSpace)
	case failingDisk:
		machines.FailDisk(name, ioErrors(cmp.Or(f.P, 1)))
	case corrupt:
		err = w.damage(name, f.File, r)
	case skew: // the node's clock reads its offset from w.broken
	default:
		err = fmt.Errorf("the simulator has no fault %s", f.Kind)
	}
	return func() {
		machines.SetDisk(name, nil)
		machines.FailDisk(name, nil)
		time.Sleep(time.Millisecond) // a node that is exiting right now must still find its fault listed
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.broken, name)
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

// damage corrupts a file of a stopped node.
func (w *world) damage(name, part string, r *rand.Rand) error {
	change, err := w.c.Machines.Damage(name, cmp.Or(part, "key-ring"), r)
	if err != nil {
		return err
	}
	w.logFault(name, "damaged "+change)
	id := w.nodeID(name)
	w.mu.Lock()
	w.damaged[id] = true
	w.mu.Unlock()
	if w.disks == nil {
		return nil
	}
	return w.disks.SyncAll(string(w.c.Machines.Of(name).Folder)) // a power loss must not undo the damage
}

// faultPrefix starts the log messages of logFault.
const faultPrefix = "simulator: "

// logFault adds what a fault did to the nodes' logs.
func (w *world) logFault(name, text string) {
	slog.New(slog.NewTextHandler(w.log, nil)).Info(faultPrefix+text, "node", name)
}

// clockOf returns a node's wall clock.
func (w *world) clockOf(name string) func() time.Time {
	return func() time.Time {
		w.mu.Lock()
		defer w.mu.Unlock()
		if f := w.broken[name]; f.Kind == skew {
			return skewedNow(f.By)
		}
		return skewedNow(0)
	}
}
