package console

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
)

// Steps of a handoff, in order. Each is a message that the other Region awaits.
const (
	handoffProposal   = "proposal"
	handoffConsent    = "consent"
	handoffOffer      = "offer"
	handoffCompletion = "completion"
)

// markHandoff labels the message of e that advances a handoff, if it has sent one. before is the key record that
// the Region had before e.
func (ei *eventIndex) markHandoff(e *indexedEvent, data *logevent.Data, before knownRecord) {
	mark := func(step, to string) {
		for _, m := range e.Sends {
			if m.To == to {
				m.Handoff = step
			}
		}
	}
	member := regionKey{e.Region, e.Key}
	switch data.Type {
	case logevent.HandoffBegun:
		mark(handoffProposal, data.HandoffTarget())
	case logevent.Frozen:
		ei.frozenAt[member] = e.Seq
	case logevent.StatusAdvanced:
		if ei.frozenAt[member] == e.Seq {
			mark(handoffConsent, before.primary)
		}
	case logevent.PrimaryRelinquished:
		mark(handoffOffer, ei.records[member].primary)
	case logevent.PrimaryTaken:
		if before.from != nil { // the sender of the offer
			mark(handoffCompletion, before.from.Region)
		}
	case logevent.HandoffAborted, logevent.PrimaryForced:
		ei.unmarkHandoff(e, data.Record)
	}
}

// unmarkHandoff removes the labels of a handoff that e has cut short, although its messages may still be pending.
func (ei *eventIndex) unmarkHandoff(e *indexedEvent, record *logevent.Record) {
	if record == nil {
		return
	}
	for _, peer := range record.Members {
		for _, kind := range []string{"record", "status"} {
			sent := ei.streams[messageStream{e.Region, peer.Region, e.Key, kind}]
			received := ei.streams[messageStream{peer.Region, e.Region, e.Key, kind}]
			for _, m := range slices.Concat(sent, received) {
				m.Handoff = ""
			}
		}
	}
}
