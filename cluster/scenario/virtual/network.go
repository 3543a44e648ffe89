package virtual

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/replication/relay"
)

// packet is a replication message or response in flight between two Regions.
type packet struct {
	src, dst *simRegion
	at       time.Duration // virtual arrival time
	seq      uint64        // sequence number; orders packets that arrive together
	event    relay.Event
	entries  []relay.Entry // the sender's key summaries, for anti-entropy only
}

// enqueue schedules a packet for delivery, unless an injected Drop fault discards it.
func (w *World) enqueue(p packet) {
	if f, ok := w.findFault(world.Drop, p.src.name, p.dst.name); ok && w.random.Float64() < f.P {
		return
	}
	w.sent++
	p.seq, p.at = w.sent, w.time()+w.latency(p.src.name, p.dst.name)
	if f, _ := w.findFault(world.Delay, p.src.name, p.dst.name); f.Jitter > 0 {
		p.at += time.Duration(w.random.Int64N(int64(2*f.Jitter)+1)) - f.Jitter
	}
	w.inFlight = append(w.inFlight, p)
	if f, ok := w.findFault(world.Duplicate, p.src.name, p.dst.name); ok && w.random.Float64() < f.P {
		w.sent++
		p.seq = w.sent
		w.inFlight = append(w.inFlight, p)
	}
}

// latency returns the one-way delay between two Regions, including any injected Delay fault.
func (w *World) latency(src, dst string) time.Duration {
	d := w.options.Latency
	if f, ok := w.findFault(world.Delay, src, dst); ok {
		d += f.Latency
	}
	return d
}

// deliver passes all due packets to their destination Regions in arrival order. Packets on a
// partitioned or paused link are dropped silently. If the destination has no running leader, the
// sender of a message receives relay.Lost.
func (w *World) deliver(ctx context.Context) {
	var arrived []packet
	w.inFlight = slices.DeleteFunc(w.inFlight, func(p packet) bool {
		if p.at <= w.time() {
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
		if w.partitioned(p.src.name, p.dst.name) || w.settings.Pauses(p.src.name, p.dst.name) {
			continue
		}
		if l := p.dst.leader(); l != nil && !l.inactive() {
			p.dst.receive(ctx, p)
		} else if m, ok := p.event.(*relay.Message); ok {
			p.src.driveRelay(ctx, relay.Lost{To: m.To, ID: m.ID})
		}
	}
}
