package explore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/api/stale"
)

const (
	// minStalePolls is the minimum number of stale responses of a repeated stale read.
	minStalePolls = 5
	// maxSDKAttempts is the attempt at which a lasting fault ends an SDK's retries. It exceeds the
	// usual default of 3. Terraform's 25 attempts would take hours and look like a hang.
	maxSDKAttempts = 4
)

// A recording is what the server observed during one execution of the command, and the state of its
// fault. The server's lock guards it.
type recording struct {
	fault     Fault  // the zero value in the baseline
	baseline  []Call // nil in the baseline
	calls     []Call
	stsCalls  []stsCall // without repetitions
	hits      int
	ruledOut  string // why the command's own precautions made the fault impossible; may be empty
	injectErr error  // why the fault could not be injected; may be nil

	rules           rules.Set // holds the fault's rule, out of the command's reach
	ruleID          string
	faultedAttempts map[string]int // by SDK invocation ID
	writtenAliases  map[ref]bool   // aliases that the command manages itself

	firstHit time.Time
	lag      time.Duration // age of the hidden change at the last stale response
	seen     bool          // an earlier response had already reflected the hidden change

	replicationPaused bool // of the fault's Region
	underLoad         bool // the service has started, and its load is running
	watchdog          watchdog
	slowdown          slowdown
	operator          operator
}

func newRecording(f Fault, baseline []Call) *recording {
	return &recording{fault: f, baseline: baseline, faultedAttempts: map[string]int{}, writtenAliases: map[ref]bool{}}
}

// startFault injects the part of a fault that precedes the command.
func (s *server) startFault(ctx context.Context, r *recording) error {
	if rule, ok := r.fault.rule(); ok {
		added, err := r.rules.Add(rule)
		if err != nil {
			return err
		}
		r.ruleID = added.ID
	}
	switch r.fault.Kind {
	case Outage:
		if r.fault.Skip == 0 {
			return s.pauseReplication(ctx, r)
		}
	case SilentRegion:
		r.watchdog.start()
	case AliasMoved:
		r.injectErr = s.prepareReplacements(ctx, r)
	case PrimaryMoved:
		r.injectErr = s.movePrimaries(ctx, r)
	}
	return nil
}

// endFault releases the requests that the fault holds, and lets replication catch up.
func (s *server) endFault(ctx context.Context, r *recording) error {
	r.rules.Clear()
	r.watchdog.end()
	if r.replicationPaused {
		if err := s.cluster.PauseSync(ctx, r.fault.Region, false); err != nil {
			return err
		}
		s.awaitReplication(ctx)
	}
	return s.endLag(ctx, r)
}

// pauseReplication completes an outage that the command must survive: the command may depend on the
// Region without calling it, as when it waits for a rotation.
func (s *server) pauseReplication(ctx context.Context, r *recording) error {
	if r.replicationPaused || !s.options.mustSurvive(r.fault) {
		return nil
	}
	r.replicationPaused = true
	return s.cluster.PauseSync(ctx, r.fault.Region, true)
}

// serveRecorded serves one KMS request of the user's command by calling next, injects the run's fault if it
// applies, and records the request and its outcome in r.calls.
//
// Most faults are injected by a rule, which only counts its matches. The caller holds the server's lock, so
// an increase of that count belongs to this request. If a rule delays the request, the lock is released
// meanwhile. The call is recorded before that, because the command may end while the request is held.
func (s *server) serveRecorded(
	ctx context.Context, r *recording, req *rules.Request, call Call, next func() rules.Response,
) rules.Response {
	call.underLoad = r.underLoad
	call.arrived = time.Now()
	s.notePossibleFaults(r, req, &call)
	if err := s.inject(ctx, r, req, &call); err != nil {
		r.injectErr = err
	}
	return s.serveInjected(ctx, r, req, call, next)
}

// serveInjected is the part of serveRecorded that follows the injection, and that STS requests share.
func (s *server) serveInjected(
	ctx context.Context, r *recording, req *rules.Request, call Call, next func() rules.Response,
) rules.Response {
	index := len(r.calls) // reserved now, because a rule may hold the request past later ones
	if index < maxCalls {
		r.calls = append(r.calls, call)
	}
	save := func() {
		r.claimHit(&call) // sets call.Faulted if the fault's rule has just matched
		if index < maxCalls {
			r.calls[index] = call
		}
	}
	// A rule calls Waiting before it delays the request, and the returned function afterwards.
	req.OnWait = func() func() {
		save()
		if !call.Faulted || r.fault.Kind != SilentRegion {
			return s.unlockWhileWaiting()
		}
		since := time.Now()
		abandon := r.watchdog.hold(call.invocationID)
		relock := s.unlockWhileWaiting()
		return func() {
			relock()
			if s.active == r {
				call.held = time.Since(since)
				abandon()
			}
		}
	}

	resp := next()
	if s.active != r { // the command ended during the wait
		return resp
	}
	call.setOutcome(resp)
	r.claimHit(&call)    // cannot be left to save, because noteOutcome needs call.Faulted
	r.noteOutcome(&call) // updates the fault's state, such as its count of the SDK's attempts
	save()
	// The outage has begun. If the command must survive it, the Region's replication is paused as well.
	if call.Faulted && r.fault.Kind == Outage {
		if err := s.pauseReplication(ctx, r); err != nil {
			r.injectErr = err
		}
	}
	return resp
}

// notePossibleFaults records in call, a KMS request of the user's command, which faults a later run could inject at it:
// a stale response, a moved alias, a moved primary Region, or a delay of the request's effect (lag).
func (s *server) notePossibleFaults(r *recording, req *rules.Request, call *Call) {
	withoutFault := r.fault.Kind == ""
	if withoutFault || r.fault.Kind == StaleRead { // no other run uses the possible stale responses
		s.notePossibleStaleReads(r, req, call)
	}
	s.notePossibleChanges(r, req, call) // sets call.aliases and call.seesRole
	call.canLag = call.asynchronous()

	// Lag, a moved primary and a moved alias need working replication, so they are ruled out while the command
	// has disturbed the cluster with faults of its own. A disturbance by this run's Lag fault does not count.
	needsReplication := call.canLag || call.seesRole || call.aliases != nil
	lagFaultActive := r.slowdown.timer != nil
	if needsReplication && !lagFaultActive && s.isReplicationImpaired() {
		call.canLag = false
		call.seesRole = false
		call.aliases = nil
	}
}

// notePossibleChanges records in call, a KMS request of the user's command, which changes to existing keys it
// could notice. call.aliases gets its aliases that an operator could point to another key. call.seesRole is
// set if it depends on which Region has a key's primary, and an operator could promote a replica.
func (s *server) notePossibleChanges(r *recording, req *rules.Request, call *Call) {
	// An operator does not move an alias that the command manages itself.
	if name := req.Fields.AliasName; name != nil && call.mutating() {
		r.writtenAliases[ref{strings.Clone(req.Account), string(name)}] = true
	}
	for _, name := range call.names { // the keys and aliases in the request
		for _, m := range s.setup.existing { // the keys that set-up created, one per Region
			isAlias := m.Region == call.Region && m.hasAlias(name)
			if isAlias && !r.writtenAliases[name] {
				call.aliases = append(call.aliases, name)
			}
			namesKey := isAlias || m.key() == name
			if namesKey && !call.cryptographic() { // cryptographic operations work alike on primaries and replicas
				_, _, movable := s.setup.existing.handoff(m.key()) // an enabled replica could become the primary
				call.seesRole = call.seesRole || movable
			}
		}
	}
}

// notePossibleStaleReads sets call.alternatives to the stale responses that the call could get. If the run's
// fault needs one that the command's own precautions exclude, it records that in r.ruledOut.
func (s *server) notePossibleStaleReads(r *recording, req *rules.Request, call *Call) {
	all, _ := req.Alternatives() // an invalid request has none
	call.alternatives = s.setup.hideable(all, req.Account, req.Region)
	prevented := r.fault.selects(all) >= 0 && r.fault.selects(call.alternatives) < 0
	if prevented && r.fault.matches(*call) {
		r.ruledOut = "The command waited for convergence or made the change in set-up code, " +
			"which rules the fault out."
	}
}

// inject applies the run's fault to a request of the user's command that is about to be served. Three kinds of
// fault change the cluster now. Most others are injected by a fault rule, which alters the response to a matching
// request; inject attaches that rule to the request if the fault can affect it.
func (s *server) inject(ctx context.Context, r *recording, req *rules.Request, call *Call) error {
	switch r.fault.Kind {
	case AliasMoved:
		return s.moveAliases(ctx, r, call)
	case PrimaryMoved:
		// The primaries of existing keys were moved before the command started. Keys that the command has since
		// created in a block that it marks as set-up code count as existing too, so move theirs now.
		err := s.movePrimaries(ctx, r)
		noticesMove := call.seesRole && len(r.operator.promoted) > 0
		if noticesMove && r.hits == 0 { // only the first such call is recorded as affected
			r.hit(call)
		}
		return err
	case Lag:
		return s.startLag(ctx, r, call)
	case StaleRead:
		// A repeated stale read ends once the command has polled often and long enough.
		outlasted := r.fault.Repeat && r.hits >= minStalePolls && time.Since(r.firstHit) >= s.options.MinStale
		if outlasted {
			return nil
		}
		hasStaleResponse := r.fault.selects(call.alternatives) >= 0 // one of the kind that the fault asks for
		if !hasStaleResponse {
			return nil
		}
	case ShortPage: // an empty first page of a list
		if !call.startsLongList() {
			return nil
		}
	}
	if r.ruleID != "" { // the fault has a rule
		s.attachRule(r, req)
	}
	return nil
}

// attachRule subjects a request to the rule of the run's fault.
func (s *server) attachRule(r *recording, req *rules.Request) {
	req.Rules = &r.rules
	// If the command may give up at this fault, cut the SDK's retries short: they could look like a hang.
	lastAttempt := r.faultedAttempts[req.InvocationID] >= maxSDKAttempts-1
	req.StopRetries = lastAttempt && !s.options.mustSurvive(r.fault)
}

// matches reports whether a call has the fault's operation and Region.
func (f Fault) matches(c Call) bool {
	return f.Operation == c.Operation && (f.Region == "" || f.Region == c.Region)
}

// hit counts a call that the fault has affected.
func (r *recording) hit(c *Call) {
	if r.hits == 0 {
		r.firstHit = time.Now()
	}
	r.hits++
	c.Faulted = true
}

// claimHit attributes a new hit of the fault's rule to c, the request that holds the server's lock.
func (r *recording) claimHit(c *Call) {
	if rule, _ := r.rules.Get(r.ruleID); rule.Hits > r.hits {
		r.hit(c)
	}
}

// noteOutcome updates the fault's state after a response.
func (r *recording) noteOutcome(c *Call) {
	switch r.fault.Kind {
	case LastingError: // a rule does not count the SDK's retries
		c.Faulted = c.Faulted || (c.Injected != "" && r.faultedAttempts[c.invocationID] > 0)
	case SilentRegion:
		if c.succeeded() {
			r.watchdog.succeed()
		}
	case TwoInstances:
		c.Faulted = c.Operation == "CreateAlias" && c.Error != ""
	}
	if c.Faulted && c.invocationID != "" {
		r.faultedAttempts[c.invocationID]++
	}
	if i := r.fault.selects(c.alternatives); c.Faulted && i >= 0 {
		hidden := c.alternatives[i]
		isHidden := func(a stale.Alternative) bool { return a.BeforeSeq == hidden.BeforeSeq }
		r.lag = hidden.Age
		r.seen = r.seen || slices.ContainsFunc(r.calls, func(other Call) bool {
			wasServed := other.Status != 0 && !other.Faulted
			return wasServed && other.Region == c.Region && slices.ContainsFunc(other.alternatives, isHidden)
		})
	}
}
