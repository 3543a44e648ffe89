package effects

import (
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region"
)

// This file checks how often a write is in the log.

// retryWindow is how long a Region must recognize the retry of a write; see "Safe retries" in docs/reliability.md.
const retryWindow = 15 * minute

// The reasons for which a write is unjudged.
const (
	lostRecord   = "a recovery of the Region discarded the write's log record"
	lateRetry    = "more than 15 minutes of Region time passed before the write's retry"
	unidentified = "the fault rule lost-response made a node ignore the write's invocation ID"
	otherClient  = "another client sent the write"
)

func (a attempt) succeeded() bool { return a.status == http.StatusOK }

// mayHaveExecuted reports whether the attempt ended in anything but a 4xx response.
func (a attempt) mayHaveExecuted() bool {
	return a.status < http.StatusBadRequest || a.status >= http.StatusInternalServerError
}

// checkCount compares a write's executions with its responses, and counts it as checked or unjudged.
func (r *replay) checkCount(w *trackedWrite) {
	var excuse string
	for i := 1; i < len(w.executions); i++ {
		first, again := w.executions[i-1].record, w.executions[i].record
		if again.at-first.at >= retryWindow {
			excuse = lateRetry
		} else {
			r.report(again.Applied, "%s was applied twice, in log records %d and %d", w, first.Seq, again.Seq)
		}
	}

	rejected := !slices.ContainsFunc(w.attempts, attempt.mayHaveExecuted)
	if rejected && len(w.executions) > 0 {
		// The gateway and the nodes retry too, so even a single attempt can be executed, forgotten and then rejected.
		record, last := w.executions[0].record, w.attempts[len(w.attempts)-1]
		if r.isForgotten(record, last.end) {
			excuse = lateRetry
		} else {
			r.report(last.end, "every attempt of %s was rejected, but it is in log record %d", w, record.Seq)
		}
	}

	for _, a := range w.attempts {
		explains := func(e execution) bool { return sameResult(e.reply, a.response) }
		switch {
		case !a.succeeded() || slices.ContainsFunc(w.executions, explains):
		case r.isLost(a.position):
			excuse = lostRecord
		case len(w.executions) > 0:
			r.report(a.end, "the response to %s differs from that in log record %d", w, w.executions[0].record.Seq)
		case !w.redundant:
			r.report(a.end, "%s was acknowledged as request %s, but is missing from the log", w, a.requestID)
		}
	}

	if excuse != "" {
		r.unjudged[excuse]++
		return
	}
	r.verdict.Checked++
}

// checkUnidentified checks a command that matches no recorded write. If a client sent it, it is stored under the wrong
// idempotency key, so its retry would be applied again.
func (r *replay) checkUnidentified(record *Record, c command) {
	// Unlike record.Applied, a record's date survives a restore. No clock advances before the load.
	precedesLoad := record.at <= date(r.LoadBegan.UnixMilli())
	switch {
	case c.dedupKey == "" || precedesLoad:
	case r.RealProcesses:
		r.unjudged[otherClient]++
	case r.IgnoresInvocations:
		r.unjudged[unidentified]++
	default:
		r.report(record.Applied,
			"log record %d has %s as request %s, whose idempotency key matches no client's request",
			record.Seq, c.operation, c.requestID)
	}
}

// isForgotten reports whether, at the given time, the Region no longer had to remember the writes in a record.
func (r *replay) isForgotten(record *Record, at time.Time) bool {
	return slices.ContainsFunc(r.log, func(later Record) bool {
		return later.at-record.at >= retryWindow && !later.Applied.After(at)
	})
}

// isLost reports whether a later life of the Region has overwritten a position in its log.
func (r *replay) isLost(position region.Session) bool {
	return slices.ContainsFunc(r.lives, func(begin region.Session) bool {
		return begin.Life > position.Life && begin.Seq <= position.Seq
	})
}

// hasNothingToChange reports whether the current state, which is that after record, already is the effect of w.
func (r *replay) hasNothingToChange(w *trackedWrite, record *Record) bool {
	success := w.attempts[slices.IndexFunc(w.attempts, attempt.succeeded)]
	effect, err := r.newEffect(w, record, success.response)
	return err == nil && expectations[w.operation] != nil && effect.check() == nil
}
