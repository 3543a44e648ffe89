package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// The kinds of fault that only a simulation has.
const (
	powerLoss chaos.Kind = "power-loss"
	slowDisk  chaos.Kind = "slow-disk"
	hungDisk  chaos.Kind = "hung-disk"
	corrupt   chaos.Kind = "corrupt"
	skew      chaos.Kind = "skew"
)

// breakHardware implements chaos.Hardware.
func (w *world) breakHardware(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	name := nodes[0]
	w.mu.Lock()
	r := rand.New(rand.NewPCG(w.random.Uint64(), 0))
	w.broken[name] = f
	w.mu.Unlock()
	undo := func() {}
	switch f.Kind {
	case powerLoss:
		err = w.c.CutPower(ctx, r.IntN(101), r, nodes...)
	case slowDisk:
		w.c.Machines.SetDisk(name, func(string) time.Duration { return rand.N(f.By) })
		undo = func() { w.c.Machines.SetDisk(name, nil) }
	case hungDisk:
		w.c.Machines.SetDisk(name, func(string) time.Duration { return f.For + time.Hour })
		undo = func() { w.c.Machines.SetDisk(name, nil) }
	case corrupt:
		err = w.damage(name, r)
	case skew: // see skewOf
	default:
		err = fmt.Errorf("the simulator has no fault %s", f.Kind)
	}
	return func() {
		undo()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.broken, name)
	}, err
}

// skewOf returns how far a node's clock is ahead.
func (w *world) skewOf(name string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if f := w.broken[name]; f.Kind == skew {
		return f.By
	}
	return 0
}

// damage flips a bit in the key ring of a stopped node. It spares the Raft log, because Raft panics when a
// node survives a failed read, and a simulated node cannot exit at once as a process does.
func (w *world) damage(name string, r *rand.Rand) error {
	path := w.c.Dir.Node(name).Keystore()
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	content[r.IntN(len(content))] ^= 1 << r.IntN(8)
	return os.WriteFile(path, content, 0o600)
}
