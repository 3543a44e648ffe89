package bubbletest

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// A nodeRun stands in for one process of a node.
type nodeRun struct {
	c      *Cluster
	on     *nodetest.Machine
	failed chan error    // receives the error that ended the run
	halted chan struct{} // closed when a goroutine has stopped for good; see Options.Halt
	halt   func()        // closes halted

	started  chan struct{} // closed when node.Start has returned node and startErr
	node     node.Running
	startErr error

	closeOnce sync.Once
	closed    chan struct{}
}

// runOnce simulates one process of a node. It starts the node on its simulated machine and waits until
// ctx is canceled, the node reports a fatal error, or the machine crashes. It returns true in the last
// two cases, for the caller to restart the node.
//
// With Options.Halt, a goroutine that reports a fatal error blocks forever, as if the process had
// exited. Starting the node may then never finish, so it runs in its own goroutine.
func (c *Cluster) runOnce(
	ctx context.Context,
	machines *nodetest.Machines,
	dir layout.Dir,
	name string,
	log *slog.Logger,
	change func(*node.Config),
) (restart bool, err error) {
	machine, err := machines.Start(name)
	if err != nil {
		return false, err
	}
	r := &nodeRun{
		c:       c,
		on:      machine,
		failed:  make(chan error, 1),
		halted:  make(chan struct{}),
		started: make(chan struct{}),
		closed:  make(chan struct{}),
	}
	r.halt = sync.OnceFunc(func() { close(r.halted) })
	if c.options.Halt {
		log = slog.New(liveHandler{log.Handler(), machine}) // drops what the node logs after a crash
	}
	config, err := node.Load(dir, name, machine.Machine, log.With("node", name))
	if err != nil {
		return false, err
	}
	config.Fatal = r.fatal
	config.Generator = &c.keys // one source of key pairs for all nodes
	change(&config)
	if c.options.Change != nil {
		c.options.Change(&config)
	}
	if c.options.Crasher != nil { // sometimes crash the node soon after it starts
		c.options.Crasher.nodeStarted(machines, machine, name)
	}
	go func() {
		defer close(r.started)
		r.node, r.startErr = node.Start(config)
	}()
	startReturned := r.await(r.started) // false if a fatal error blocked the start
	// If the machine crashed during the start, awaitEnd treats that like any other crash.
	if startReturned && r.startErr != nil && !machine.Ended() {
		if c.options.Halt { // a blocked goroutine may keep the node's files open
			err = machines.Kill(name)
		}
		return false, errors.Join(r.startErr, err)
	}
	return r.awaitEnd(ctx, machines, name)
}

// awaitEnd waits until a started node's simulated process ends, and cleans up after it. If ctx is canceled,
// it shuts the node down. If the node reports a fatal error or its machine crashes, it returns true, for the
// caller to restart the node. A fatal error is passed on to the test, and the node's machine is then killed.
//
// With Options.Halt, the goroutine that reports a fatal error blocks forever, as if the process had exited.
func (r *nodeRun) awaitEnd(ctx context.Context, machines *nodetest.Machines, name string) (restart bool, err error) {
	c, machine := r.c, r.on
	select {
	case <-ctx.Done():
		if !machine.Ended() { // it has not crashed, so the node can shut down gracefully
			closed := r.close() // false if a blocked goroutine keeps the shutdown from finishing
			if closed {
				return false, nil
			}
		}
		if len(r.failed) > 0 { // a fatal error just before or during the shutdown
			c.failed(name, <-r.failed)
			err = machines.Kill(name)
		}
	case failure := <-r.failed:
		c.failed(name, failure)
		restart = true
		err = machines.Kill(name)
		if c.options.Halt {
			defer wake.Sleep(ctx, exitDelay) // delay the restart, as a service manager would
		}
	case <-machine.Killed: // crash injection, or a kill command that also cancels ctx
		restart = true
	}
	c.closing.Go(func() { r.close() }) // stop the crashed node's remaining goroutines
	return restart, err
}

// exitDelay slows down the restarts of a node that keeps exiting, as a service manager would.
const exitDelay = time.Second

// fatal implements node.Config.Fatal.
func (r *nodeRun) fatal(err error) {
	if !r.on.Ended() {
		r.on.Crash()
		r.failed <- err
	}
	if r.c.options.Halt {
		r.c.halted.Store(true)
		r.halt()
		select {}
	}
}

// await waits until done is closed. It returns false if the node halts, because that may then never happen.
func (r *nodeRun) await(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-r.halted:
		return false
	}
}

// close shuts the node down, and reports whether that finished.
func (r *nodeRun) close() bool {
	r.closeOnce.Do(func() {
		go func() {
			defer close(r.closed)
			<-r.started
			if r.node != nil {
				r.node.Close()
			}
		}()
	})
	return r.await(r.closed)
}

// liveHandler drops what the remaining goroutines of a killed node log.
type liveHandler struct {
	slog.Handler
	on *nodetest.Machine
}

func (h liveHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return !h.on.Ended() && h.Handler.Enabled(ctx, level)
}

func (h liveHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return liveHandler{h.Handler.WithAttrs(attrs), h.on}
}

func (h liveHandler) WithGroup(name string) slog.Handler {
	return liveHandler{h.Handler.WithGroup(name), h.on}
}
