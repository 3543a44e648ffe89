package region

import (
	"context"
	"time"
)

// A long election timeout lets Raft keep a leader whose round trips take seconds. Its Region's nodes are then often
// too stale to be ready. Such a leader invites the other voters to take over, and one that is near a majority starts
// an election. If none is, the leader stays: it can still write, whereas a successor might never satisfy rule 7 of
// lease/DESIGN.md.
//
// On such links, a dial outlasts Raft's leadership transfer. The votes on the time keep a connection open between any
// two voters, so they provide the measurements, and invitations use their connections.

// maxServingStaleness is the staleness up to which a node counts as serving. The gateway holds a request for three
// seconds while no node is ready, and a leader checks itself once a second.
const maxServingStaleness = maxCryptoStaleness + 2*time.Second

// inviter is a [Peers] that can call [Region.Invite] on another node.
type inviter interface {
	Invite(ctx context.Context, addr string, term uint64) error
}

// Invite asks this node to replace the leader of term, if it reaches a majority within a second. It does not wait.
func (r *Region) Invite(term uint64) {
	r.invitation.Store(term)
	r.clock.requestVote()
}

// noteDistance is called when the voter at addr has responded to v.
func (r *Region) noteDistance(ctx context.Context, v *clockVote, addr string) {
	if addr == r.Log.Leadership().Addr { // a successor needs a majority without the leader
		return
	}
	v.responded++
	if v.responded == v.quorum() {
		r.distance.Measure(v.sent, time.Since(v.sent) < maxRoundTrip)
		if v.invitation != 0 && r.distance.Near(v.sent) {
			r.wg.Go(func() { r.acceptInvitation(ctx, v.invitation) })
		}
	}
	l := r.lessor.Load()
	if l != nil && v.responded >= v.quorum() && r.distance.TooFar() {
		r.wg.Go(func() { r.sendInvitation(ctx, addr, l.term) })
	}
}

// sendInvitation invites the voter at addr to end term.
func (r *Region) sendInvitation(ctx context.Context, addr string, term uint64) {
	peers, ok := r.Peers.(inviter)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxRequestTime)
	defer cancel()
	_ = peers.Invite(ctx, addr, term) // the next vote repeats it
}

// acceptInvitation starts an election, unless term has ended, or a lease shows that the leader's links have recovered.
func (r *Region) acceptInvitation(ctx context.Context, term uint64) {
	if r.Leases == nil || r.ClockHealth().Outvoted {
		return
	}
	rank, isVoter := r.campaignRank(r.Log.Leadership().ID)
	if !isVoter {
		return
	}
	sleep(ctx, time.Duration(rank+1)*maxRoundTrip)
	if ctx.Err() == nil && r.Log.Term() == term && !r.hasLease() {
		r.Logger.Warn("the leader's links are too slow for it to serve; starting an election")
		r.Leases.Campaign()
	}
}
