package effects

import (
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// This file checks that a Region accepts no replica and no primary role that the key's policy there denies.
//
// The Region decides once, either in the precheck or when the key record arrives, and the logs do not show when. So a
// consent is wrong only if the policy denied the request for all the time from its beginning to the consent. In any
// doubt, the consent passes.

// checkLockout requires that a Region could accept a replica with the requested policy. request is nil if unknown.
func checkLockout(request *family.Init, key memberID) error {
	if request == nil || request.BypassSafety || request.By != key.owner() {
		return nil
	}
	locksOut := mustDeny(request.Policy, "PutKeyPolicy", key)
	return require(!locksOut, "its policy denies PutKeyPolicy to the caller, which the lockout safety check forbids")
}

// notePolicy notes that record gives a key a policy.
func (r *replay) notePolicy(record *Record, ref keyengine.Ref, policy string) {
	id := memberID{ref, r.place.Region}
	denies := arn.IsMultiRegion(ref.KeyID) && mustDeny(policy, "UpdatePrimaryRegion", id)
	_, denied := r.deniedSince[id]
	switch {
	case !denies:
		delete(r.deniedSince, id)
	case !denied:
		r.deniedSince[id] = record.Seq
	}
}

// noteRequestedMove notes when w began, if its command c proposes a move.
func (r *replay) noteRequestedMove(w *trackedWrite, c command) {
	for _, event := range c.events {
		e, _ := event.(keyengine.FamilyEvent)
		if begun, ok := e.Event.(family.HandoffBegun); ok && begun.Record.Handoff != nil {
			h := begun.Record.Handoff
			r.requested[handoffID{memberID{e.Ref, h.To}, h.Attempt}] = w.began
		}
	}
}

// noteConsent notes that the Region agrees to become the primary, in transition t.
func (r *replay) noteConsent(record *Record, t transition, id handoffID) {
	since, denied := r.deniedSince[id.target]
	h := t.after.Record.Handoff
	if !denied || h == nil || h.By != id.target.owner() {
		return
	}
	check := func() error {
		inDoubt := r.mayHaveLostHistory(id.target.Ref) || !r.committedBefore(since, r.requested[id])
		return require(inDoubt, "its policy has denied that since log record %d, from before the request", since)
	}
	what := "consents to become the primary of key " + id.target.KeyID
	r.outcomes = append(r.outcomes, outcome{r, record, what, check})
}

// committedBefore reports whether some client had learned before the given time that record seq was committed. That
// needs only the clients' clock, whereas a record's date comes from its Region's.
func (r *replay) committedBefore(seq uint64, limit time.Time) bool {
	for _, w := range r.writes {
		for _, a := range w.attempts {
			if a.status == http.StatusOK && a.position.Seq >= seq && a.end.Before(limit) {
				return true
			}
		}
	}
	return false
}
