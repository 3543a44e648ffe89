package fault

import (
	"sync"
	"time"
)

// queue is a FIFO of byte chunks, each with a delivery time, optionally terminated by an error.
type queue struct {
	mu      sync.Mutex
	chunks  []chunk
	size    int
	last    time.Time // delivery time of the newest chunk; keeps jitter from reordering chunks
	err     error
	errDue  time.Time
	changed chan struct{} // closed and replaced on every change
}

type chunk struct {
	b   []byte
	due time.Time
}

func newQueue() *queue { return &queue{changed: make(chan struct{})} }

// watch returns a channel that is closed on the next change. Call it before inspecting the queue to
// avoid missing a wakeup.
func (q *queue) watch() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.changed
}

func (q *queue) notify() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// push appends a copy of b, to be delivered after delay but not before earlier chunks.
func (q *queue) push(b []byte, delay time.Duration) {
	if len(b) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = q.due(delay)
	q.chunks = append(q.chunks, chunk{append([]byte(nil), b...), q.last})
	q.size += len(b)
	q.notify()
}

func (q *queue) due(delay time.Duration) time.Time {
	if due := time.Now().Add(delay); due.After(q.last) {
		return due
	}
	return q.last
}

// fail terminates the queue with err, which is delivered after the queued chunks.
func (q *queue) fail(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err == nil {
		q.err, q.errDue = err, q.due(0)
		q.notify()
	}
}

// failed returns the queue's terminal error, if any.
func (q *queue) failed() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err
}

func (q *queue) hasSpace() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.size < maxHeld
}

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.chunks) == 0
}

// pop moves bytes whose delivery time has come into b, which must not be empty. If none are due, it returns
// the terminal error once that is due, or else the positive time until the next chunk or the error is due. If
// there is nothing to deliver, all results are zero.
func (q *queue) pop(b []byte) (n int, wait time.Duration, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for len(q.chunks) > 0 && n < len(b) && !q.chunks[0].due.After(now) {
		head := &q.chunks[0]
		copied := copy(b[n:], head.b)
		n += copied
		head.b = head.b[copied:]
		if len(head.b) == 0 {
			q.chunks = q.chunks[1:]
		}
	}
	if n > 0 {
		q.size -= n
		q.notify()
		return n, 0, nil
	}
	switch {
	case len(q.chunks) > 0:
		return 0, q.chunks[0].due.Sub(now), nil
	case q.err != nil && !q.errDue.After(now):
		return 0, 0, q.err
	case q.err != nil:
		return 0, q.errDue.Sub(now), nil
	}
	return 0, 0, nil
}

// waitAny blocks until d elapses or one of the channels is ready. A zero d means no timeout.
func waitAny(d time.Duration, a, b, c, e <-chan struct{}) {
	var timer <-chan time.Time
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		timer = t.C
	}
	select {
	case <-timer:
	case <-a:
	case <-b:
	case <-c:
	case <-e:
	}
}
