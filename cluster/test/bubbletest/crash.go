package bubbletest

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// Crasher injects randomized crashes. Killed nodes die in the middle of a write, by SIGKILL or power
// loss, and often crash again while restarting. It requires Options.Crashable.
type Crasher struct {
	mu      sync.Mutex
	rand    *rand.Rand
	Kills   int // number of crashes injected so far
	stopped bool

	armed   sync.WaitGroup // the crashes that restarted nodes may still have
	onCrash func(op string, powerLost bool)
}

// OnCrash makes r call f for each crash, with the write that the crash interrupts, if any. It must be
// called before r is used.
func (r *Crasher) OnCrash(f func(op string, powerLost bool)) { r.onCrash = f }

// NewCrasher returns a crash injector with the given random seed.
func NewCrasher(seed uint64) *Crasher { return &Crasher{rand: rand.New(rand.NewPCG(seed, 0))} }

// crashPoints lists the writes at which a node can be crashed, as prefixes of the names passed to
// node.Machine.OnWrite.
var crashPoints = []string{
	"write entries", "write CurrentTerm", "write LastVote", "delete entries", "apply",
	"make snapshot", "write snapshot", "restore", "restored", "save keystore", "save root.key",
}

// crashPointTimeout limits the wait for a node to reach the chosen crash point, which it may never
// do.
const crashPointTimeout = 2 * time.Second

func (r *Crasher) intN(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rand.IntN(n)
}

// kill crashes a node at a random crash point, or after crashPointTimeout.
func (r *Crasher) kill(m *nodetest.Machines, name string) error {
	op := crashPoints[r.intN(len(crashPoints))]
	select {
	case <-m.Trap(name, op):
	case <-time.After(crashPointTimeout):
		op = ""
	}
	return r.crash(m, name, op)
}

func (r *Crasher) crash(m *nodetest.Machines, name, op string) error {
	m.Disarm(name)
	r.mu.Lock()
	r.Kills++
	r.mu.Unlock()
	powerLost := r.intN(2) > 0
	if r.onCrash != nil {
		r.onCrash(op, powerLost)
	}
	if !powerLost {
		return m.Kill(name)
	}
	return m.CutPower(name, r.intN(101), rand.New(rand.NewPCG(uint64(r.intN(1<<30)), 0)))
}

// Stop returns once no node is going to crash, unless it is killed. Each restart can arm another crash, so a series
// of them would otherwise outlast the last fault.
func (r *Crasher) Stop() {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.armed.Wait()
}

// nodeStarted calls crashOnRestart in the background, unless r has been stopped.
func (r *Crasher) nodeStarted(m *nodetest.Machines, on *nodetest.Machine, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.armed.Go(func() { r.crashOnRestart(m, on, name) })
	}
}

// crashOnRestart crashes a node soon after it starts, with probability 1/3.
func (r *Crasher) crashOnRestart(m *nodetest.Machines, on *nodetest.Machine, name string) {
	if r.intN(3) > 0 {
		return
	}
	op := crashPoints[r.intN(len(crashPoints))]
	select {
	case <-m.Trap(name, op):
		_ = r.crash(m, name, op) // fails if the node is being replaced, which is harmless
	case <-time.After(crashPointTimeout):
		m.Disarm(name)
	case <-on.Killed:
	}
}
