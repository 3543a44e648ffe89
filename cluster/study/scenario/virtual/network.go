package virtual

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// packet is a replication message or response in flight between two Regions.
type packet struct {
	src, dst *simRegion
	sender   string // the endpoint of src when it sent the packet
	sentAt   time.Duration
	at       time.Duration // virtual arrival time
	seq      uint64        // sequence number; orders packets that arrive together
	event    relay.Event
	entries  []relay.Entry // the sender's key summaries, for anti-entropy only
}

// link is the combined effect of the active faults on the traffic from one node to another.
type link struct {
	partitioned     bool
	severed         bool // partitioned by a fault that does not expire
	latency, jitter time.Duration
	drop, duplicate float64 // probabilities
}

// link combines faults as real nodes do: delays add up, and probabilities are independent.
func (be *Backend) link(src, dst string) (l link) {
	for _, f := range be.faults {
		if !f.applies(src, dst) {
			continue
		}
		switch f.Kind {
		case world.Partition:
			l.partitioned = true
			l.severed = l.severed || f.For == 0
		case world.Delay:
			l.latency += f.Latency
			l.jitter += f.Jitter
		case world.Drop:
			l.drop += (1 - l.drop) * f.P
		case world.Duplicate:
			l.duplicate += (1 - l.duplicate) * f.P
		}
	}
	return l
}

// rule returns the fault as real nodes have it.
func (f activeFault) rule() fault.Rule {
	return fault.Rule{
		Kind:    fault.Kind(f.Kind),
		A:       f.From,
		B:       f.To,
		OneWay:  f.OneWay,
		Latency: f.Latency,
		Jitter:  f.Jitter,
		P:       f.P,
	}
}

// applies reports whether the fault affects the traffic from one node to another.
func (f activeFault) applies(src, dst string) bool {
	forward := layout.Covers(f.From, src) && layout.Covers(f.To, dst)
	backward := !f.OneWay && layout.Covers(f.From, dst) && layout.Covers(f.To, src)
	return forward || backward
}

// endpoint returns the name of the leader, which sends and receives all of the Region's replication messages.
// Without a leader, it returns the Region's name, which only the faults of the whole Region cover.
func (s *simRegion) endpoint() string { return cmp.Or(s.leaderName(), s.name) }

// chance returns true with probability p.
func (be *Backend) chance(p float64) bool { return p > 0 && be.random.Float64() < p }

// enqueue schedules a packet for delivery, unless an injected Drop fault discards it.
func (be *Backend) enqueue(p packet) {
	p.sender, p.sentAt = p.src.endpoint(), be.time()
	l := be.link(p.sender, p.dst.endpoint())
	if be.chance(l.drop) {
		return
	}
	be.sent++
	p.seq, p.at = be.sent, be.time()+be.options.Latency+l.latency
	if l.jitter > 0 {
		p.at += time.Duration(be.random.Int64N(int64(2*l.jitter)+1)) - l.jitter
	}
	be.inFlight = append(be.inFlight, p)
	if be.chance(l.duplicate) {
		be.sent++
		p.seq = be.sent
		be.inFlight = append(be.inFlight, p)
	}
}

// limitDelays shortens the trip of each packet in flight to the longest that its link now allows, so that no delay
// outlasts its fault.
func (be *Backend) limitDelays() {
	for i, p := range be.inFlight {
		l := be.link(p.sender, p.dst.endpoint())
		be.inFlight[i].at = min(p.at, p.sentAt+be.options.Latency+l.latency+l.jitter)
	}
}

// deliver passes all due packets to their destination Regions in arrival order. Packets on a
// partitioned or paused link are dropped silently. If the destination has no running leader, the
// sender of a message receives relay.Lost.
func (be *Backend) deliver(ctx context.Context) {
	var arrived []packet
	be.inFlight = slices.DeleteFunc(be.inFlight, func(p packet) bool {
		if p.at <= be.time() {
			arrived = append(arrived, p)
			return true
		}
		return false
	})
	slices.SortFunc(arrived, func(a, b packet) int {
		if a.at != b.at {
			return int(a.at - b.at)
		}
		return int(a.seq - b.seq)
	})
	for _, p := range arrived {
		if be.partitioned(p.sender, p.dst.endpoint()) || be.settings.Pauses(p.src.name, p.dst.name) {
			continue
		}
		if l := p.dst.leader(); l != nil && !l.inactive() {
			p.dst.receive(ctx, p)
		} else if m, ok := p.event.(*relay.Message); ok {
			p.src.driveRelay(ctx, relay.Lost{To: m.To, ID: m.ID})
		}
	}
}
