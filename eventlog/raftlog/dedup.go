package raftlog

import (
	"time"

	"github.com/hashicorp/raft"
)

// dedupTransport drops redundant empty AppendEntries RPCs. hashicorp/raft resends the commit index
// to every follower once per Timeouts.Commit. A short interval keeps followers current, but the
// repeats would dominate an idle Region's CPU usage.
type dedupTransport struct {
	Transport
	interval time.Duration // how often Raft resends the commit index
}

// AppendEntriesPipeline implements raft.Transport.
func (t dedupTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return &dedupPipeline{AppendPipeline: p, interval: t.interval}, nil
}

// dedupPipeline drops redundant empty AppendEntries RPCs to one follower.
type dedupPipeline struct {
	raft.AppendPipeline
	interval time.Duration
	commit   uint64 // commit index last sent to the follower
	lastSent time.Time
	lastCall time.Time // when Raft last called AppendEntries
}

// resendEvery is the number of commit intervals after which an unchanged commit index is sent
// again. Resending is necessary because a restarted follower forgets the commit index, and it must
// be frequent because the responses renew the leader's lease when load delays heartbeats.
const resendEvery = 3

// AppendEntries implements raft.AppendPipeline. Returning a nil future is safe because Raft ignores
// it. An RPC that follows the previous one within the commit interval is never dropped: during a
// leadership transfer, Raft sends back to back in a busy loop until the follower has caught up.
func (p *dedupPipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	now := time.Now()
	periodic := now.Sub(p.lastCall) >= p.interval
	p.lastCall = now
	redundant := len(args.Entries) == 0 && args.LeaderCommitIndex == p.commit
	if periodic && redundant && now.Sub(p.lastSent) < resendEvery*p.interval {
		return nil, nil
	}
	p.commit, p.lastSent = args.LeaderCommitIndex, now
	return p.AppendPipeline.AppendEntries(args, resp)
}
