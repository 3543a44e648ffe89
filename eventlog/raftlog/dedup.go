package raftlog

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/wake"
)

// dedupTransport drops redundant empty AppendEntries RPCs. hashicorp/raft resends the commit index
// to every follower once per Timeouts.Commit. A short interval keeps followers current, but the
// repeats would dominate an idle Region's CPU usage. Once a follower is up to date, the transport also
// parks Raft's replication goroutine, whose timer would otherwise keep waking the process.
type dedupTransport struct {
	Transport
	interval time.Duration     // how often Raft resends the commit index
	park     func(last uint64) // blocks while the log ends at index last; see Log.park
}

// AppendEntriesPipeline implements raft.Transport.
func (t dedupTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return &dedupPipeline{AppendPipeline: p, interval: t.interval, park: t.park}, nil
}

// dedupPipeline drops redundant empty AppendEntries RPCs to one follower.
type dedupPipeline struct {
	raft.AppendPipeline
	interval time.Duration
	park     func(last uint64)
	commit   uint64 // commit index last sent to the follower
	lastSent time.Time
	lastCall time.Time // when Raft last called AppendEntries
}

// resendEvery is the number of commit intervals after which an unchanged commit index is sent
// again, unless the goroutine is parked. The responses renew the leader's lease when load delays
// heartbeats.
const resendEvery = 3

// AppendEntries implements raft.AppendPipeline. Returning a nil future is safe because Raft ignores
// it. An RPC that follows the previous one within the commit interval is never dropped: during a
// leadership transfer, Raft sends back to back in a busy loop until the follower has caught up.
func (p *dedupPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	now := time.Now()
	periodic := now.Sub(p.lastCall) >= p.interval
	p.lastCall = now
	if periodic && len(args.Entries) == 0 && args.LeaderCommitIndex == p.commit && now.Sub(p.lastSent) < resendEvery*p.interval {
		if args.LeaderCommitIndex == args.PrevLogEntry { // the whole log was sent and is committed
			// args may be outdated afterwards, so leave the next RPC to Raft's next call.
			p.park(args.PrevLogEntry)
		}
		return nil, nil
	}
	p.commit, p.lastSent = args.LeaderCommitIndex, now
	return p.AppendPipeline.AppendEntries(args, resp)
}

// maxPark limits how long a replication goroutine is parked. It must send the commit index again
// eventually, because a follower that restarted unnoticed has forgotten it.
const maxPark = time.Second

// park blocks a replication goroutine while the log ends at index last. It returns early if Raft has
// other work for that goroutine: a change of role, a follower that failed a heartbeat, a leadership
// transfer or a shutdown. Heartbeats have their own goroutine and continue.
func (l *Log) park(last uint64) {
	grown, unparked := l.stores.grown.Wait(), l.unpark.Wait()
	if index, err := l.stores.log.LastIndex(); err != nil || index != last {
		return
	}
	select {
	case <-grown:
	case <-unparked:
	case <-l.ctx.Done():
	case <-wake.Tick(maxPark):
	}
}
