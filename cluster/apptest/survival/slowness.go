package survival

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	// minStall is the shortest delay that counts as Meridian's own slowness.
	minStall = 400 * time.Millisecond
	// electionTime is how long a Region on an idle machine may need to elect a leader.
	electionTime = 1500 * time.Millisecond
)

// stall returns the part of a request's latency that no injected fault accounts for. On a busy machine, that can be
// long enough to fail a correct program. ok is false if it is shorter than minStall.
func (r *Report) stall(req *request) (s span, ok bool) {
	whole := span{req.start, req.end}
	s = whole
	for n := 0; n < len(r.Faults) && s.length() >= minStall; n++ {
		f := r.Faults[n].fault
		keepsQuorum := r.shape.Nodes >= 3 && !isOutage(f.Fault) && slices.Contains(survivableKinds, f.Kind)
		switch {
		case f.span().overlap(whole) < 0 || impaired(f.Fault) != req.region || isTransient(f.Fault):
		case f.Kind == chaos.Latency:
			distribution, _ := lagprofile.ParseDist(f.Flags["latency"]) // set if By is not
			s.from += cmp.Or(f.By, distribution.Longest())
		case keepsQuorum && strings.Contains(f.Places[0], "/"):
			s.from = max(s.from, f.begin+electionTime)
		default:
			s.from = max(s.from, f.undoing+restartTime+electionTime)
		}
	}
	return s, s.length() >= minStall && r.InPlace == "" // the user's own faults can cause any delay
}

// stallInGap returns a stalled request if the fault's longest gap exceeds limit only through stalls, or else nil.
func (r *Report) stallInGap(i *Impact, limit time.Duration) *request {
	gap := i.gap
	excess := gap.length() - limit
	for _, q := range r.trace.during(gap) {
		s, stalled := r.stall(q)
		if !stalled || q.operation != i.Operation || s.overlap(gap) <= 0 {
			continue
		}
		excess -= s.overlap(gap)
		gap.from = s.to // concurrent stalls count once
		if excess <= 0 {
			return q
		}
	}
	return nil
}

// stallBeforeExit returns a stalled request that explains a bad exit code, or nil if there is none or the suspected
// fault explains it too. suspect may be nil.
func (r *Report) stallBeforeExit(suspect *Impact) *request {
	var blamed *request // the failure to which the program has reacted wrongly
	if suspect != nil && (suspect.Failover == nil || suspect.GivenUp > 0) {
		blamed = cmp.Or(suspect.lastGivenUp, suspect.lastFailure)
	}
	for n := range slices.Backward(r.trace.requests) {
		q := &r.trace.requests[n]
		_, stalled := r.stall(q)
		switch {
		case !stalled || q.evidence == hitByRule:
		case q == blamed, blamed == nil && (q.failed || r.precedesExit(q)):
			return q
		case q.failed && r.precedesExit(q) && !r.precedesExit(blamed):
			return q
		}
	}
	return nil
}
