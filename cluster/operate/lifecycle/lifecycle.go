// Package lifecycle serializes the operations that change which nodes of a cluster run: starting
// and stopping nodes and Regions, adding Regions on demand, reset and shutdown.
//
// These operations must not overlap. A reset, for example, stops all nodes and then erases their
// files, so a node that started in between would lose its Raft log while it runs.
package lifecycle

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// ErrClosed means that the cluster has begun to shut down.
var ErrClosed = errors.New("the cluster is shutting down")

// A Mode says what may run beside an operation.
type Mode int

const (
	// Exclusive runs alone.
	Exclusive Mode = iota
	// Waiting begins alone. It can wait for the end of a fault, so operations of the mode Repair may join it.
	Waiting
	// Repair ends a fault. It joins the running operations if it may, and is otherwise like Waiting.
	Repair
)

// Owner runs one operation at a time, apart from repairs. It waits on channels, because waiting for a sync.Mutex
// would stall virtual time under testing/synctest.
type Owner struct {
	slot    chan struct{} // full while any operation runs
	step    chan struct{} // full while an operation that can have company runs a nested one
	closing context.Context
	close   context.CancelFunc

	mu       sync.Mutex
	joinable int           // the number of running operations that a repair may join
	opened   chan struct{} // closed and replaced when joinable leaves 0
}

// A scope is a running operation, as its context shows it to nested ones.
type scope struct {
	ended  atomic.Bool
	shared bool // other operations may run beside it
}

// New returns an idle Owner.
func New() *Owner {
	o := &Owner{slot: make(chan struct{}, 1), step: make(chan struct{}, 1), opened: make(chan struct{})}
	o.closing, o.close = context.WithCancel(context.Background())
	return o
}

// Do runs an Exclusive operation.
func (o *Owner) Do(ctx context.Context, op func(context.Context) error) error {
	return o.Run(ctx, Exclusive, op)
}

// Run runs op as soon as its mode allows. It returns without calling op if ctx is canceled or Close is called first.
//
// Operations are built from smaller ones: a reset starts Regions, which starts nodes. A call with a context derived
// from op's is therefore part of op. It waits only for such parts of the operations beside op, so that two of them
// never start or stop nodes at once.
func (o *Owner) Run(ctx context.Context, mode Mode, op func(context.Context) error) error {
	var release func()
	var err error
	outer, _ := ctx.Value(o).(*scope)
	switch nested := outer != nil && !outer.ended.Load(); {
	case nested && !outer.shared:
		return op(ctx)
	case nested:
		mode = Exclusive
		release, err = o.acquire(ctx, o.step, mode)
	default:
		release, err = o.acquire(ctx, o.slot, mode)
	}
	if err != nil {
		return err
	}
	defer release()
	if o.closing.Err() != nil {
		return ErrClosed
	}

	current := &scope{shared: mode != Exclusive}
	defer current.ended.Store(true)
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, o, current))
	defer cancel(nil)
	stop := context.AfterFunc(o.closing, func() { cancel(ErrClosed) })
	defer stop()
	return op(ctx)
}

// acquire waits until it has filled slot or, for a repair, has joined the operations that have.
func (o *Owner) acquire(ctx context.Context, slot chan struct{}, mode Mode) (release func(), err error) {
	for {
		var opened <-chan struct{}
		if mode == Repair {
			opened = o.tryJoin()
			if opened == nil {
				return o.leave, nil
			}
		}
		select {
		case slot <- struct{}{}:
			if mode == Exclusive {
				return func() { <-slot }, nil
			}
			o.open()
			return o.leave, nil
		case <-opened:
		case <-o.closing.Done():
			return nil, ErrClosed
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// tryJoin joins the running operations and returns nil, or returns a channel that is closed when it is worth retrying.
func (o *Owner) tryJoin() (opened <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.joinable == 0 {
		return o.opened
	}
	o.joinable++
	return nil
}

// open lets repairs join the operation that has just filled o.slot.
func (o *Owner) open() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.joinable = 1
	close(o.opened)
	o.opened = make(chan struct{})
}

// leave ends an operation that is not Exclusive. The last one empties o.slot.
func (o *Owner) leave() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.joinable--
	if o.joinable == 0 {
		<-o.slot
	}
}

// Close cancels the contexts of the running operations, waits for them to return, and rejects all later
// ones. It must not be called from an operation.
func (o *Owner) Close() {
	o.close()
	o.slot <- struct{}{}
	<-o.slot
}
