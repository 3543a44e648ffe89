package client

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Reordering and flow control limits for merging event streams.
const (
	// reorderWindow is how long, in follow mode, an event is held to let older events from other
	// Regions arrive.
	reorderWindow = 200 * time.Millisecond
	// maxStalledTicks is the number of reorder windows after which an event is shown even though
	// the event that caused it has not arrived.
	maxStalledTicks = 10
	// maxBuffered is the maximum number of events buffered per Region.
	maxBuffered = 256
)

// streamMerger merges the event streams of several Regions into one causally ordered stream.
type streamMerger struct {
	merger   *timeline.Merger
	arrivals chan arrival
	slotsMu  sync.Mutex               // held by addRegion, and by readers outside the goroutine of run
	slots    map[string]chan struct{} // per-Region semaphore; each buffered event holds one slot
	idle     map[string]int           // by Region, the ticks since its last event
	follow   bool
	show     func(*timeline.Entry) error
	errs     []error // errors of the Regions whose streams failed

	// refresh, if set, may add Regions. It runs before anything is shown, because a new Region can be the cause of
	// the event that has just arrived. Its error ends the merge.
	refresh func() error
	// checkedAt is, by Region, when its stream was last known to come from the best node.
	checkedAt map[string]time.Time
}

func newStreamMerger(follow bool, show func(*timeline.Entry) error) *streamMerger {
	return &streamMerger{
		merger:    timeline.New(),
		arrivals:  make(chan arrival),
		slots:     map[string]chan struct{}{},
		checkedAt: map[string]time.Time{},
		follow:    follow,
		show:      show,
	}
}

// addRegion reports whether the Region is new. While run runs, only refresh may call it.
func (m *streamMerger) addRegion(name string) bool {
	m.slotsMu.Lock()
	defer m.slotsMu.Unlock()
	if m.slots[name] != nil {
		return false
	}
	m.slots[name] = make(chan struct{}, maxBuffered)
	m.checkedAt[name] = time.Time{}
	m.merger.AddRegion(name)
	return true
}

// arrival carries one event, the time of a check of its source, or the end of a Region's stream.
type arrival struct {
	event     adminapi.Event
	region    string
	checkedAt time.Time
	ended     bool
	err       error
}

// push delivers an event to the merger, blocking while the Region's buffer is full. It returns
// false if ctx is done first.
func (m *streamMerger) push(ctx context.Context, e adminapi.Event) bool {
	m.slotsMu.Lock()
	slots := m.slots[e.Region]
	m.slotsMu.Unlock()
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	sent := m.send(ctx, arrival{event: e, region: e.Region})
	if !sent {
		<-slots // the Region's next stream needs it
	}
	return sent
}

func (m *streamMerger) end(ctx context.Context, region string, err error) {
	if ctx.Err() == nil { // otherwise err is only the cancellation
		m.send(ctx, arrival{region: region, ended: true, err: err})
	}
}

func (m *streamMerger) send(ctx context.Context, a arrival) bool {
	select {
	case m.arrivals <- a:
		return true
	case <-ctx.Done():
		return false
	}
}

// run shows events in causal order until all open streams have ended or ctx is done.
//
// An event is normally shown once every open stream has one buffered. While following, an idle Region
// would block that forever, so the longer an event has waited, the less the merger waits for: first only
// for the event's causes, and then for nothing. It gives up a cause only after every Region's source has been
// checked, because the cause may be waiting on a new leader.
func (m *streamMerger) run(ctx context.Context, open int) error {
	tick := make(<-chan time.Time) // never fires unless following
	if m.follow {
		ticker := time.NewTicker(reorderWindow)
		defer ticker.Stop()
		tick = ticker.C
	}

	m.idle = map[string]int{}
	ticks := 0              // ticks since an event was last shown or the buffers were empty
	stalledAt := time.Now() // when ticks was last 0
	for open > 0 {
		mode := timeline.WaitAll
		select {
		case a := <-m.arrivals:
			m.receive(a)
			if a.ended {
				open--
			}
		case <-tick:
			for region := range m.slots {
				m.idle[region]++
			}
			if ticks == 0 {
				stalledAt = time.Now()
			}
			ticks++
			if ticks > 1 { // the buffered event has waited at least one full reorder window
				mode = timeline.WaitCauses
			}
			if ticks > maxStalledTicks && m.checkedSince(stalledAt) {
				mode = timeline.WaitNone
			}
		case <-ctx.Done():
			return nil
		}

		if m.refresh != nil {
			if err := m.refresh(); err != nil {
				return cmp.Or(m.flush(), err)
			}
		}
		shown, err := m.drain(mode)
		if err != nil {
			return err
		}
		if shown || !m.waiting() {
			ticks = 0
		}
	}
	return nil
}

func (m *streamMerger) receive(a arrival) {
	switch {
	case a.ended:
		m.merger.Close(a.region)
		if a.err != nil {
			m.errs = append(m.errs, a.err)
		}
	case !a.checkedAt.IsZero():
		m.checkedAt[a.region] = a.checkedAt
	default:
		m.merger.Push(a.event)
		m.idle[a.region] = 0
	}
}

// checkedSince reports whether the source of every Region was checked at t or later.
func (m *streamMerger) checkedSince(t time.Time) bool {
	for _, at := range m.checkedAt {
		if at.Before(t) {
			return false
		}
	}
	return true
}

// flush shows all buffered events.
func (m *streamMerger) flush() error {
	for region := range m.slots {
		m.merger.Close(region)
	}
	_, err := m.drain(timeline.WaitAll)
	return err
}

// throttledByIdleRegions reports whether a buffer is full, and each Region with an empty one has been idle for a
// whole reorder window. Waiting for those again would limit the stream to one buffer per wait.
func (m *streamMerger) throttledByIdleRegions() bool {
	full := false
	for region, slots := range m.slots {
		buffered := m.merger.Waiting(region)
		if buffered == 0 && m.idle[region] <= 1 {
			return false
		}
		full = full || buffered == cap(slots)
	}
	return full
}

// waiting reports whether any event is still buffered.
func (m *streamMerger) waiting() bool {
	for _, r := range m.slots {
		if len(r) > 0 {
			return true
		}
	}
	return false
}

// drain shows every buffered event that wait mode w allows. Mode timeline.WaitNone applies to the
// first event only: it is shown even if the event that caused it has not arrived, while later
// events again wait for their causes.
func (m *streamMerger) drain(w timeline.WaitMode) (shown bool, err error) {
	for {
		e, ok := m.merger.Next(w)
		if !ok && m.throttledByIdleRegions() {
			e, ok = m.merger.Next(timeline.WaitCauses)
		}
		if !ok {
			return shown, nil
		}
		<-m.slots[e.Region]
		shown = true
		if !e.Hidden {
			if err := m.show(&e); err != nil {
				return shown, err
			}
		}
		if w == timeline.WaitNone {
			w = timeline.WaitCauses
		}
	}
}
