package virtual

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/caveat"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/lease"
)

// Requests, elections and connections take no time in the simulation, and users' scenarios rely on that. This file
// estimates how long they would take on real nodes. A node without a leader grows stale by that estimate. Any other
// response that the difference can change is only reported. The estimate and the reports are frozen; see ../DESIGN.md.

// Approximate durations on real nodes.
const (
	leaderTimeout      = 3 * time.Second        // until a request fails for lack of a leader
	forwardTimeout     = 10 * time.Second       // the same, if the node knows its leader but cannot connect to it
	sessionTimeout     = 2 * time.Second        // before that, to wait for the records of a session token
	stepDownTime       = 500 * time.Millisecond // until a leader notices that it has lost its majority
	clientTimeout      = 15 * time.Second       // until a scenario gives up on a paused node
	maxCryptoStaleness = 5 * time.Second        // until a node without a leader rejects cryptographic operations
	electionTime       = 2 * time.Second        // at most, to elect a leader, or to find one again
	usualElectionTime  = 1200 * time.Millisecond
	failoverTime       = 200 * time.Millisecond // to replace a leader whose process has exited, or to start a Region
	stalenessSlack     = 800 * time.Millisecond // by how much timers move a limit on staleness, either way

	// handshakeMessages is how many one-way messages it takes to connect two Regions, and then to create a replica.
	handshakeMessages = 16
)

// A realClock estimates the time that real nodes would have reached after the same steps.
type realClock struct {
	ahead       time.Duration // of virtual time
	lastTimeout time.Duration // virtual time at which a request last timed out
	timeouts    int           // how many requests timed out at that time
	repeats     int           // how many of those may repeat a request of a condition's previous poll
	overlap     time.Duration // how much of the last counted timeout further polls can still share
}

func (be *Backend) realTime() time.Duration { return be.time() + be.real.ahead }

// timeWithoutLeader returns for how long a real node would have lacked a leader. n must not be following one.
func (n *node) timeWithoutLeader() time.Duration { return n.region.backend.realTime() - n.realLostAt }

// isTooStale reports whether the node has lacked a leader for longer than a read allows, although its own clock,
// which stands still while requests time out, does not show that yet.
func (n *node) isTooStale(op *kmsapi.Operation, level string, viaGateway bool) bool {
	want, err := region.ParseConsistency(level)
	if err != nil || n.following || n.passesReadBarrier() {
		return false
	}
	if leader := n.region.overlookedLeader(); leader != nil && (viaGateway || n.reaches(leader)) {
		return false
	}
	x := exchange{Call: world.Call{Node: n.name}, kind: op.Kind, want: want}
	limit, limited := n.stalenessLimit(x)
	exceeded := n.timeWithoutLeader() > limit || limit == 0 // on real nodes, some time has always passed
	return x.allowsStale() && limited && n.region.backend.time()-n.lostAt <= limit && exceeded
}

// passesReadBarrier reports whether a real node could confirm that it is up to date. Under a one-way partition that
// blocks only the leader's connections, it can until it misses a log record.
func (n *node) passesReadBarrier() bool {
	leader := n.region.leader()
	return leader != nil && n.canDial(leader) && !n.isBehind()
}

// overlookedLeader returns a node that could lead real nodes although it neither leads nor follows here, or nil. Under
// one-way partitions, a real leader needs only to connect to a majority, and not the majority to it.
func (s *simRegion) overlookedLeader() *node {
	for _, n := range s.nodes {
		wins := s.leader() == nil && n.winsAmong(n.canDial) && !n.missedHandover
		if n.remainsLeader || wins {
			return n
		}
	}
	return nil
}

// noteHandover marks the nodes that a leader, which has just stopped, could not connect to. Unless it crashed, a real
// one hands over to another node, whose first entry makes their logs too old to win an election.
func (s *simRegion) noteHandover(stopped *node) {
	for _, n := range s.nodes {
		if s.backend.partitioned(stopped.name, n.name) {
			n.missedHandover = true
		}
	}
}

// awaitExpiry reports whether a real node would hold a read until its partition expires, and then serve the leader's
// state. If so, it notes the wait. This concerns the reads that fail only for their session token or for isTooStale.
func (n *node) awaitExpiry(c world.Call) bool {
	s, w := n.region, n.region.backend
	op, isKnown := kmsapi.Lookup(c.Operation)
	want, err := region.ParseConsistency(c.Consistency)
	if !isKnown || err != nil || !n.caughtUp {
		return false
	}

	x := exchange{Call: c, kind: op.Kind, want: want}
	onlyStale := n.lacksSession(x) || n.isTooStale(op, c.Consistency, c.Node == "")
	if x.needsLeader() || !onlyStale {
		return false
	}

	expiry, expires := n.realExpiry(s.leader())
	if !expires || expiry >= w.realTime()+n.timeToFail(x) {
		return false
	}
	w.waitUntil(expiry)
	return true
}

// realExpiry returns the real time at which the last partition between n and leader expires. leader may be nil.
func (n *node) realExpiry(leader *node) (at time.Duration, expires bool) {
	if leader == nil {
		return 0, false
	}
	for _, f := range n.region.backend.faults {
		separates := f.applies(n.name, leader.name) || f.applies(leader.name, n.name)
		if f.Kind != world.Partition || !separates {
			continue
		}
		if f.For == 0 {
			return 0, false
		}
		at = max(at, f.realSince+f.For)
	}
	return at, true
}

// waitUntil notes that the current step would last until the real time d.
func (be *Backend) waitUntil(d time.Duration) { be.real.ahead += max(d-be.realTime(), 0) }

// noteTimeout notes that a request would have failed only after d. A condition is polled for a fixed time, which
// includes the timeouts of its first poll. So its later polls add no timeout, and their ticks overlap with that time.
func (be *Backend) noteTimeout(c world.Call, d time.Duration) {
	clock := &be.real
	isProbe := c.Agent == world.ProbeAgent
	switch elapsed := be.time() - clock.lastTimeout; {
	case isProbe && elapsed == tick: // the next poll
		shared := min(tick, clock.overlap)
		clock.ahead -= shared
		clock.overlap -= shared
		clock.repeats = clock.timeouts
		clock.timeouts = 0
	case !isProbe || elapsed > 0:
		clock.repeats = 0
		clock.timeouts = 0
	}

	clock.lastTimeout = be.time()
	clock.timeouts++
	if clock.timeouts > clock.repeats {
		clock.ahead += d
		clock.overlap = d
	}
}

// noteElection notes when real nodes would have replaced the Region's current leader, or its lack of one.
func (s *simRegion) noteElection() {
	now := s.backend.realTime()
	s.realElectedAt, s.usuallyElectedAt = now+electionTime, now+usualElectionTime
	if old := s.leader(); old != nil && old.down {
		s.realElectedAt, s.usuallyElectedAt = now+failoverTime, now+failoverTime
	}
}

// awaitElection notes that the current step would wait for the Region's leader, but for no longer than limit. It
// counts the usual time, because an overestimate would fail reads that real nodes serve.
func (s *simRegion) awaitElection(limit time.Duration) {
	w := s.backend
	w.waitUntil(min(s.usuallyElectedAt, w.realTime()+limit))
	s.realElectedAt = min(s.realElectedAt, w.realTime())
}

// discountIdle notes that a clock advance has spent d of virtual time on waiting, which real nodes do not. It leaves
// a node without a leader enough time to have noticed that.
func (be *Backend) discountIdle(d time.Duration) {
	lacksLeader := func(s *simRegion) bool { return s.leader() == nil }
	if slices.ContainsFunc(be.regions, lacksLeader) { // a real advance waits for it
		return
	}
	for _, s := range be.regions {
		for _, n := range s.nodes {
			if !n.following {
				n.realLostAt += min(d, max(n.timeWithoutLeader()-electionTime, 0))
			}
		}
	}
}

// reportElection reports a step that depends on who leads the Region, if real nodes may still be voting.
func (s *simRegion) reportElection(ctx context.Context) {
	if s.leader() != nil && s.backend.realTime() < s.realElectedAt {
		caveat.Report(ctx, caveat.Election)
	}
}

// reportNoResponse is reportCaveats for a request that no running node can receive. name is that of the node which
// the request names, if any.
func (s *simRegion) reportNoResponse(ctx context.Context, c world.Call, name string) {
	w := s.backend
	isQueued := slices.ContainsFunc(s.nodes, func(n *node) bool {
		gatewayUsesIt := name == "" && n.timeWithoutLeader() < readyWithoutLeader+stalenessSlack
		return n.paused && (n.name == name || gatewayUsesIt)
	})
	switch {
	case isQueued:
		caveat.Report(ctx, caveat.Queued)
		w.noteTimeout(c, clientTimeout)
	case name == "": // the gateway waits for a ready node
		w.noteTimeout(c, leaderTimeout)
	}
	caveat.Record(ctx, caveat.Request{Region: c.Region, Operation: c.Operation, Text: string(c.Input), Failed: true})
}

// An exchange is a request that a node has received, and whether the node could serve it.
type exchange struct {
	world.Call
	kind     kmsapi.Kind
	want     region.Consistency
	failed   bool // for lack of a leader
	rejected bool // with any other error
}

// usesLease reports whether a read lease suffices for the request, which no mere limit on staleness does.
func (e exchange) usesLease() bool {
	flappingCrypto := e.want.Level == region.Flapping && e.kind == kmsapi.DataPlane
	return e.kind != kmsapi.Mutation && (e.want.Level == region.Default || flappingCrypto)
}

func (e exchange) needsLeader() bool {
	return e.kind == kmsapi.Mutation || e.want.Level == region.Strong
}

func (e exchange) allowsStale() bool { return !e.needsLeader() && !e.usesLease() }

// timeToFail returns how long a real node without a leader takes to fail a request. It follows the routes of package
// region.
func (n *node) timeToFail(e exchange) time.Duration {
	exceedsBound := e.want.Level == region.Bounded && n.timeWithoutLeader() > e.want.Age
	leader := n.region.leader()
	knowsLeader := leader != nil && leader.canDial(n)
	switch {
	case !n.caughtUp && e.Node != "":
		return 0
	case knowsLeader && (e.needsLeader() || exceedsBound):
		return forwardTimeout
	case e.needsLeader(), e.usesLease(), e.Node == "", exceedsBound:
		return leaderTimeout
	case n.lacksSession(e):
		return sessionTimeout + leaderTimeout
	case e.kind == kmsapi.DataPlane: // the node is too stale, and knows of no leader to catch up with
		return 0
	}
	return leaderTimeout
}

// stalenessLimit returns for how long after the loss of its leader a node serves a read that allows stale state.
func (n *node) stalenessLimit(e exchange) (limit time.Duration, limited bool) {
	var limits []time.Duration
	if e.Node == "" {
		limits = append(limits, n.readyLimit())
	}
	if e.want.Level == region.Bounded {
		limits = append(limits, e.want.Age)
	}
	if e.kind == kmsapi.DataPlane {
		limits = append(limits, maxCryptoStaleness)
	}
	if len(limits) == 0 {
		return 0, false
	}
	return slices.Min(limits), true
}

// reportCaveats reports why a real node may not have responded to c with the given status and body.
func (n *node) reportCaveats(ctx context.Context, c world.Call, status int, body []byte) {
	op, isKnown := kmsapi.Lookup(c.Operation)
	want, err := region.ParseConsistency(c.Consistency)
	if !isKnown || err != nil {
		return
	}

	x := exchange{Call: c, kind: op.Kind, want: want, failed: status >= http.StatusInternalServerError}
	x.rejected = status != http.StatusOK && !x.failed
	if n.following {
		n.reportWithLeader(ctx, x)
	} else {
		n.reportWithoutLeader(ctx, x)
	}
	caveat.Record(ctx, caveat.Request{
		Region:    c.Region,
		Operation: c.Operation,
		Text:      string(c.Input) + string(body),
		Code:      world.ParseResponse(status, body).Code,
		Failed:    x.failed,
		Rejected:  x.rejected,
	})
}

func (n *node) reportWithLeader(ctx context.Context, e exchange) {
	s, w := n.region, n.region.backend
	mayMissWrites := e.allowsStale() && e.want.Level != region.SessionOnly
	if mayMissWrites && w.realTime() < n.rejoin.realDoneAt && n.rejoinMatters(e) {
		caveat.Report(ctx, caveat.CatchUp)
	}
	// Except at eventual, a node asks its leader before it rejects a cryptographic operation on stale state.
	if e.allowsStale() && e.rejected && e.kind == kmsapi.DataPlane && e.want.Level != region.Eventual {
		s.reportElection(ctx)
	}
	needsReplicas := strings.Contains(e.Operation, "Rotat") || e.Operation == "UpdatePrimaryRegion"
	for _, peer := range w.regions {
		c := w.connections[pairOf(s, peer)]
		if s.latencyTo(peer) > 0 && w.time() < c.openAt && (c.receiver == s || needsReplicas) {
			caveat.Report(ctx, caveat.Handshake)
		}
	}

	if e.needsLeader() {
		s.awaitElection(electionTime)
	}
	if e.kind == kmsapi.Mutation { // the leader waits for the leases of the nodes that it cannot reach
		for _, other := range s.nodes {
			if !other.following && !other.down {
				w.waitUntil(other.realLostAt + lease.Length)
			}
		}
	}
}

func (n *node) reportWithoutLeader(ctx context.Context, e exchange) {
	w := n.region.backend
	elapsed := n.timeWithoutLeader()
	limit, limited := n.stalenessLimit(e)
	switch {
	case !n.caughtUp:
	case e.usesLease():
		if elapsed < lease.Length {
			caveat.Report(ctx, caveat.Lease)
			n.triedLease = true
			return // a real node usually responds at once
		}
		if n.region.leader() == nil && elapsed < lease.Length+stepDownTime { // the last leader may have renewed it
			caveat.Report(ctx, caveat.Lease)
		}
	case e.kind == kmsapi.Mutation:
		mayForward := elapsed <= lease.Length && n.region.leader() != nil // a real node may still know its leader
		if (elapsed < lease.Length || mayForward) && !n.awaitsLeases() {
			caveat.Report(ctx, caveat.LateWrite)
		}
	case e.needsLeader(), !limited:
	case e.failed && elapsed <= limit && w.time()-n.lostAt > limit: // see discountIdle
		caveat.Report(ctx, caveat.Staleness)
		return // a real node responds at once
	case e.failed:
		slack := stalenessSlack
		if w.time()-n.lostAt < limit { // only the estimate exceeds the limit
			slack = electionTime
		}
		if elapsed >= limit && elapsed < limit+slack {
			caveat.Report(ctx, caveat.Staleness)
		}
	case elapsed > limit-stalenessSlack, e.Node == "" && n.triedLease:
		caveat.Report(ctx, caveat.Staleness)
	}

	servedAtOnce := !e.needsLeader() && n.passesReadBarrier()
	if e.failed && !servedAtOnce {
		w.noteTimeout(e.Call, n.timeToFail(e))
	}
	if (e.failed || n.isBehind()) && n.region.hasExpiredPartition() {
		caveat.Report(ctx, caveat.Expiry)
	}
}

// A rejoin describes the last time that a running node found its leader again.
type rejoin struct {
	realDoneAt time.Duration // when a real node would have caught up
	outage     time.Duration // how long the node had no leader
	wasBehind  bool
}

func (n *node) noteRejoin() {
	n.rejoin = rejoin{
		realDoneAt: n.region.backend.realTime() + electionTime,
		outage:     n.timeWithoutLeader(),
		wasBehind:  n.isBehind(),
	}
}

// rejoinMatters reports whether the node could give another response to a read if it had not rejoined yet.
func (n *node) rejoinMatters(e exchange) bool {
	limit, limited := n.stalenessLimit(e)
	return n.rejoin.wasBehind || (limited && n.rejoin.outage > limit)
}

// awaitsLeases reports whether n is a former leader that cannot reach a node which may hold its read lease. Such a
// leader steps down before it may append an entry.
func (n *node) awaitsLeases() bool {
	holdsLease := func(other *node) bool { return !other.down && !n.reaches(other) }
	return n.led && slices.ContainsFunc(n.region.nodes, holdsLease)
}

// isBehind reports whether another node has applied a log record that n has not.
func (n *node) isBehind() bool {
	return slices.ContainsFunc(n.region.nodes, func(other *node) bool { return other.store.Seq() > n.store.Seq() })
}

// lacksSession reports whether n has not applied the log records that a request's session token covers.
func (n *node) lacksSession(e exchange) bool {
	token, _ := region.ParseSession(e.Session) // zero if there is none
	return token.Seq > n.store.Seq()
}

// hasExpiredPartition reports whether a partition inside the Region would have expired on real nodes.
func (s *simRegion) hasExpiredPartition() bool {
	return slices.ContainsFunc(s.backend.faults, func(f activeFault) bool {
		inside := layout.Covers(s.name, f.From) && layout.Covers(s.name, f.To)
		return inside && f.Kind == world.Partition && f.For > 0 && s.backend.realTime() >= f.realSince+f.For
	})
}

// A regionPair names the connection between two Regions.
type regionPair [2]string

// A connection is one that real Regions open for their first update.
type connection struct {
	receiver *simRegion    // of that update
	openAt   time.Duration // virtual time
}

func pairOf(a, b *simRegion) regionPair { return regionPair{min(a.name, b.name), max(a.name, b.name)} }

// latencyTo returns the injected delay between two Regions, in the slower direction.
func (s *simRegion) latencyTo(peer *simRegion) time.Duration {
	if s == peer {
		return 0
	}
	from, to := s.endpoint(), peer.endpoint()
	return max(s.backend.link(from, to).latency, s.backend.link(to, from).latency)
}

// noteUse notes that the Region has an update for peer. Real Regions in one process connect only then.
func (s *simRegion) noteUse(peer *simRegion) {
	w, pair := s.backend, pairOf(s, peer)
	if _, used := w.connections[pair]; !used {
		w.connections[pair] = connection{receiver: peer, openAt: w.time() + handshakeMessages*s.latencyTo(peer)}
	}
}

// noteConverged notes that a step has waited for the Region's replication, and so for its connections.
func (s *simRegion) noteConverged() {
	for _, peer := range s.backend.regions {
		if _, used := s.backend.connections[pairOf(s, peer)]; used {
			s.backend.connections[pairOf(s, peer)] = connection{}
		}
	}
}
