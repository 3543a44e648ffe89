package scenario

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/caveat"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file has the hints for an answer of sim that real nodes may not give. TestSimAnswersLikeRealNodes finds the
// answers that need one.

// A difference says how sim differs from real nodes, and how a scenario can avoid that, if it can.
type difference struct{ cause, workaround string }

const waitAfterFault = "add `wait 2s` after the fault"

// answerDifferences has the difference for each caveat that concerns an answer itself.
var answerDifferences = map[caveat.Kind]difference{
	caveat.Lease: {
		"a node knows at once that it has lost its leader, but a real one serves reads under its lease for a second",
		waitAfterFault,
	},
	caveat.Staleness: {
		"timers are exact, but a real node may be on the other side of its limit on staleness by now",
		"",
	},
	caveat.Election: {
		"an election takes no time, but real nodes may have no leader yet",
		"add `wait 3s` after the fault",
	},
	caveat.CatchUp: {
		"a node catches up at once, but a real one may still be behind",
		"add `wait 3s` after the end of the fault",
	},
	caveat.Expiry: {
		"a request fails at once, but real nodes retry for seconds, and the partition may expire meanwhile",
		"end it with `heal` instead of --for",
	},
	caveat.Handshake: {
		"Regions are always connected, but real ones may still be connecting over the slow link",
		"add `wait until converged within 1h`",
	},
}

// replicationTiming is the difference for a question about replication itself, which has no line for pending updates.
var replicationTiming = difference{
	"no time passes between steps, so real Regions may be at another point of their replication",
	"write `wait until` instead of `ask`",
}

// overdueHandoff is the difference for a question to a Region that is no party to a handoff, and so waits for nothing.
var overdueHandoff = difference{
	"no time passes between steps, but real Regions would have finished moving the primary",
	"add `wait until converged` after UpdatePrimaryRegion",
}

// The differences for an answer that depends on an earlier write. Each cause takes that write's operation and line.
var (
	lateWrite = difference{
		"the failed %s in line %d never takes effect, but on real nodes it may have",
		waitAfterFault,
	}
	earlyWrite = difference{
		"the %s in line %d ran before replication that real nodes would have finished, so its result may differ",
		"add `wait until converged` after the change before it",
	}
	abortedHandoff = difference{
		"the %s in line %d was aborted, but real Regions would have moved the primary before the next step",
		"add `wait until converged` after it",
	}
	slowWrite = difference{
		"the %s in line %d may have had another result than on real nodes, where a request can outlast a fault",
		"",
	}
)

// An uncertainWrite is a write that may have had another effect on real nodes.
type uncertainWrite struct {
	caveat.Request
	difference difference
}

// caveats is the runner's memory for these hints.
type caveats struct {
	writes []uncertainWrite
	// deliverable has, by key ID, the links that worked when a write left an update waiting on them. Real nodes have
	// delivered that update, even if the next step injected a fault.
	deliverable map[string][]regionLink
	// handoffs has those that are still in progress on sim, but that real Regions would have finished.
	handoffs []handoff
}

// runWithCaveats runs a step's action, and adds a hint to its answer for each reason why real nodes may give another.
func (r *runner) runWithCaveats(ctx context.Context, a action) error {
	request := requestOf(a)
	if r.backend.Name() != "sim" || (request == nil && !isQuestion(a)) {
		return a.run(ctx, r)
	}

	r.noteAbortedHandoffs(ctx)
	key := r.multiRegionKeyWrittenBy(request)
	overdue := r.trackOverdueUpdates(ctx, key)
	joinsRotation := r.joinsDelayedRotation(ctx, request, key)
	var trace caveat.Trace
	ctx = caveat.WithTrace(ctx, &trace)
	if err := a.run(ctx, r); err != nil {
		return err
	}
	caused := r.trackOverdueUpdates(ctx, key) // those of this write

	if r.answer != nil {
		r.hintAtCaveats(a, &trace)
	}
	if r.answer != nil && !r.answer.Pending && r.dependsOnHandoff(ctx, trace.Requests) {
		r.hintAtDifference(overdueHandoff)
	}
	if question, ok := a.(*askAction); ok && r.dependsOnTiming(ctx, question.condition) {
		r.hintAtDifference(replicationTiming)
	}
	if request != nil && len(trace.Requests) > 0 {
		last := trace.Requests[len(trace.Requests)-1]
		isEarly := slices.ContainsFunc(overdue, func(u update) bool { return u.decides(last) })
		r.noteUncertainWrite(&trace, isEarly || (joinsRotation && last.Code == ""))
		r.noteHandoff(last, caused)
	}
	return nil
}

// hintAtCaveats adds the hints for the answer of a step that has sent the requests in trace.
func (r *runner) hintAtCaveats(a action, trace *caveat.Trace) {
	for _, kind := range trace.Kinds {
		isExplained := kind == caveat.Handshake && r.answer.Pending
		if d, ok := answerDifferences[kind]; ok && !isExplained {
			r.hintAtDifference(d)
		}
	}
	for _, request := range trace.Requests {
		if request.Operation == "ListKeys" && requestOf(a) == nil { // it only tests whether a place answers
			continue
		}
		// The first is enough: the result of every later write may depend on it.
		i := slices.IndexFunc(r.caveats.writes, func(w uncertainWrite) bool { return w.affects(request) })
		if i >= 0 {
			r.hintAtDifference(r.caveats.writes[i].difference)
		}
	}
}

func (r *runner) hintAtDifference(d difference) {
	advice := "use --world inprocess"
	if slices.Contains(r.scenario.Needs(), world.ProcessPauses) {
		advice = "use `meridian up` and --world cluster"
	}
	if d.workaround != "" {
		advice = d.workaround + ", or " + advice
	}
	hint := "on sim, " + d.cause + ": " + advice
	if !slices.Contains(r.hints, hint) {
		r.hints = append(r.hints, hint)
	}
}

// noteUncertainWrite remembers the step's request if it is a write that may have had another effect on real nodes.
// isEarly means that its result depends on an update that real nodes would have delivered before it.
func (r *runner) noteUncertainWrite(trace *caveat.Trace, isEarly bool) {
	write := trace.Requests[len(trace.Requests)-1]
	if !isWrite(write.Operation) {
		return
	}

	var d difference
	switch {
	case slices.Contains(trace.Kinds, caveat.LateWrite):
		d = lateWrite
	case len(trace.Kinds) > 0:
		d = slowWrite
	case isEarly:
		d = earlyWrite
	default:
		return
	}

	d.cause = fmt.Sprintf(d.cause, write.Operation, r.line)
	r.caveats.writes = append(r.caveats.writes, uncertainWrite{write, d})
	if isEarly && r.answer != nil && !r.answer.Pending { // the update is pending for another Region
		r.hintAtDifference(d)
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

// unconditionalWrites have the same result whichever of them preceded them.
var unconditionalWrites = []string{"EnableKey", "DisableKey", "UpdateKeyDescription"}

func ignoresUnconditionalWrites(operation string) bool {
	return operation == "CreateAlias" || slices.Contains(unconditionalWrites, operation)
}

// affects reports whether the response to a later request can depend on the write.
func (w uncertainWrite) affects(later caveat.Request) bool {
	isShared := multiRegionKeyID.MatchString(w.Text) && sharedProperty.MatchString(w.Operation)
	switch property := minorProperty.FindString(w.Operation); {
	case later.Failed, later.Region != w.Region && !isShared:
		return false
	case slices.Contains(unconditionalWrites, w.Operation) && ignoresUnconditionalWrites(later.Operation):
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

// sharesMatch reports whether two texts have a match of pattern in common.
func sharesMatch(pattern *regexp.Regexp, a, b string) bool {
	matches := pattern.FindAllString(a, -1)
	return slices.ContainsFunc(pattern.FindAllString(b, -1), func(m string) bool { return slices.Contains(matches, m) })
}
