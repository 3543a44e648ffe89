// Package lifecycle serializes the operations that change which nodes of a cluster run: starting
// and stopping nodes and Regions, adding Regions on demand, reset and shutdown.
//
// These operations must not overlap. A reset, for example, stops all nodes and then erases their
// files, so a node that started in between would lose its Raft log while it runs.
package lifecycle

import (
	"context"
	"errors"
	"sync/atomic"
)

// ErrClosed means that the cluster has begun to shut down.
var ErrClosed = errors.New("the cluster is shutting down")

// Owner runs one operation at a time. It waits on channels, because waiting for a sync.Mutex would
// stall virtual time under testing/synctest.
type Owner struct {
	slot    chan struct{} // full while an operation runs
	closing context.Context
	close   context.CancelFunc
}

// New returns an idle Owner.
func New() *Owner {
	o := &Owner{slot: make(chan struct{}, 1)}
	o.closing, o.close = context.WithCancel(context.Background())
	return o
}

// Do runs op when no other operation is running. It returns without calling op if ctx is canceled
// or Close is called first.
//
// Operations are built from smaller ones: a reset starts Regions, which starts nodes. A call of Do
// with a context derived from op's is therefore part of op, and does not wait.
func (o *Owner) Do(ctx context.Context, op func(context.Context) error) error {
	if running, ok := ctx.Value(o).(*atomic.Bool); ok && running.Load() {
		return op(ctx)
	}
	select {
	case o.slot <- struct{}{}:
	case <-o.closing.Done():
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-o.slot }()
	if o.closing.Err() != nil {
		return ErrClosed
	}

	running := new(atomic.Bool)
	running.Store(true)
	defer running.Store(false)
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, o, running))
	defer cancel(nil)
	stop := context.AfterFunc(o.closing, func() { cancel(ErrClosed) })
	defer stop()
	return op(ctx)
}

// Close cancels the context of the running operation, waits for it to return, and rejects all later
// ones. It must not be called from an operation.
func (o *Owner) Close() {
	o.close()
	o.slot <- struct{}{}
	<-o.slot
}
