package sim

import (
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// packet is something that happens later: a message or an answer that arrives, a proposal that the log decides, or the
// outcome of one.
type packet struct {
	at       time.Duration
	number   uint64 // orders what happens at the same time
	from, to int8
	by       *leader // the leader that waits for it; nil: the leader at that time
	event    relay.Event
	compares bool            // it brings entries, perhaps none
	entries  []relay.Entry   // what its sender says of its families
	proposal *relay.Proposal // for the log of to
}

// post makes something happen after a time.
func (w *world) post(p packet, after time.Duration) {
	w.posted++
	p.at, p.number = w.clock+after, w.posted
	w.net.put(p)
}

// send lets a message or an answer travel, as the network is.
func (w *world) send(from int, p packet, to string) {
	p.from, p.to = int8(from), int8(indexOf(to))
	if w.drop > 0 && w.rng.Float64() < w.drop {
		w.count("fault: dropped")
		w.traceLost(&p, "is dropped")
		return
	}
	w.post(p, w.queued(p.from, p.to)+w.travel())
	if w.repeat > 0 && w.rng.Float64() < w.repeat {
		w.count("fault: repeated")
		w.post(p, w.travel())
	}
}

// travel is how long a message is on its way: mostly moments, but in a stray climate now and then so long that much has changed when it
// arrives.
func (w *world) travel() time.Duration {
	d := w.latency
	if w.stray && !w.settling && w.rng.IntN(8) == 0 {
		d = 15 * time.Second
	}
	return d + time.Duration(w.rng.Int64N(int64(d)))
}

// queued is how long a message waits for those before it on a link that carries few at a time.
func (w *world) queued(from, to int8) time.Duration {
	if w.gap == 0 {
		return 0
	}
	free := &w.free[from][to]
	*free = max(*free, w.clock) + w.gap
	return *free - w.clock
}

// pass lets time pass for the relays.
func (w *world) pass(d time.Duration) {
	end := w.clock + d
	for w.failure == nil && w.next(end) {
		w.step++
	}
	w.clock = end
}

// next lets the next thing happen, if it does before the end.
func (w *world) next(end time.Duration) bool {
	first, waking := end, (*leader)(nil)
	arrives := len(w.net) > 0 && w.net[0].at < end
	if arrives {
		first = w.net[0].at
	}
	for r := range w.regions {
		for _, l := range w.regions[r].leaders {
			if l != nil && l.wake < first && !w.options.noAntiEntropy {
				first, waking = l.wake, l
			}
		}
	}
	w.clock = max(w.clock, first)
	if waking != nil {
		w.advance(waking)
		return true
	}
	if !arrives {
		return false
	}
	p := w.net.take()
	w.arrive(&p)
	return true
}

// arrive is the end of a packet's way.
func (w *world) arrive(p *packet) {
	g := &w.regions[p.to]
	if p.by != nil { // it stays inside the Region
		if l := p.by; g.leaders[0] == l || g.leaders[1] == l {
			if p.proposal != nil {
				w.propose(int(p.to), l, p.proposal)
			} else {
				w.advance(l, p.event)
			}
		}
		return
	}
	l := g.leaders[0]
	if g.leaders[1] != nil && w.rng.IntN(2) == 0 { // the network does not know which of the two was deposed
		l = g.leaders[1]
	}
	if l == nil || w.cut[p.from][p.to] || w.paused[p.from][p.to] {
		w.traceLost(p, "does not get through")
		return
	}
	from := regionNames[p.from]
	if m, ok := p.event.(*relay.Message); ok && m.Body == (relay.Compare{}) {
		own := l.describe(from)
		w.advance(l, relay.PeerSeen{From: from, Life: m.Life}, l.compared(from, p.entries))
		answer := &relay.Answer{From: regionNames[p.to], To: from, Life: l.life, ID: m.ID}
		w.send(int(p.to), packet{event: answer, compares: true, entries: own}, from)
		return
	}
	if p.compares {
		w.advance(l, l.compared(from, p.entries), p.event)
		return
	}
	w.advance(l, p.event)
}

// advance lets a relay take a step, and carries out its work.
func (w *world) advance(l *leader, events ...relay.Event) {
	if len(l.news) > 0 {
		events = append(events, relay.Changed(l.news))
	}
	work := l.relay.Step(w.clock, events...)
	l.news = l.news[:0]
	if l.wake = work.Wake; l.wake > w.clock {
		l.spins = 0
	} else if l.spins++; l.spins > 100 {
		w.fail(protocol.FewMessages, "%s asks to be woken again and again", regionNames[l.r])
	}
	for _, m := range work.Messages {
		w.tell(l, m)
	}
	for _, a := range work.Answers {
		if a.Record != nil {
			a.Record = w.unsealed(a.Record)
		}
		if a.Code == relay.Refused {
			w.count("message of an earlier life")
		}
		w.traceAnswer(a)
		w.send(l.r, packet{event: a}, a.To)
	}
	for _, p := range work.Proposals {
		w.post(packet{to: int8(l.r), by: l, proposal: p}, w.logging())
	}
}

// tell sends a message of a relay.
func (w *world) tell(l *leader, m *relay.Message) {
	var p packet
	switch body := m.Body.(type) {
	case relay.Compare:
		p.compares, p.entries = true, l.describe(m.To)
	case *family.ReceiveRecord:
		m.Body = w.unsealed(body)
	case *family.ReceiveStatus:
		if len(body.Carried) > 0 && w.bare > 0 && w.rng.IntN(2) == 0 { // often: few carry any
			w.count("fault: status without secrets")
			m.Body = &family.ReceiveStatus{Status: body.Status}
		}
	}
	if m.Ref.KeyID != "" {
		w.told++
		if most := 2*(w.events+int(w.clock/time.Second)) + 40; w.told > most {
			w.fail(protocol.FewMessages, "%d messages in %v for %d events", w.told, w.clock, w.events)
		}
	}
	if w.lag > 0 {
		w.mustBeDue(l, m)
	}
	w.traceMessage(m)
	p.event = m
	w.send(l.r, p, m.To)
}

// mustBeDue fails the run if a message leaves before the lag profile allows it.
func (w *world) mustBeDue(l *leader, m *relay.Message) {
	var at int64
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		due := l.Dues(m.Ref, m.To, relay.Confirmed{})
		if at = due.Record; len(body.Carried) > 0 {
			at = due.Materials
		}
	case *family.ReceiveStatus:
		at = l.Dues(m.Ref, m.To, relay.Confirmed{}).Status
	}
	if at > w.now {
		w.fail(protocol.NothingEarly, "key %s: %s tells %s %d ms too early", m.Ref.KeyID, m.From, m.To, at-w.now)
	}
}

// unsealed returns a record, now and then without its secrets: the receiver cannot open them.
func (w *world) unsealed(c *family.ReceiveRecord) *family.ReceiveRecord {
	if len(c.Carried) == 0 || w.bare == 0 || w.rng.Float64() >= w.bare {
		return c
	}
	w.count("fault: record without secrets")
	bare := *c
	bare.Carried = nil
	return &bare
}

// logging is how long it takes until the log has a proposal, or until a relay hears of its outcome.
func (w *world) logging() time.Duration {
	return time.Duration(w.rng.Int64N(int64(8 * time.Millisecond)))
}

// propose gives a relay's proposal to the log. The proposals of a deposed leader never get there.
func (w *world) propose(r int, l *leader, p *relay.Proposal) {
	out := relay.Proposed{ID: p.ID, Outcome: relay.Applied}
	g := &w.regions[r]
	switch {
	case l != g.leaders[0]:
		out.Outcome = relay.Unknown
		w.count("proposal of a deposed leader")
	case p.Command == nil:
		seen := &g.seen[indexOf(p.Peer.Region)]
		*seen = max(*seen, p.Peer.Life)
	case p.By.Region != "" && p.By.Life < g.seen[indexOf(p.By.Region)]:
		w.count("proposal of an earlier life")
	default:
		if c, ok := p.Command.(family.Hear); ok {
			seen := &g.seen[indexOf(c.From)]
			*seen = max(*seen, p.By.Life)
		}
		if w.apply(r, keyOf(p.Ref), p.Command) != nil {
			return // the leader is lost
		}
	}
	if w.unknown > 0 && !w.settling && w.rng.Float64() < w.unknown {
		out.Outcome = relay.Unknown
	}
	w.post(packet{to: int8(r), by: l, event: out}, w.logging())
}

func (w *world) traceMessage(m *relay.Message) {
	if w.trace == nil {
		return
	}
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		w.tracef("%s key %s -> %s: record %v, %d secrets", m.From, m.Ref.KeyID, m.To, body.Record.Version, len(body.Carried))
	case *family.ReceiveStatus:
		w.tracef("%s key %s -> %s: status %s, %d secrets", m.From, m.Ref.KeyID, m.To, body.Status, len(body.Carried))
	case relay.Question:
		w.tracef("%s key %s -> %s: what do you have? It is at %v", m.From, m.Ref.KeyID, m.To, body.Applied)
	}
}

func (w *world) traceLost(p *packet, how string) {
	if m, ok := p.event.(*relay.Message); ok && w.trace != nil && m.Ref.KeyID != "" {
		w.tracef("%s key %s -> %s: a message %s", m.From, m.Ref.KeyID, m.To, how)
	}
}

func (w *world) traceAnswer(a *relay.Answer) {
	if w.trace == nil || a.Version.IsZero() && a.Code == relay.OK {
		return
	}
	w.tracef("%s -> %s: answer %d, at %v, with a record: %v", a.From, a.To, a.Code, a.Version, a.Record != nil)
}
