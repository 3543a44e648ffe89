package fault

import (
	"sync"
	"time"
)

// queue is a FIFO of delayed byte chunks, optionally terminated by an error.
type queue struct {
	mu      sync.Mutex
	chunks  []chunk
	size    int
	err     error
	changed chan struct{} // closed and replaced on every change
}

type chunk struct {
	b      []byte
	queued time.Time
	delay  time.Duration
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
	q.chunks = append(q.chunks, chunk{b: append([]byte(nil), b...), queued: time.Now(), delay: delay})
	q.size += len(b)
	q.notify()
}

// fail terminates the queue with err, which is delivered after the queued chunks.
func (q *queue) fail(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err == nil {
		q.err = err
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

// pop moves the bytes that are due into b, which must not be empty. active is the link's present delay, which no chunk
// exceeds. If no bytes are due, pop returns the positive time until some are or, if the queue is empty, its terminal
// error, if any.
func (q *queue) pop(b []byte, active delaySpec) (n int, wait time.Duration, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for len(q.chunks) > 0 && n < len(b) {
		head := &q.chunks[0]
		wait = active.limit(head.delay) - now.Sub(head.queued)
		if wait > 0 {
			break
		}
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
	if len(q.chunks) > 0 {
		return 0, wait, nil
	}
	return 0, 0, q.err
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
