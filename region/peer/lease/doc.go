// Package lease implements read leases, which let any node of a Region serve linearizable reads
// from its local state without contacting the Raft leader.
//
// Before the leader appends a log record, it announces the record and waits until every lease
// holder has acknowledged it or its lease has expired. The announcement lists the stripes (hash
// buckets of keys and aliases) that the record changes. A holder delays reads of those stripes
// until it has applied the record. DESIGN.md gives the rules, the safety argument and the costs.
//
// The package reads no clock and does no I/O; package region transports the messages. On a node:
//
//	h := lessee.Open(term)
//	if h.Receive(msg, now) { send(h.Message(false, now)) }
//	known, ok := h.Known(clock) // if ok, wait to apply h.RequiredSeq(known, stripes), then read
//
// On the leader:
//
//	l := NewLessor(seq, members, settled)
//	stream, msg := l.Open(node, now)
//	msg, ok := l.Receive(stream, nodeMsg, now)
//	msg = l.Announce(seq, change, now) // append the record once l.AnnounceWait(now) is 0
package lease
