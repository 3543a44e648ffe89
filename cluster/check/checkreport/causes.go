package checkreport

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// recoveryTime is how long after its end a fault still explains a failure, as an election may follow.
const recoveryTime = int64(5 * time.Second)

// replicationTime is more than a replica needs to become usable without a fault.
const replicationTime = int64(time.Second)

// A result classifies a request. Each request has exactly one, so the counts add up to the total.
type result int

// Results, in the order in which reports list them.
const (
	unexplained result = iota // the server failed, and no fault explains that
	failedByFault
	abandoned // its client gave up early on purpose, and no fault was active
	early     // the replica that it needed had not arrived
	rejected  // the request or the key's state ruled it out
	succeeded
	resultCount
)

var results = [resultCount]report.Cell{
	unexplained:   {Text: "failed without a fault", Status: report.Warn},
	failedByFault: {Text: "failed because of a fault", Status: report.Fail},
	abandoned:     {Text: "timed out on purpose", Status: report.Muted},
	early:         {Text: "came before the replica had arrived", Status: report.Muted},
	rejected:      {Text: "rejected", Status: report.Muted},
	succeeded:     {Text: "succeeded", Status: report.Pass},
}

// A request is an entry of a recording with its result.
type request struct {
	*history.Entry
	result result
	causes []string // the faults that can explain the failure
	wrong  bool     // a checker found that the response contradicts others
}

// line returns the request's number: its line in the recording, as in the checkers' messages. It is empty for an entry
// that a checker has derived, such as a scheduled deletion.
func (r request) line() string {
	switch {
	case r.Line == 0:
		return ""
	case r.File != "":
		return fmt.Sprintf("%d of %s", r.Line, r.File)
	}
	return strconv.Itoa(r.Line)
}

// errorName returns what a client saw of a request that failed.
func errorName(e *history.Entry) string {
	switch {
	case e.Injected == string(rules.LostResponse):
		return "response lost"
	case e.Code == "":
		return "no response"
	}
	return e.Code
}

// replica identifies a key in a Region.
type replica struct{ key, region string }

// A classifier finds the results of requests, which it must get in order of start time.
type classifier struct {
	faults   []Fault           // in order of start time
	keys     map[string]string // key IDs, by ciphertext
	underway map[replica]int64 // when ReplicateKey returned, for replicas that have not been seen in use
	imported map[string]bool   // by key ID; such a replica is unusable until it gets its material
	timeouts recording.DeliberateTimeouts
}

// classify returns the requests of a recording, in order of start time.
func classify(h *history.History, faults []Fault) []request {
	var requests []request
	for _, entries := range [][]history.Entry{h.Entries, h.Injected} {
		for i := range entries {
			requests = append(requests, request{Entry: &entries[i]})
		}
	}
	slices.SortStableFunc(requests, func(a, b request) int { return cmp.Compare(a.Start, b.Start) })
	c := classifier{
		faults:   faults,
		keys:     map[string]string{},
		underway: map[replica]int64{},
		imported: map[string]bool{},
		timeouts: recording.DeliberateTimeoutsOf(h),
	}
	for i := range requests {
		r := &requests[i]
		r.result, r.causes = c.classify(r.Entry)
	}
	return requests
}

// classify decides whether a request succeeded, failed because of a fault, failed without explanation,
// came before its replica, or was rightly rejected. It also returns the descriptions of the faults. It must
// get the requests in order of start time, because it learns from the successful ones which key each
// ciphertext has and which replicas are still being created.
func (c *classifier) classify(e *history.Entry) (result, []string) {
	keyID := cmp.Or(e.Request.Key, e.Response.Key, c.keys[e.Request.Blob])
	target := replica{keyID, e.Region}
	if e.Outcome == history.OK {
		c.observe(e, target)
	}
	// e.Injected is the effect of the fault rule that applied to this request, if any.
	responseLost := e.Injected == string(rules.LostResponse) // the server executed it, but the client saw a failure
	onlyDelayed := e.Injected == string(rules.Latency)
	switch {
	case e.Outcome == history.OK && !responseLost:
		return succeeded, nil
	case e.Injected != "" && !onlyDelayed:
		return failedByFault, []string{"injected " + e.Injected}
	case unavailable(e): // no response, a server error or throttling
		const anyTime = 0
		causes := c.causes(e, e.Region, anyTime, func(f Fault) bool { return f.canFail(e) })
		if len(causes) > 0 {
			return failedByFault, causes
		}
		if c.timeouts.Ended(e) {
			return abandoned, nil
		}
		return unexplained, nil
	}
	replicatedAt, creating := c.underway[target]
	if !creating || !c.lacksKey(e, target.key) {
		return rejected, nil
	}

	// Without a fault, the replica exists within replicationTime, so a later fault is not the cause.
	expected := replicatedAt + replicationTime
	delays := func(f Fault) bool { return f.Begin <= expected && f.canDelay(e.Region) }
	const betweenRegions = ""
	if e.Start > expected && len(c.causes(e, betweenRegions, replicatedAt, delays)) == 0 {
		return rejected, nil
	}
	// A fault of one node rarely delays a replica, so it gets no blame.
	delaysLink := func(f Fault) bool { return delays(f) && (f.Region == betweenRegions || f.subject.A == f.Region) }
	return early, c.causes(e, betweenRegions, replicatedAt, delaysLink)
}

// lacksKey reports whether a request's error is one that a missing or incomplete replica causes.
func (c *classifier) lacksKey(e *history.Entry, key string) bool {
	switch e.Code {
	case kmsapi.AccessDeniedException:
		return e.Request.Key == "" // only the ciphertext named the key
	case kmsapi.KMSInvalidStateException:
		return !c.imported[key]
	}
	return e.Code == kmsapi.NotFoundException
}

// observe tracks which key each ciphertext has, and which replicas have yet to become usable.
func (c *classifier) observe(e *history.Entry, at replica) {
	if e.Response.Blob != "" {
		c.keys[e.Response.Blob] = at.key
	}
	if e.Response.Origin != "" {
		c.imported[at.key] = true
	}
	if e.Operation == "ReplicateKey" {
		c.underway[replica{at.key, e.Request.ToRegion}] = e.End
	} else if e.Response.State != keystate.Creating {
		delete(c.underway, at)
	}
}

// unavailable reports whether the server failed or throttled a request, rather than rejecting it.
func unavailable(e *history.Entry) bool {
	err := kmsapi.Error{Code: e.Code}
	common := []string{kmsapi.ThrottlingException, "ServiceUnavailable", "InternalFailure"}
	return e.Outcome == history.Unknown || err.Retryable() || slices.Contains(common, e.Code)
}

// causes returns the descriptions of the relevant faults that best explain the failure of request e. It
// prefers faults that were active during the request to those that ended up to recoveryTime before it,
// and then faults in the given Region to others. It ignores faults that ended before since.
func (c *classifier) causes(e *history.Entry, region string, since int64, relevant func(Fault) bool) []string {
	const otherRegionPenalty, endedPenalty = 1, 2
	var ranked [otherRegionPenalty + endedPenalty + 1][]string // best first
	for _, f := range c.faults {
		if f.Begin > e.End { // the faults are in order of start time
			break
		}
		if f.End < max(since, e.Start-recoveryTime) || !relevant(f) {
			continue
		}
		rank := 0
		if f.Region != region {
			rank += otherRegionPenalty
		}
		if f.End < e.Start {
			rank += endedPenalty
		}
		name := cmp.Or(f.source, f.Text)
		if !slices.Contains(ranked[rank], name) {
			ranked[rank] = append(ranked[rank], name)
		}
	}
	for _, texts := range ranked {
		if len(texts) > 0 {
			return texts
		}
	}
	return nil
}

// canFail reports whether the fault can make the server fail or throttle a request.
func (f Fault) canFail(e *history.Entry) bool {
	local := f.Region == e.Region
	op, known := kmsapi.Lookup(e.Operation)
	needsPeer := known && op.Mutating() && strings.HasPrefix(e.Request.Key, "mrk-")
	switch f.Kind {
	case faultlog.Clock, faultlog.Lag, faultlog.Consistency, faultlog.Identity:
		return false
	case faultlog.Throttle:
		return e.Code == kmsapi.ThrottlingException
	case faultlog.Request:
		return local || f.Region == ""
	}
	if f.spec().Network != "" || f.Kind == faultlog.SyncPaused {
		return local || needsPeer
	}
	return !f.spec().Harmless && (local || f.Region == "" || needsPeer)
}

// canDelay reports whether the fault can delay replication to a Region.
func (f Fault) canDelay(region string) bool {
	switch f.Kind {
	case faultlog.Clock, faultlog.Throttle, faultlog.Request, faultlog.Identity:
		return false
	}
	if f.spec().Network != "" {
		return f.Region != "" || f.touches(region)
	}
	return !f.spec().Harmless
}
