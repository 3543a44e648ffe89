package region

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/internal/handover"
	"github.com/meridian-kms/meridian/region/lease"
)

const (
	// servingCheckInterval is how often a leader checks whether it can serve.
	servingCheckInterval = time.Second
	// handoverChecks is the least number of checks of which the first and the last are a lease's dial apart.
	handoverChecks = int(handshakeTimeout/servingCheckInterval) + 1
)

// successorChooser is a log whose leader can choose its successor. Package raftlog documents the methods. They cannot
// be added to eventlog.Log, because other programs may implement that.
type successorChooser interface {
	RespondingVoters() []string
	TransferTo(ctx context.Context, id string) error
}

// NoteGatewayContact records that a request or a readiness probe of the gateway has reached this node.
func (r *Region) NoteGatewayContact() {
	if !r.gatewayContact.Load() { // spares concurrent requests a contended write
		r.gatewayContact.Store(true)
	}
}

func (st *state) noteContact() { st.peerContact.Store(true) }

// WritesBlocked reports whether this node leads, but has waited for longer than any earlier read lease can last,
// because too few voters have connected to it to prove that. See rule 7 in lease/DESIGN.md.
func (r *Region) WritesBlocked() bool {
	l := r.lessor.Load()
	return l != nil && r.ticks()-l.started > 2*lease.Length && l.awaitsPriorLeases()
}

// handOverWhenStuck transfers leadership whenever this node leads but cannot serve, until ctx is done.
func (r *Region) handOverWhenStuck(ctx context.Context, log successorChooser) {
	policy := &handover.Policy{Self: r.Leases.ID, Checks: handoverChecks}
	every(ctx, servingCheckInterval, func() {
		if l := r.lessor.Load(); l != nil {
			r.checkLeader(l, log, policy)
		} else if r.hasLease() {
			policy.Pass()
		}
	})
}

// checkLeader checks once whether this node can serve in the term of l, and hands over if policy says so.
func (r *Region) checkLeader(l *lessor, log successorChooser, policy *handover.Policy) {
	reached := r.gatewayContact.Swap(false)
	r.distance.Check(r.staleness() <= maxServingStaleness, reached)
	problem := r.leaderProblem(l, log.RespondingVoters(), reached)
	if problem == "" {
		policy.Pass()
		return
	}
	// A check fails only after a round trip to a majority. Voters that are merely slow thus slow the checks too.
	if err := r.Log.VerifyLeader(l.ctx); err != nil {
		return
	}
	successor := policy.Fail(l.term, log.RespondingVoters())
	if successor == "" {
		return
	}

	r.Logger.Warn("this leader cannot serve; transferring leadership", "reason", problem, "to", successor)
	err := log.TransferTo(l.ctx, successor)
	if err != nil && l.ctx.Err() == nil {
		r.Logger.Warn("failed to transfer leadership", "err", err)
	}
}

// leaderProblem returns why this leader has been unable to serve since the last call, or "". responding lists the other
// voters that respond to its heartbeats, and reached means that the gateway has reached it.
func (r *Region) leaderProblem(l *lessor, responding []string, reached bool) string {
	contacted := r.peerContact.Swap(false)
	heard := l.takeHeard()
	// A voter that gets no heartbeats keeps renewing its lease, but forgets its leader and forwards nothing.
	followed := slices.ContainsFunc(responding, func(id string) bool { return heard[id] })
	switch {
	case r.neighbours.Load().Voters <= 2: // a successor would need this node's vote, but cannot connect to it
		return ""
	case len(responding) == 0: // Raft is about to depose it
		return ""
	case l.awaitsPriorLeases():
		return "no majority of the voters has connected to it"
	case !reached && !contacted && !followed:
		return "neither a voter nor the gateway reaches it"
	}
	return ""
}
