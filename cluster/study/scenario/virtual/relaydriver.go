package virtual

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/replication/relay"
)

// relayDriver runs the replication state machine (relay.Relay) for a Region's leader. It executes
// the relay's output and feeds the results back as events.
type relayDriver struct {
	relay           *relay.Relay // nil until driveRelay first runs for the current leader
	wake            time.Duration
	changed         relay.Changed
	settingsChanged bool
	inbound         map[uint64]inboundMessage // messages awaiting the relay's response, by local ID
	lastID          uint64                    // most recently assigned local message ID
}

// inboundMessage records the sender and original ID of a message, to route its response.
type inboundMessage struct {
	from *simRegion
	id   uint64
}

// keyMaterials holds unwrapped key material in transit between simulated Regions.
type keyMaterials map[family.MaterialID]primitive.Material

// driveRelay feeds events to the leader's relay, the state machine of cross-Region replication, and
// performs the I/O that it requests: messages, responses and log proposals. It repeats until no event,
// changed key or timer is pending. It does nothing if the Region has no running leader.
func (s *simRegion) driveRelay(ctx context.Context, events ...relay.Event) {
	leader := s.leader()
	if leader == nil || leader.inactive() {
		return
	}
	if s.relay == nil { // a new leader starts with a new relay
		fresh := relay.New(s.name, s.backend.Regions(), relayState{s, leader}, s.backend.random.Uint64())
		s.relayDriver = relayDriver{relay: fresh, inbound: map[uint64]inboundMessage{}}
		// Report the replicas whose creation the previous leader left unfinished as changed, to resume that.
		leader.repl.View(func(v *keyengine.View) { s.changed = relay.Unfinished(v.Families()) })
	}
	current := s.relay
	for {
		events = s.drainChanges(events)
		timerDue := s.wake <= s.backend.time() // s.wake is when the relay asked to run again
		if len(events) == 0 && !timerDue {
			return
		}
		work := current.Step(s.backend.time(), events...)
		s.wake = work.Wake
		events = nil
		for _, m := range work.Messages {
			s.send(leader, m)
		}
		for _, a := range work.Responses {
			s.respond(leader, a)
		}
		// If a peer has seen this Region in a later recovery epoch than its own, the Region has lost part of
		// its log and must start recovery.
		if laterEpoch := work.LaterLife; laterEpoch > 0 {
			_ = leader.repl.StartRecovery(ctx, laterEpoch) // the relay retries after an error
		}
		for _, p := range work.Proposals { // updates from other Regions, to be written to this Region's log
			materials, wrapped := s.wrap(leader, p) // encrypt received key material for storage here
			err := leader.repl.Propose(ctx, p.Engine(materials), wrapped)
			if err == nil {
				s.backend.received++
			}
			if s.relay != current {
				return // the leader changed during the proposal
			}
			events = append(events, p.Outcome(err)) // the next step gets the result
		}
	}
}

// drainChanges appends the events that tell the relay which keys and settings have changed since the last call.
func (d *relayDriver) drainChanges(events []relay.Event) []relay.Event {
	if len(d.changed) > 0 {
		events = append(events, d.changed)
	}
	if d.settingsChanged {
		events = append(events, relay.SettingsChanged{})
	}
	d.changed, d.settingsChanged = nil, false
	return events
}

// send attaches key material or anti-entropy entries to a relay message and puts it on the
// simulated network.
func (s *simRegion) send(n *node, m *relay.Message) {
	p := packet{src: s, dst: s.backend.region(m.To)}
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		s.noteUse(p.dst)
		m.Body, m.Rewrapped = s.attachMaterial(n, body)
	case *family.ReceiveStatus:
		status := *body
		status.Materials, m.Rewrapped = s.unwrap(n, m.Ref, body.Materials)
		m.Body = &status
	case relay.Compare:
		p.entries = s.entries(n, m.To)
	}
	p.event = m
	s.backend.enqueue(p)
}

// respond sends the relay's response to the requesting Region under the original message ID.
func (s *simRegion) respond(n *node, r *relay.Response) {
	q := s.inbound[r.ID]
	delete(s.inbound, r.ID)
	r.ID = q.id
	if r.Record != nil {
		r.Record, r.Rewrapped = s.attachMaterial(n, r.Record)
	}
	s.backend.enqueue(packet{src: s, dst: q.from, event: r})
}

// attachMaterial returns a copy of a replicated key record together with its unwrapped key
// material. Materials that are no longer stored are omitted from both.
func (s *simRegion) attachMaterial(n *node, r *family.ReceiveRecord) (*family.ReceiveRecord, keyMaterials) {
	record := *r
	var unwrapped keyMaterials
	ref := keyengine.Ref{Account: r.Record.Account, KeyID: r.Record.KeyID}
	record.Materials, unwrapped = s.unwrap(n, ref, r.Materials)
	return &record, unwrapped
}

// receive passes a packet from another Region to the leader's relay, the state machine of cross-Region
// replication. A packet is a request (relay.Message) or the response to one (relay.Response).
//
// For anti-entropy, a Compare request and its response carry summaries (p.entries) of the keys that the two
// Regions share. receive compares those itself and gives the relay only the keys that differ.
func (s *simRegion) receive(ctx context.Context, p packet) {
	mismatch := relay.Mismatch{From: p.src.name} // lists no keys unless p carries summaries
	if p.entries != nil {
		mismatch.Families = s.compareEntries(p.src.name, p.entries)
	}
	switch e := p.event.(type) {
	case *relay.Response:
		s.driveRelay(ctx, mismatch, e)
	case *relay.Message:
		if _, ok := e.Body.(relay.Compare); ok {
			s.sendSummaries(p.src, e.ID)
			// The relay never sees this request, so report its sender and the sender's life.
			s.driveRelay(ctx, relay.PeerSeen{From: e.From, Life: e.Life}, mismatch)
			return
		}
		s.driveRelay(ctx) // creates the relay, and s.inbound, if the leader is new
		// Different senders may use the same message ID, so assign a local one. s.inbound keeps the original
		// for the response.
		s.lastID++
		s.inbound[s.lastID] = inboundMessage{from: p.src, id: e.ID}
		m := *e
		m.ID = s.lastID
		s.driveRelay(ctx, &m)
	}
}

// sendSummaries responds to peer's anti-entropy request with this Region's summaries of their shared keys.
func (s *simRegion) sendSummaries(peer *simRegion, requestID uint64) {
	leader := s.leader()
	s.backend.enqueue(packet{
		src: s, dst: peer, entries: s.entries(leader, peer.name),
		event: &relay.Response{From: s.name, To: peer.name, Life: leader.repl.Life(), ID: requestID},
	})
}

// entries returns anti-entropy summaries of the keys shared with Region to. The result is never
// nil, because nil marks a packet that is not a comparison.
func (s *simRegion) entries(n *node, to string) (entries []relay.Entry) {
	n.repl.View(func(v *keyengine.View) { entries = relay.DescribeAll(s.name, to, v.Families()) })
	return entries
}

func (s *simRegion) compareEntries(peer string, theirs []relay.Entry) (repairs []relay.Repair) {
	s.leader().repl.View(func(v *keyengine.View) {
		repairs = relay.Compared(s.name, peer, v.Families(), theirs, func(keyengine.Ref) bool { return true })
	})
	return repairs
}

// unwrap decrypts the listed key materials. It skips any that are missing or cannot be decrypted,
// and returns the IDs of the rest.
func (s *simRegion) unwrap(
	n *node, ref keyengine.Ref, ids []family.MaterialID,
) (found []family.MaterialID, unwrapped keyMaterials) {
	spec := n.family(ref).Record.Spec
	for _, id := range ids {
		var leaf uint64
		var wrapped []byte
		var ok bool
		n.repl.View(func(v *keyengine.View) { leaf, wrapped, ok = v.Secret(id) })
		if !ok {
			continue
		}
		if m, err := s.ring.Unwrap(leaf, s.binding(ref, id, spec), wrapped); err == nil {
			if unwrapped == nil {
				unwrapped = keyMaterials{}
			}
			unwrapped[id] = m
			found = append(found, id)
		}
	}
	return found, unwrapped
}

// wrap encrypts the key material received with a proposal under this Region's key ring, skipping
// materials that the Region already has.
func (s *simRegion) wrap(n *node, p *relay.Proposal) (materials []keyengine.NewMaterial, wrapped []eventlog.Secret) {
	local := n.family(p.Ref)
	spec := local.Record.Spec
	if r, ok := p.Command.(family.ReceiveRecord); ok {
		spec = r.Record.Spec
	}
	received, _ := p.Rewrapped.(keyMaterials)
	for _, id := range p.MaterialIDs() {
		m, ok := received[id]
		if !ok || slices.Contains(local.Held, id) {
			continue
		}
		b, err := s.ring.Wrap(rand.Reader, keyring.Transit, s.binding(p.Ref, id, spec), m)
		if err != nil {
			continue // the peer will resend the material
		}
		materials = append(materials, keyengine.NewMaterial{ID: id})
		wrapped = append(wrapped, eventlog.Secret{ID: id, Leaf: keyring.Transit, Wrapped: b})
	}
	return materials, wrapped
}

func (s *simRegion) binding(ref keyengine.Ref, id family.MaterialID, spec string) keyring.Binding {
	return keyring.Binding{Partition: s.place.Partition, Account: ref.Account, KeyID: ref.KeyID, ID: id, Spec: spec}
}
