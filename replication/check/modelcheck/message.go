package modelcheck

import (
	"fmt"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// message is an interned replication request, or the response to one.
type message struct {
	id, from, to int
	request      relay.Message
	response     *relay.Response // if not nil, the message is this response to request
}

// message interns a request or, if response is not nil, that response to it.
func (m *model) message(request relay.Message, response *relay.Response) *message {
	request.ID, request.Timeout = 0, 0
	body := canonical.Marshal(request.Body)
	id := fmt.Sprintf("%s %s %d %t %T %s",
		request.From, request.To, request.Life, request.Announcement, request.Body, body)
	from, to := m.index(request.From), m.index(request.To)
	if response != nil {
		id += string(canonical.Marshal(response))
		from, to = to, from
	}
	if m.messages[id] == nil {
		m.messages[id] = &message{id: len(m.messages), from: from, to: to, request: request, response: response}
	}
	return m.messages[id]
}

// request interns a message that is not a response.
func (m *model) request(request relay.Message) *message { return m.message(request, nil) }

func (m *message) String() string {
	if m.response != nil {
		return fmt.Sprintf("the response to a query of life %d, reporting key record %v",
			m.request.Life, m.response.Version)
	}
	switch body := m.request.Body.(type) {
	case *family.ReceiveRecord:
		return fmt.Sprintf("key record %v with %d key material(s)", body.Record.Version, len(body.Materials))
	case *family.ReceiveStatus:
		return fmt.Sprintf("status %d (%v)", body.Status.SV, body.Status.State)
	}
	return fmt.Sprintf("a message from life %d", m.request.Life)
}

// relayTime is the time of every step of a relay. It stands still, so none of a relay's timers expires.
const relayTime = 0

// newRelay returns a cross-Region replicator in the state of a newly elected leader, connected only
// to the given peer Region.
func (r *region) newRelay(peer int, state relay.State) *relay.Relay {
	return relay.New(r.name(), r.model.names[peer:peer+1], state, 0)
}

// outboxKey is the cache key for a Region's outgoing messages: the peer, plus the peer's state if
// the messages include anti-entropy repairs.
type outboxKey struct {
	peer     int
	compared *region
}

// outbox returns the messages that a new leader of r sends to a peer. If compared is not nil, it
// includes the repairs that anti-entropy finds for the peer in that state.
func (r *region) outbox(peer int, compared *region) []*message {
	key := outboxKey{peer, compared}
	if cached, ok := r.outboxes[key]; ok {
		return cached
	}
	peerName := r.model.names[peer]
	events := []relay.Event{relay.Changed{keyRef()}}
	if compared != nil {
		theirs := relay.DescribeAll(peerName, r.name(), compared.families)
		repairs := relay.Compared(r.name(), peerName, r.families, theirs, func(keyengine.Ref) bool { return true })
		if len(repairs) == 0 {
			r.outboxes[key] = r.outbox(peer, nil)
			return r.outboxes[key]
		}
		events = append(events, relay.Mismatch{From: peerName, Families: repairs})
	}
	r.outboxes[key] = r.drainRelay(peer, events)
	return r.outboxes[key]
}

// drainRelay gives events to a new relay (cross-Region replicator) of r, and returns every message that it
// then sends to a peer. The relay has one message per key in flight at a time, so drainRelay fakes the
// peer's acknowledgment of each update to obtain the next.
func (r *region) drainRelay(peer int, events []relay.Event) (all []*message) {
	peerName := r.model.names[peer]
	state := relayState{r}
	leader := r.newRelay(peer, state)
	wasRestored := r.life > 1
	for len(events) > 0 {
		work := leader.Step(relayTime, events...)
		events = nil
		for _, m := range work.Messages {
			switch m.Body.(type) {
			case relay.Probe: // a heartbeat, which matters only if it announces a restore
				if wasRestored {
					all = append(all, r.model.request(*m))
				}
				// The response brings the link up, which the announcement of a forced promotion waits for.
				events = append(events, &relay.Response{
					From: peerName, ID: m.ID, Life: state.Life(peerName), Probe: relay.Probe{Level: r.view.Level()},
				})
			case relay.Compare: // outbox models anti-entropy
			case relay.RecoveryQuery: // a recovery query, which needs the real response of the peer
				all = append(all, r.model.request(*m))
			default: // an update
				all = append(all, r.model.updateVariants(*m)...)
				ack := &relay.Response{
					From: peerName, ID: m.ID, Life: state.Life(peerName), Version: r.key.Record.Version,
				}
				events = append(events, ack)
			}
		}
	}
	return all
}

// updateVariants returns the forms in which an update can arrive: as it was sent and, for a key record
// that carries key material, also without the material.
func (m *model) updateVariants(update relay.Message) []*message {
	variants := []*message{m.request(update)}
	if record, ok := update.Body.(*family.ReceiveRecord); ok && len(record.Materials) > 0 {
		bare := *record
		bare.Materials = nil
		update.Body = &bare
		variants = append(variants, m.request(update))
	}
	return variants
}

func (r *region) families(yield func(keyengine.Ref, *family.MemberState) bool) {
	yield(keyRef(), r.key)
}

// deliver returns the transition that m causes in r. It stops at the first proposal that changes
// the state. The message stays in the network, so a later delivery performs its remaining stages.
func (r *region) deliver(m *message) *transition {
	if r.deliveries[m] == nil {
		r.deliveries[m] = r.receive(m, relayState{r})
	}
	return r.deliveries[m]
}

// deny is like deliver, but r denies the new replica or the promotion that m asks of it. It returns
// nil if m asks for neither.
func (r *region) deny(m *message) *transition {
	record, ok := m.request.Body.(*family.ReceiveRecord)
	if !ok || m.response != nil {
		return nil
	}
	if _, needed := replication.PrecheckNeeded(r.name(), r.key, &record.Record); !needed {
		return nil
	}
	if r.denials[m] == nil {
		r.denials[m] = r.receive(m, denyingState{relayState{r}})
	}
	return r.denials[m]
}

// receive models the arrival of message m in Region r, which its relay (the cross-Region replicator) sees
// through state. It returns the first transition that changes r (t.to != nil). If nothing changes, the
// transition holds the messages that r sends in reply.
func (r *region) receive(m *message, state relay.State) *transition {
	viaRelay := r.passToRelay(m, state)
	if viaRelay.to != nil {
		return viaRelay
	}
	// The relay drops a key record (the key's replicated state) that it finds useless. In production it may
	// judge by an older state than the engine has when the record commits, so the engine must be safe without
	// that filter. Check that by also proposing the record directly.
	if record, ok := m.request.Body.(*family.ReceiveRecord); ok && m.response == nil {
		sender := keyengine.Sender{Region: m.request.From, Life: m.request.Life}
		if t := r.propose(&relay.Proposal{Command: *record, Sender: sender}); t.to != nil {
			return t
		}
	}
	return viaRelay
}

// passToRelay gives m, a peer's request or response, to a new relay (cross-Region replicator) of r, and runs
// the commands that the relay proposes. It returns the first transition that changes r. m stays in the
// network, so a later delivery does the rest. If nothing changes, the transition holds r's replies.
func (r *region) passToRelay(m *message, state relay.State) *transition {
	isResponse := m.response != nil
	leader := r.newRelay(m.from, state)
	events := []relay.Event{new(m.request)}
	if isResponse {
		leader.Track(m.request) // the new relay must believe that it sent the request
		events = []relay.Event{m.response}
	}
	var replies []*message
	for len(events) > 0 {
		work := leader.Step(relayTime, events...)
		events = nil
		for _, p := range work.Proposals {
			if t := r.propose(p); t.to != nil {
				return t
			}
			events = append(events, p.Outcome(nil)) // tells the relay that p ran without an error
		}
		for _, a := range work.Responses {
			replies = append(replies, r.responses(m, a)...)
		}
		// A response may show that the peer lacks the key's latest state, which the relay then sends. The
		// search gets all other requests from r.outbox.
		for _, next := range work.Messages {
			if _, isRecord := next.Body.(*family.ReceiveRecord); isRecord && isResponse {
				replies = append(replies, r.model.request(*next))
			}
		}
	}
	return &transition{sends: replies}
}

func (r *region) propose(p *relay.Proposal) *transition {
	var materials []keyengine.NewMaterial
	for _, id := range p.MaterialIDs() {
		materials = append(materials, keyengine.NewMaterial{ID: id})
	}
	return r.decide(p.Engine(materials), 0)
}

// responses converts the relay's response to m into messages. A key record that is piggybacked on
// an acknowledgment becomes a message of its own.
func (r *region) responses(m *message, resp *relay.Response) (all []*message) {
	if _, isProbe := m.request.Body.(relay.Probe); isProbe || resp.Code != relay.OK {
		return nil
	}
	if !m.isQuery() && resp.Record != nil {
		record := relay.Message{From: resp.From, To: resp.To, Life: resp.Life, Ref: keyRef(), Body: resp.Record}
		all = append(all, r.model.request(record))
		resp.Record = nil
	}
	// These affect only time limits, and would multiply messages.
	resp.Incarnation, resp.StatusVersion = family.Version{}, 0
	return append(all, r.model.message(m.request, resp))
}

// isQuery reports whether m is a restored Region's query for a peer's key state, or the response to
// one.
func (m *message) isQuery() bool {
	_, ok := m.request.Body.(relay.RecoveryQuery)
	return ok
}

// isAck reports whether m is a response that never changes its receiver's state.
func (m *message) isAck() bool { return m.response != nil && !m.isQuery() }
