package relay

// Track makes r wait for the response to m as if it had sent m itself. It lets a model checker
// deliver a response without keeping the Relay that sent the message. m must concern one key and be
// addressed to a peer, and Step must not have been called on r yet.
func (r *Relay) Track(m Message) {
	l := r.linkTo(m.To)
	it := l.queue.add(m.Ref, r.now)
	l.queue.markInflight(it)
	l.inflight = append(l.inflight, inflightMessage{
		Message:     m,
		sentAt:      r.now,
		baseTimeout: messageTimeout,
		item:        it,
	})
}
