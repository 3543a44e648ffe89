package sim

import (
	"time"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
	"github.com/meridian-kms/meridian/replication/relay"
)

// A packet is a scheduled simulation event: delivery of a message or response, commit of a log
// proposal, or notification of a proposal's outcome.
type packet struct {
	at          time.Duration
	number      uint64 // breaks ties between equal times
	from, to    int8
	localLeader *leader // recipient within a Region; nil for cross-Region packets
	event       relay.Event
	compares    bool            // anti-entropy packet, even if entries is empty
	entries     []relay.Entry   // the sender's anti-entropy key summaries
	proposal    *relay.Proposal // command to commit in the destination Region's log
}

// post schedules delivery of p after the given delay.
func (s *simulation) post(p packet, after time.Duration) {
	s.packetCount++
	p.at, p.number = s.clock+after, s.packetCount
	s.packets.push(p)
}

// send transmits a message or response over the simulated network, which may drop, delay or
// duplicate it.
func (s *simulation) send(from int, p packet, to string) {
	p.from, p.to = int8(from), int8(indexOf(to))
	if s.drop > 0 && s.rng.Float64() < s.drop {
		s.count("fault: dropped")
		s.traceLost(&p, "is dropped")
		return
	}
	s.post(p, s.queueDelay(p.from, p.to)+s.messageDelay())
	if s.duplicate > 0 && s.rng.Float64() < s.duplicate {
		s.count("fault: repeated")
		s.post(p, s.messageDelay())
	}
}

// messageDelay returns a random message latency. With the stragglers fault enabled, one message in
// eight takes 15 to 30 seconds and arrives stale.
func (s *simulation) messageDelay() time.Duration {
	d := s.latency
	if s.stragglers && !s.converging && s.rng.IntN(8) == 0 {
		d = 15 * time.Second
	}
	return d + time.Duration(s.rng.Int64N(int64(d)))
}

// queueDelay reserves the next send slot on a bandwidth-limited link and returns the wait until
// that slot.
func (s *simulation) queueDelay(from, to int8) time.Duration {
	if s.sendInterval == 0 {
		return 0
	}
	free := &s.nextSendAt[from][to]
	*free = max(*free, s.clock) + s.sendInterval
	return *free - s.clock
}

// runFor advances the virtual clock of the network and replication timers by d, processing every
// event that falls due.
func (s *simulation) runFor(d time.Duration) {
	end := s.clock + d
	for s.failure == nil && s.next(end) {
		s.step++
	}
	s.clock = end
}

// next processes the earliest packet or relay timer that is due before end, and reports whether there
// was one. It advances the clock to that event, or to end if there is none.
func (s *simulation) next(end time.Duration) bool {
	earliest := end
	var waking *leader // the leader whose timer comes first, if before any packet
	packetDue := len(s.packets) > 0 && s.packets[0].at < end
	if packetDue {
		earliest = s.packets[0].at
	}
	timersEnabled := !s.options.noAntiEntropy // tests disable them as a deliberate bug
	for r := range s.regions {
		for _, l := range s.regions[r].leaders {
			if l != nil && l.wake < earliest && timersEnabled {
				earliest, waking = l.wake, l
			}
		}
	}
	s.clock = max(s.clock, earliest)
	if waking != nil {
		s.stepRelay(waking)
		return true
	}
	if !packetDue {
		return false
	}
	p := s.packets.pop()
	s.deliver(&p)
	return true
}

// deliver hands a packet to the destination Region's leader, unless a partition or outage drops it. A
// packet within a Region, such as a log proposal or its outcome, goes only to the leader that it
// names. stepRelay passes events to a leader's relay, the state machine of cross-Region replication.
func (s *simulation) deliver(p *packet) {
	current, deposed := s.regions[p.to].leaders[currentLeader], s.regions[p.to].leaders[deposedLeader]
	if p.localLeader != nil { // events within a Region bypass network faults
		l := p.localLeader
		switch {
		case l != current && l != deposed: // that leader has stopped
		case p.proposal != nil:
			s.propose(int(p.to), l, p.proposal)
		default:
			s.stepRelay(l, p.event)
		}
		return
	}
	l := current
	if deposed != nil && s.rng.IntN(2) == 0 { // messages may still reach a deposed leader
		l = deposed
	}
	if l == nil || s.partitioned[p.from][p.to] || s.paused[p.from][p.to] {
		s.traceLost(p, "is undeliverable")
		return
	}
	s.receive(l, p)
}

// receive passes a packet from another Region to leader l's relay, the state machine of cross-Region
// replication.
//
// Anti-entropy is handled here, outside the relay. Its request and response each carry summaries of the sender's
// keys (p.entries). The receiver compares them with its own keys, and tells its relay which ones to send again.
func (s *simulation) receive(l *leader, p *packet) {
	from := regionNames[p.from]
	if m, ok := p.event.(*relay.Message); ok && m.Body == (relay.Compare{}) { // an anti-entropy request
		ownSummaries := l.summariesFor(from)
		mismatches := l.keysToResend(from, p.entries)
		// The relay does not see the request, but must still learn the sender's life.
		s.stepRelay(l, relay.PeerSeen{From: from, Life: m.Life}, mismatches)
		response := &relay.Response{From: regionNames[p.to], To: from, Life: l.life, ID: m.ID}
		s.send(int(p.to), packet{event: response, compares: true, entries: ownSummaries}, from)
		return
	}
	if p.compares { // an anti-entropy response
		s.stepRelay(l, l.keysToResend(from, p.entries), p.event)
		return
	}
	s.stepRelay(l, p.event)
}

// stepRelay passes events and recently changed keys to a leader's relay, the state machine of
// cross-Region replication, and schedules the resulting messages, responses and log proposals. It
// fails the run if the relay is busy-looping.
func (s *simulation) stepRelay(l *leader, events ...relay.Event) {
	if len(l.changedKeys) > 0 {
		events = append(events, relay.Changed(l.changedKeys))
	}
	work := l.relay.Step(s.clock, events...)
	l.changedKeys = l.changedKeys[:0]
	l.wake = work.Wake
	const maxSpins = 100 // consecutive steps that request an immediate wakeup
	l.spins++
	if l.wake > s.clock {
		l.spins = 0
	}
	if l.spins > maxSpins {
		s.fail(protocol.FewMessages,
			"the relay of %s is busy-looping: it keeps requesting immediate wakeups", regionNames[l.r])
	}
	for _, m := range work.Messages {
		s.sendMessage(l, m)
	}
	for _, a := range work.Responses {
		if a.Record != nil { // as a random fault, simulate key material that the receiver cannot decrypt
			a.Record = s.maybeStripMaterial(a.Record)
		}
		if a.Code == relay.Rejected { // the request was sent before its sender lost part of its log
			s.count("message of an earlier life")
		}
		s.traceResponse(a)
		s.send(l.r, packet{event: a}, a.To)
	}
	for _, p := range work.Proposals { // each reaches the Region's own log after a simulated commit delay
		s.post(packet{to: int8(l.r), localLeader: l, proposal: p}, s.logDelay())
	}
}

// sendMessage puts a message from leader l's relay on the simulated network. As an injected fault, it
// may strip the key material, as if the receiver could not decrypt it. It fails the run if the relays
// send too many messages, or send one before the configured replication lag has elapsed.
func (s *simulation) sendMessage(l *leader, m *relay.Message) {
	var p packet
	switch body := m.Body.(type) {
	case relay.Compare: // an anti-entropy request, which carries the sender's key summaries
		p.compares, p.entries = true, l.summariesFor(m.To)
	case *family.ReceiveRecord:
		m.Body = s.maybeStripMaterial(body)
	case *family.ReceiveStatus:
		// High probability, because few status messages carry key material.
		if len(body.Materials) > 0 && s.stripMaterial > 0 && s.rng.IntN(2) == 0 {
			s.count("fault: status without secrets")
			m.Body = &family.ReceiveStatus{Status: body.Status}
		}
	}
	if m.Ref.KeyID != "" {
		s.countKeyMessage()
	}
	if s.lag > 0 {
		s.mustBeDue(l, m)
	}
	s.traceMessage(m)
	p.event = m
	s.send(l.r, p, m.To)
}

// countKeyMessage counts a message about a key, and fails the run on a message storm. The budget grows
// with the committed events, which must be replicated, and with time, which allows for retries.
func (s *simulation) countKeyMessage() {
	const (
		perEvent  = 2
		perSecond = 2
		slack     = 40
	)
	s.messagesSent++
	budget := perEvent*s.eventCount + perSecond*int(s.clock/time.Second) + slack
	if s.messagesSent > budget {
		s.fail(protocol.FewMessages, "too many messages: %d in %v for %d events", s.messagesSent, s.clock, s.eventCount)
	}
}

// mustBeDue fails the run if a message is sent before its configured replication lag has elapsed.
func (s *simulation) mustBeDue(l *leader, m *relay.Message) {
	var at int64
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		due := l.DueTimes(m.Ref, m.To, relay.AckedStatus{})
		at = due.Record
		if len(body.Materials) > 0 {
			at = due.Materials
		}
	case *family.ReceiveStatus:
		at = l.DueTimes(m.Ref, m.To, relay.AckedStatus{}).Status
	}
	if at > s.now {
		s.fail(protocol.NothingEarly,
			"key %s: %s sent to %s %d ms before the replication lag elapsed", m.Ref.KeyID, m.From, m.To, at-s.now)
	}
}

// maybeStripMaterial returns c, or occasionally a copy without key material to simulate a receiver
// that cannot decrypt it.
func (s *simulation) maybeStripMaterial(c *family.ReceiveRecord) *family.ReceiveRecord {
	if len(c.Materials) == 0 || s.stripMaterial == 0 || s.rng.Float64() >= s.stripMaterial {
		return c
	}
	s.count("fault: record without secrets")
	bare := *c
	bare.Materials = nil
	return &bare
}

// logDelay returns a random latency for committing a proposal or for notifying the relay of a
// commit.
func (s *simulation) logDelay() time.Duration {
	return time.Duration(s.rng.Int64N(int64(8 * time.Millisecond)))
}

// propose commits a proposal of leader l's relay, the state machine of cross-Region replication, to
// Region r's log, and schedules the outcome notification. A deposed leader's proposals are never committed.
//
// Region r tracks the highest life seen from each peer, and treats a command from an earlier life as a successful
// no-op.
func (s *simulation) propose(r int, l *leader, p *relay.Proposal) {
	out := relay.Proposed{ID: p.ID, Outcome: relay.Applied}
	region := &s.regions[r]
	sender := p.Sender
	recordLife := func(peer string, life uint64) {
		i := indexOf(peer)
		region.seen[i] = max(region.seen[i], life)
	}
	switch {
	case l != region.leaders[currentLeader]:
		out.Outcome = relay.Unknown
		s.count("proposal of a deposed leader")
	case p.Command == nil: // the proposal only records a peer's life
		recordLife(p.Peer.Region, p.Peer.Life)
	case sender.Region != "" && sender.Life < region.seen[indexOf(sender.Region)]: // it has since lost its log
		s.count("proposal of an earlier life")
	default:
		// Hear applies a peer's response to the query that a recovering Region sends about each key. It
		// also reveals that peer's life.
		if response, ok := p.Command.(family.Hear); ok {
			recordLife(response.From, sender.Life)
		}
		if err := s.apply(r, keyOf(p.Ref), p.Command); err != nil {
			return // the leader failed, so no relay awaits the outcome
		}
	}
	// As an injected fault, sometimes hide the outcome from the relay, except in the run's final
	// convergence phase.
	if s.unknownOutcome > 0 && !s.converging && s.rng.Float64() < s.unknownOutcome {
		out.Outcome = relay.Unknown
	}
	s.post(packet{to: int8(r), localLeader: l, event: out}, s.logDelay())
}

func (s *simulation) traceMessage(m *relay.Message) {
	if s.trace == nil {
		return
	}
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		if m.Announcement {
			s.tracef("%s key %s -> %s: announcement of record %v", m.From, m.Ref.KeyID, m.To, body.Record.Version)
			return
		}
		s.tracef("%s key %s -> %s: record %v, %d materials",
			m.From, m.Ref.KeyID, m.To, body.Record.Version, len(body.Materials))
	case *family.ReceiveStatus:
		s.tracef("%s key %s -> %s: status %s, %d materials",
			m.From, m.Ref.KeyID, m.To, body.Status, len(body.Materials))
	case relay.RecoveryQuery:
		s.tracef("%s key %s -> %s: recovery query, sender at %v", m.From, m.Ref.KeyID, m.To, body.Applied)
	}
}

func (s *simulation) traceLost(p *packet, how string) {
	if m, ok := p.event.(*relay.Message); ok && s.trace != nil && m.Ref.KeyID != "" {
		s.tracef("%s key %s -> %s: a message %s", m.From, m.Ref.KeyID, m.To, how)
	}
}

func (s *simulation) traceResponse(r *relay.Response) {
	if s.trace == nil || (r.Version.IsZero() && r.Code == relay.OK) {
		return
	}
	s.tracef("%s -> %s: response code %d, version %v, includes record: %v",
		r.From, r.To, r.Code, r.Version, r.Record != nil)
}
