package clients

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A request is an entry of the history with what the checkers have derived from it.
type request struct {
	*history.Entry
	// Code hides that of the entry, and is empty unless the request was certainly rejected. An entry with an unknown
	// outcome can have a code too, but an earlier attempt of it may still take effect.
	Code string

	op       *operation
	mutating bool
	level    string // the consistency level in force
	// freshFrom is the earliest time whose state the response may show. It is Start for a linearizable
	// request.
	freshFrom int64

	laterPage bool // the request continues a list whose first items an earlier page may have had

	key *member // the key that the request is about, if that is known

	// Each checker that uses the response sets judged. Otherwise reason says why none could. excused is the
	// exception that let the response pass, if it needed one. It then counts as unjudged.
	checked  bool
	reason   string
	excused  string
	violates bool   // it is part of a counterexample, and so judged in any case
	counted  uint16 // a bit for each checker that has counted the request
	tallied  uint16 // a bit for each checker that has counted its violation

	stored *history.Entry // the stored state that the request stands for, if no client sent it

	synthetic bool     // a copy that is not in the history
	expires   int64    // if it is not 0, the copy cannot take effect later
	retryOf   *request // the attempt into which this one was merged
}

func (r *request) interval() interval { return interval{r.Start, r.End} }
func (r *request) strong() bool       { return r.freshFrom == r.Start }
func (r *request) ok() bool           { return r.Outcome == history.OK }
func (r *request) account() string    { return cmp.Or(r.Account, history.DefaultAccount) }

// keyName returns the key ID as r named it, or "".
func (r *request) keyName() string { return cmp.Or(r.Request.Key, r.Request.Target) }

// showsKey reports whether the response has the ID of the key that r is about.
func (r *request) showsKey() bool {
	return r.ok() && r.Response.Key != "" && r.Operation != "ReplicateKey"
}

// mayWrite reports whether r is a write that may have taken effect.
func (r *request) mayWrite() bool {
	return r.mutating && r.Outcome != history.Rejected && !r.Request.DryRun
}

// skip notes why the response tells the checkers nothing. The first reason counts.
func (r *request) skip(reason string) { r.reason = cmp.Or(r.reason, reason) }

// excuse notes that the response passes only because of an exception. The first reason counts.
func (r *request) excuse(reason string) { r.excused = cmp.Or(r.excused, reason) }

// lastEffect returns the last time at which write r may take effect.
func (r *request) lastEffect() int64 {
	if r.ok() {
		return r.End
	}
	return cmp.Or(r.expires, never)
}

// uncertain returns a copy of write r that may take effect at any time after its start, or never.
func (r *request) uncertain() *request {
	e := *r.Entry
	e.Outcome = history.Unknown
	e.Code = ""
	e.Response = history.Response{}
	return &request{Entry: &e, op: r.op, mutating: true, level: r.level, freshFrom: r.freshFrom, synthetic: true}
}

// requestsOf returns the history's requests in order of completion, including injected stale reads.
func requestsOf(h *history.History, c *conditions) []*request {
	assumed := ""
	if c.unmarked && showsLaggingNode(h.Entries) {
		assumed = "eventual"
	}
	leadsToStart := map[string]bool{} // the pagination markers of injected empty pages
	for i := range h.Injected {
		if e := &h.Injected[i]; e.Injected == "short-page" && e.Response.Next != "" {
			leadsToStart[e.Response.Next] = true
		}
	}
	requests := make([]*request, 0, len(h.Entries))
	for i := range h.Entries {
		r := newRequest(&h.Entries[i], assumed)
		r.laterPage = r.laterPage && !leadsToStart[r.Request.Marker]
		requests = append(requests, r)
	}
	for i := range h.Injected {
		if e := &h.Injected[i]; e.Injected == history.StaleRead {
			requests = append(requests, newRequest(e, assumed))
		}
	}
	slices.SortStableFunc(requests, func(a, b *request) int { return cmp.Compare(a.End, b.End) })
	return requests
}

func newRequest(e *history.Entry, assumedLevel string) *request {
	r := &request{Entry: e, level: cmp.Or(e.Level, e.DefaultLevel, assumedLevel, "default"), freshFrom: e.Start}
	if e.Outcome == history.Rejected {
		r.Code = e.Code
	}
	r.op = operationNamed(e.Operation)
	op, known := kmsapi.Lookup(e.Operation)
	r.mutating = known && op.Mutating()
	r.laterPage = e.Request.Page
	name, parameter, _ := strings.Cut(r.level, "=")
	switch {
	case e.Injected == history.StaleRead:
		r.level = history.StaleRead
		r.freshFrom = always
	case r.mutating, name == "default", name == "strong":
	case name == "flapping" && known && op.Kind == kmsapi.DataPlane:
	case name == "bounded":
		r.freshFrom = always
		if ms, err := strconv.ParseUint(parameter, 10, 31); err == nil {
			r.freshFrom = e.Start - max(1, int64(ms)*int64(time.Millisecond))
		}
	default:
		r.freshFrom = always
	}
	return r
}

// showsLaggingNode reports whether a request that named no level was served from an older state than
// another node had already shown. In a recording that does not state the cluster's level, that level
// may then be eventual.
func showsLaggingNode(entries []history.Entry) bool {
	several := withSeveralNodes(entries)
	newest := map[string][]position{} // by log, with increasing end and seq
	for i := range entries {
		e := &entries[i]
		log, seq, ok := history.ParseSessionToken(e.Session)
		if !ok {
			continue
		}
		seen := newest[log]
		n := countWhile(seen, func(p position) bool { return p.end < e.Start })
		if n > 0 && e.Level == "" && seq < seen[n-1].seq && several[e.Region] {
			return true
		}
		if len(seen) == 0 || seq > seen[len(seen)-1].seq {
			newest[log] = append(seen, position{e.End, seq})
		}
	}
	return false
}

// withSeveralNodes returns the Regions in which more than one node has responded.
func withSeveralNodes(entries []history.Entry) map[string]bool {
	first := map[string]string{}
	several := map[string]bool{}
	for i := range entries {
		if e := &entries[i]; e.Node != "" {
			first[e.Region] = cmp.Or(first[e.Region], e.Node)
			several[e.Region] = several[e.Region] || first[e.Region] != e.Node
		}
	}
	return several
}

// splitAtResets returns the requests between one reset and the next. No state survives a reset, so
// each part is a history of its own. A write that overlaps a reset may belong to either part.
func splitAtResets(requests []*request, resets []interval) [][]*request {
	parts := make([][]*request, len(resets)+1)
	for _, r := range requests {
		first := countWhile(resets, func(iv interval) bool { return iv.end < r.Start })
		last := countWhile(resets, func(iv interval) bool { return iv.start <= r.End })
		if first == last {
			parts[first] = append(parts[first], r)
			continue
		}
		r.skip("the request overlaps a reset")
		for i := first; i <= last && r.mayWrite(); i++ {
			possible := r.uncertain()
			possible.Session = "" // the log starts again at a reset, so the position may be in another part's
			parts[i] = append(parts[i], possible)
		}
	}
	return parts
}

// withoutResent replaces each successful write whose first attempt may precede its part of the recording with an
// uncertain copy. The response may be that attempt's, and invocations cannot be compared across parts.
func withoutResent(requests []*request) []*request {
	all := slices.Clone(requests)
	for i, r := range all {
		if r.Resent && r.ok() {
			r.skip("the write may be a retry of one from before the gateway restarted")
			all[i] = r.uncertain()
		}
	}
	return all
}

// retryWindow is how long a Region remembers the response to a write, in Region time.
const retryWindow = 15 * time.Minute

// mergeRetries returns requests with the attempts of each retried write, which share an SDK invocation ID,
// merged into one, because a Region deduplicates them. Where the Region may have forgotten the write and
// applied it again, the result also has an uncertain copy: one that may or may not take effect.
func (a *analysis) mergeRetries(requests []*request) []*request {
	attempts := map[string][]*request{}
	for _, r := range requests {
		// The fault rule lost-response makes the attempt that it hits a write of its own.
		if r.Invocation != "" && r.Injected != "lost-response" {
			attempts[r.Invocation] = append(attempts[r.Invocation], r)
		}
	}
	replaced := map[*request]*request{} // a nil value drops the attempt
	for _, r := range requests {
		if group := attempts[r.Invocation]; len(group) > 1 && group[0] == r { // once per group
			a.mergeAttempts(group, replaced)
		}
	}
	var result []*request
	for _, r := range requests {
		if substitute, ok := replaced[r]; ok {
			r = substitute
		}
		if r == nil {
			continue
		}
		result = append(result, r)
		if r.mutating && r.Outcome != history.Unknown && a.mayRepeat(r) {
			result = append(result, a.repetition(r))
		}
	}
	return result
}

// mayRepeat reports whether an advance of the clock may have made the Region forget write r between
// two attempts that the history does not show, such as those of the gateway.
func (a *analysis) mayRepeat(r *request) bool {
	attempts := r.interval()
	if a.mayLeaveAttempt(r) {
		attempts.end = max(r.End, r.End+int64(time.Minute))
	}
	return anyOverlaps(a.advances, attempts)
}

// mayLeaveAttempt reports whether an attempt of write r may still be in flight after the response, for example in a
// paused node. An attempt is only given up after a timeout, so r must be slow, and not because a fault rule delayed it.
func (a *analysis) mayLeaveAttempt(r *request) bool {
	delayedByRule := r.Injected == "latency" && !anyOverlaps(a.disruptions, r.interval())
	return r.Outcome == history.Unknown || (time.Duration(r.End-r.Start) > time.Second && !delayedByRule)
}

// repetition returns the copy of write r that stands for a second execution.
func (a *analysis) repetition(r *request) *request {
	again := r.uncertain()
	continuesLater := r.op.changes(regions)
	if !a.mayLeaveAttempt(r) && !continuesLater && !anyOverlaps(a.disruptions, r.interval()) {
		again.expires = r.End
	}
	return again
}

// mergeAttempts merges the attempts of one write into the first successful one. It backdates that one's
// start, because the response may be the cached result of an earlier attempt.
//
// Nothing is merged if no attempt succeeded. Otherwise, rejected attempts stay as they are, and each other one
// gets an entry in replaced: nil if the Region must have deduplicated it, or else a copy with an unknown outcome.
// A deduplicated attempt that returned a different result is reported as a violation.
func (a *analysis) mergeAttempts(group []*request, replaced map[*request]*request) {
	firstOK := slices.IndexFunc(group, (*request).ok)
	if firstOK < 0 {
		return
	}
	applied := group[firstOK]
	backdated := *applied.Entry
	for _, r := range group {
		if r.Outcome != history.Rejected { // a rejected attempt had no effect
			backdated.Start = min(backdated.Start, r.Start)
		}
	}
	applied.Entry = &backdated
	applied.freshFrom = backdated.Start
	for _, r := range group {
		if r == applied || r.Outcome == history.Rejected {
			continue
		}
		span := interval{backdated.Start, r.End}
		if !r.ok() { // without a response, it may reach the Region at any later time
			span.end = never
		}
		// A Region forgets a write after retryWindow, which a clock jump shortens, and may lose it in a
		// restore.
		late := time.Duration(r.End-backdated.Start) >= retryWindow
		if late || a.mayJump(span) || len(a.restores) > 0 {
			r.skip("the Region may have forgotten the write before its retry")
			replaced[r] = a.repetition(r)
			continue
		}
		replaced[r] = nil
		r.retryOf = applied
		a.retries = append(a.retries, r)
		r.checked = true
		sameResult := r.Response.Key == applied.Response.Key && r.Response.Grant == applied.Response.Grant
		if r.ok() && !sameResult {
			a.report(linearizable, "a retried write must be applied once, but two attempts of one "+
				r.Operation+" returned different results", applied, r)
		}
	}
}

// scope returns the account in which the request's identifier is looked up. ok is false if no key or
// alias of the request's Region can have that identifier.
func (r *request) scope() (account string, ok bool) {
	if r.Request.SentID == "" {
		return r.account(), true
	}
	parts := strings.SplitN(r.Request.SentID, ":", 6)
	if len(parts) < 6 {
		return "", false
	}
	resource := parts[5]
	wellFormed := parts[0] == "arn" && parts[1] == arn.PartitionOf(r.Region) && parts[2] == "kms" &&
		arn.ValidAccount(parts[4]) && !strings.Contains(resource, ":") &&
		(strings.HasPrefix(resource, "key/") || strings.HasPrefix(resource, "alias/"))
	return parts[4], wellFormed && parts[3] == r.Region
}
