package effects

import (
	"net/http"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
)

// This file matches the log with what the clients have sent and received.

// The reasons for which a write is unjudged.
const (
	lostRecord   = "a recovery of the Region discarded the write's log record"
	unidentified = "the fault rule lost-response made a node ignore the write's invocation ID"
	otherClient  = "another client sent the write"
)

// checkResponses checks that each success of a logged write is the response that the log has for it.
func (r *replay) checkResponses(w *trackedWrite) {
	if len(w.executions) == 0 { // whether that is right is a question for the checker "logged"
		return
	}
	r.checkToken(w)
	for _, a := range w.attempts {
		explains := func(e execution) bool { return sameResult(e.reply, a.response) }
		if a.status != http.StatusOK || slices.ContainsFunc(w.executions, explains) {
			continue
		}
		if r.isLost(a.position) {
			r.skipped[lostRecord]++
			return
		}
		seq := w.executions[0].seq
		r.report(w.operation, a.end, "the response to %s differs from that in log record %d",
			w.named(a.response), seq)
	}
	r.verdict.Checked++
}

// checkToken checks that the session token of a success covers the write's log record. Otherwise a node that lags
// would accept the token, and the client would not read its own write.
//
// If a recovery or a reset discards the record, another attempt can write it again at a later position. So this checks
// only the last attempt, whose token the client keeps, and no token of an earlier life.
func (r *replay) checkToken(w *trackedWrite) {
	a, first := w.attempts[len(w.attempts)-1], w.executions[0]
	sameLog := a.position.Life >= first.life
	if a.status == http.StatusOK && sameLog && a.position.Seq < first.seq {
		r.report(w.operation, a.end, "the response to %s has the session token %s, which precedes its log record %d",
			w.named(a.response), a.position, first.seq)
	}
}

// checkUnidentified checks a command that matches no recorded write. If a client of the run sent it, it is stored
// under the wrong idempotency key, so its retry would be applied again.
func (r *replay) checkUnidentified(record *Record, c command) {
	// Unlike record.Applied, a record's date survives a restore. No clock advances before the load.
	precedesLoad := record.at <= date(r.LoadBegan.UnixMilli())
	isUnrecorded := slices.ContainsFunc(c.events, func(event keyengine.Event) bool {
		e, ok := event.(keyengine.FamilyEvent)
		return ok && e.Ref.Account == r.Unrecorded
	})
	switch {
	case c.dedupKey == "" || precedesLoad || isUnrecorded:
	case r.IgnoresInvocations:
		r.skipped[unidentified]++
	case r.RealProcesses:
		r.skipped[otherClient]++
	default:
		r.report(c.operation, record.Applied,
			"log record %d has %s as request %s, whose idempotency key matches no client's request",
			record.Seq, c.operation, c.requestID)
	}
}

// isLost reports whether a later life of the Region has overwritten a position in its log.
func (r *replay) isLost(position region.Session) bool {
	return slices.ContainsFunc(r.lives, func(begin region.Session) bool {
		return begin.Life > position.Life && begin.Seq <= position.Seq
	})
}
