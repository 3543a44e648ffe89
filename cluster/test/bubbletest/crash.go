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

// OnCrash makes c call f for each crash, with the write that the crash interrupts, if any. It must be
// called before c is used.
func (c *Crasher) OnCrash(f func(op string, powerLost bool)) { c.onCrash = f }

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

func (c *Crasher) intN(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rand.IntN(n)
}

// kill crashes a node at a random crash point, or after crashPointTimeout.
func (c *Crasher) kill(m *nodetest.Machines, name string) error {
	op := crashPoints[c.intN(len(crashPoints))]
	select {
	case <-m.Trap(name, op):
	case <-time.After(crashPointTimeout):
		op = ""
	}
	return c.crash(m, name, op)
}

func (c *Crasher) crash(m *nodetest.Machines, name, op string) error {
	m.Disarm(name)
	c.mu.Lock()
	c.Kills++
	c.mu.Unlock()
	powerLost := c.intN(2) > 0
	if c.onCrash != nil {
		c.onCrash(op, powerLost)
	}
	if !powerLost {
		return m.Kill(name)
	}
	return m.CutPower(name, c.intN(101), rand.New(rand.NewPCG(uint64(c.intN(1<<30)), 0)))
}

// Stop returns once no node is going to crash, unless it is killed. Each restart can arm another crash, so a series
// of them would otherwise outlast the last fault.
func (c *Crasher) Stop() {
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.armed.Wait()
}

// nodeStarted calls crashOnRestart in the background, unless c has been stopped.
func (c *Crasher) nodeStarted(m *nodetest.Machines, on *nodetest.Machine, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped {
		c.armed.Go(func() { c.crashOnRestart(m, on, name) })
	}
}

// crashOnRestart crashes a node soon after it starts, with probability 1/3.
func (c *Crasher) crashOnRestart(m *nodetest.Machines, on *nodetest.Machine, name string) {
	if c.intN(3) > 0 {
		return
	}
	op := crashPoints[c.intN(len(crashPoints))]
	select {
	case <-m.Trap(name, op):
		_ = c.crash(m, name, op) // fails if the node is being replaced, which is harmless
	case <-time.After(crashPointTimeout):
		m.Disarm(name)
	case <-on.Killed:
	}
}
