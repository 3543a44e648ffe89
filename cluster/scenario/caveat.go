package scenario

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/internal/caveat"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file has the hints for an answer of sim that real nodes may not give. TestSimAnswersLikeRealNodes requires each.

// caveatHints has the hint for each caveat that concerns an answer itself.
var caveatHints = map[caveat.Kind]string{
	caveat.Lease: "on sim, a node knows at once that it has lost its leader, but a real one serves reads under its " +
		"lease for up to a second: add `wait 2s` after the fault, or use --world inprocess",
	caveat.Staleness: "on sim, a node's staleness is exact, and failed requests take no time, but a real node may be " +
		"on the other side of its limit by now: use --world inprocess",
	caveat.Election: "on sim, an election takes no time, but real nodes may have no leader yet: " +
		"add `wait until REGION answers` after the fault",
	caveat.CatchUp: "on sim, a node catches up at once, but a real one may still be behind: " +
		"add `wait until NODE answers` and `wait 1s` after the end of the fault",
	caveat.Expiry: "on sim, a request fails at once, but real nodes retry for seconds, and the partition may expire " +
		"meanwhile: end it with `heal` instead of --for, or use --world inprocess",
	caveat.Handshake: "on sim, Regions are always connected, but real ones may still be connecting over the slow " +
		"link: add `wait until converged within 1h`, or use --world inprocess",
}

// timingHint is the hint for a question about replication itself, whose answer has no line for pending updates.
const timingHint = "on sim, no time passes between steps, but real Regions replicate and reconnect meanwhile: " +
	"write `wait until` instead of `ask`, or use --world inprocess"

// The hints for an answer that depends on an earlier write. Each takes that write's operation and line.
const (
	lateWriteHint = "on sim, the failed %s in line %d never takes effect, but on real nodes it may have: " +
		"add `wait 2s` after the fault, or use --world inprocess"
	earlyWriteHint = "on sim, the %s in line %d ran before replication that real nodes would have finished, " +
		"so its result may differ: add `wait until converged` after the change before it"
	uncertainWriteHint = "on sim, the %s in line %d may have had another result than on real nodes, where " +
		"requests and elections take time: use --world inprocess"
)

// An uncertainWrite is a write that may have had another effect on real nodes.
type uncertainWrite struct {
	caveat.Request
	hint string
}

// caveats is the runner's memory for these hints.
type caveats struct {
	writes []uncertainWrite
	// deliverable has, by key ID, the links that worked when a write left an update waiting on them. Real nodes have
	// delivered that update, even if the next step injected a fault.
	deliverable map[string][]regionLink
}

// runWithCaveats runs a step's action, and adds a hint to its answer for each reason why real nodes may give another.
func (r *runner) runWithCaveats(ctx context.Context, a action) error {
	request := requestOf(a)
	if r.backend.Name() != "sim" || (request == nil && !isQuestion(a)) {
		return a.run(ctx, r)
	}

	key := r.multiRegionKeyWrittenBy(request)
	overdue := r.trackOverdueUpdates(ctx, key)
	var trace caveat.Trace
	ctx = caveat.WithTrace(ctx, &trace)
	if err := a.run(ctx, r); err != nil {
		return err
	}
	r.trackOverdueUpdates(ctx, key) // those of this write

	if r.answer != nil {
		r.hintAtCaveats(a, &trace)
	}
	if question, ok := a.(*askAction); ok && r.dependsOnTiming(ctx, question.condition) {
		r.addHint(timingHint)
	}
	if request != nil && len(trace.Requests) > 0 {
		r.noteUncertainWrite(&trace, overdue)
	}
	return nil
}

// hintAtCaveats adds the hints for the answer of a step that has sent the requests in trace.
func (r *runner) hintAtCaveats(a action, trace *caveat.Trace) {
	for _, kind := range trace.Kinds {
		isExplained := kind == caveat.Handshake && r.answer.Pending
		if hint, ok := caveatHints[kind]; ok && !isExplained {
			r.addHint(hint)
		}
	}
	for _, request := range trace.Requests {
		if request.Operation == "ListKeys" && requestOf(a) == nil { // it only tests whether a place answers
			continue
		}
		// The first is enough: the result of every later write may depend on it.
		i := slices.IndexFunc(r.caveats.writes, func(w uncertainWrite) bool { return w.affects(request) })
		if i >= 0 {
			r.addHint(r.caveats.writes[i].hint)
		}
	}
}

func (r *runner) addHint(hint string) {
	if !slices.Contains(r.hints, hint) {
		r.hints = append(r.hints, hint)
	}
}

// noteUncertainWrite remembers the step's request if it is a write that may have had another effect on real nodes.
// overdue has the updates of its key that real nodes would have delivered before it.
func (r *runner) noteUncertainWrite(trace *caveat.Trace, overdue []update) {
	write := trace.Requests[len(trace.Requests)-1]
	if !isWrite(write.Operation) {
		return
	}

	var format string
	switch {
	case slices.Contains(trace.Kinds, caveat.LateWrite):
		format = lateWriteHint
	case len(trace.Kinds) > 0:
		format = uncertainWriteHint
	case slices.ContainsFunc(overdue, func(u update) bool { return u.decides(write) }):
		format = earlyWriteHint
	default:
		r.caveats.writes = slices.DeleteFunc(r.caveats.writes, func(w uncertainWrite) bool {
			return w.isOverwrittenBy(write)
		})
		return
	}

	hint := fmt.Sprintf(format, write.Operation, r.line)
	r.caveats.writes = append(r.caveats.writes, uncertainWrite{write, hint})
	if format == earlyWriteHint && r.answer != nil && !r.answer.Pending {
		r.addHint(hint)
	}
}

func isWrite(operation string) bool {
	op, ok := kmsapi.Lookup(operation)
	return ok && op.Mutating()
}

var (
	anyKeyID = regexp.MustCompile(`mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	anyAlias = regexp.MustCompile(`alias/[\w/-]+`)

	// sharedProperty matches the writes whose effect other Regions can see.
	sharedProperty = regexp.MustCompile(`Rotat|Replicate|Primary|Deletion|Import`)
	// minorProperty matches the word that a write has in common with the only operations that can see its effect.
	minorProperty = regexp.MustCompile(`Rotat|Descri|Alias`)
)

// affects reports whether the response to a later request can depend on the write.
func (w uncertainWrite) affects(later caveat.Request) bool {
	isShared := multiRegionKeyID.MatchString(w.Text) && sharedProperty.MatchString(w.Operation)
	switch property := minorProperty.FindString(w.Operation); {
	case later.Failed, later.Region != w.Region && !isShared:
		return false
	case later.Operation == "ListKeys":
		return w.Operation == "CreateKey" || w.Operation == "ReplicateKey"
	case w.Operation == "CreateKey", later.Operation == "CreateKey":
		return false
	case property == "Alias":
		return later.Operation == "ListAliases" || sharesMatch(anyAlias, w.Text, later.Text)
	case later.Operation == "ListAliases", !strings.Contains(later.Operation, property):
		return false
	}
	namesKeys := anyKeyID.MatchString(w.Text) && anyKeyID.MatchString(later.Text) // an alias can stand for any key
	return !namesKeys || sharesMatch(anyKeyID, w.Text, later.Text)
}

// isOverwrittenBy reports whether a later write leaves the same state whether or not w took effect.
func (w uncertainWrite) isOverwrittenBy(later caveat.Request) bool {
	setsProperty := func(operations ...string) bool {
		return slices.Contains(operations, w.Operation) && slices.Contains(operations, later.Operation)
	}
	sameProperty := setsProperty("EnableKey", "DisableKey") || setsProperty("UpdateKeyDescription")
	sameKey := later.Region == w.Region && sharesMatch(anyKeyID, w.Text, later.Text)
	return sameProperty && sameKey && !later.Failed && !later.Rejected
}

// sharesMatch reports whether two texts have a match of pattern in common.
func sharesMatch(pattern *regexp.Regexp, a, b string) bool {
	matches := pattern.FindAllString(a, -1)
	return slices.ContainsFunc(pattern.FindAllString(b, -1), func(m string) bool { return slices.Contains(matches, m) })
}
