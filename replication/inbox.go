package replication

import (
	"sync"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/relay"
)

// inbox queues events for the state machine, and never blocks a producer. It is bounded
// nonetheless: key changes are deduplicated, and other events come from tasks that each
// report once.
type inbox struct {
	wake chan struct{} // signaled when the inbox is not empty

	mu     sync.Mutex
	events []relay.Event
	refs   relay.Changed // changed keys, without duplicates
	known  map[keyengine.Ref]struct{}
}

func newInbox() *inbox {
	return &inbox{wake: make(chan struct{}, 1), known: make(map[keyengine.Ref]struct{})}
}

func (i *inbox) put(events ...relay.Event) {
	i.mu.Lock()
	i.events = append(i.events, events...)
	i.mu.Unlock()
	i.signal()
}

func (i *inbox) changed(refs []keyengine.Ref) {
	if len(refs) == 0 {
		return
	}
	i.mu.Lock()
	for _, ref := range refs {
		if _, queued := i.known[ref]; !queued {
			i.known[ref] = struct{}{}
			i.refs = append(i.refs, ref)
		}
	}
	i.mu.Unlock()
	i.signal()
}

func (i *inbox) signal() {
	select {
	case i.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all queued events.
func (i *inbox) take() (events []relay.Event) {
	i.mu.Lock()
	defer i.mu.Unlock()
	events, i.events = i.events, nil
	if len(i.refs) > 0 {
		events, i.refs = append(events, i.refs), nil
		clear(i.known)
	}
	return events
}

// pendingResponses routes the state machine's responses to the request handlers that are waiting
// for them. The zero value is ready to use.
type pendingResponses struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan *relay.Response
}

// register assigns m a unique ID and returns the channel for its response. The caller must call
// unregister when it stops waiting.
func (p *pendingResponses) register(m *relay.Message) (response <-chan *relay.Response, unregister func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = make(map[uint64]chan *relay.Response)
	}
	p.last++
	m.ID = p.last
	c := make(chan *relay.Response, 1)
	p.waiting[m.ID] = c
	return c, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.waiting, m.ID)
	}
}

func (p *pendingResponses) deliver(r *relay.Response) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.waiting[r.ID]; c != nil {
		c <- r
		delete(p.waiting, r.ID) // a second send could block
	}
}
