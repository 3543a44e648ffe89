package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// notifyTransport notifies followers of each commit. hashicorp/raft sends the commit index only with the next
// entry or after Timeouts.Commit, and a timeout short enough for reads would dominate an idle Region's CPU usage.
//
// A notification is the empty AppendEntries request that the library would send after that timeout.
// eventlog/DESIGN.md has the safety argument.
type notifyTransport struct {
	Transport
	log   *Log
	batch uint64 // the most entries that Raft puts in one request

	mu sync.Mutex
	// accepted continues the last request that each follower accepted outside a pipeline. Raft opens a pipeline
	// after such a request, whose entries may commit before the pipeline has carried any.
	accepted  map[raft.ServerID]raft.AppendEntriesRequest
	postponed map[raft.ServerID]bool // the follower's last pipeline was not opened
}

func newNotifyTransport(inner Transport, l *Log) *notifyTransport {
	return &notifyTransport{
		Transport: inner,
		log:       l,
		batch:     uint64(l.cfg.raft().MaxAppendEntries),
		accepted:  map[raft.ServerID]raft.AppendEntriesRequest{},
		postponed: map[raft.ServerID]bool{},
	}
}

// emptyRequestAfter returns the request without entries that continues where a ends.
func emptyRequestAfter(a *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *a
	next.Entries = nil
	if n := len(a.Entries); n > 0 {
		next.PrevLogEntry = a.Entries[n-1].Index
		next.PrevLogTerm = a.Entries[n-1].Term
	}
	return next
}

// AppendEntries implements raft.Transport.
func (t *notifyTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	err := t.Transport.AppendEntries(id, to, args, resp)
	if isHeartbeat(args) {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		delete(t.postponed, id) // the follower may return with a new backlog
	} else if resp.Success {
		t.accepted[id] = emptyRequestAfter(args) // after the call, which removes the entries that it did not send
	}
	return err
}

// AppendEntriesPipeline implements raft.Transport.
//
// It postpones the pipeline of a follower that is more than one request behind. An idle leader sends a pipeline
// only one request per Timeouts.Commit, but sends the whole backlog without one. It never does so twice in a row,
// because a distant follower may need the pipeline to keep up with a busy leader.
func (t *notifyTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	<-t.log.started // t.log.raft is now set
	t.mu.Lock()
	next := t.accepted[id]
	postpone := !t.postponed[id] && t.log.raft.LastIndex() > next.PrevLogEntry+t.batch
	t.postponed[id] = postpone
	t.mu.Unlock()
	if postpone {
		return nil, raft.ErrPipelineReplicationNotSupported // Raft tries again after its next successful request
	}

	inner, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	if t.log.cfg.NoCommitNotifications {
		return inner, nil
	}
	p := &notifyPipeline{
		AppendPipeline: inner,
		log:            t.log,
		closed:         make(chan struct{}),
		sendLock:       make(chan struct{}, 1),
		next:           next,
	}
	p.notifier.Go(p.run)
	return p, nil
}

// notifyPipeline adds commit notifications to the requests that Raft sends to one follower.
type notifyPipeline struct {
	raft.AppendPipeline
	log      *Log
	closed   chan struct{}
	notifier sync.WaitGroup

	// sendLock serializes sends and guards next. It is a channel because a wait for a mutex would stall virtual
	// time under testing/synctest.
	sendLock chan struct{}
	next     raft.AppendEntriesRequest // continues the last request sent, and has its commit index
}

// AppendEntries implements raft.AppendPipeline.
func (p *notifyPipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	p.next = emptyRequestAfter(args)
	if _, ok := p.unsentCommit(); ok { // the other followers committed these entries after Raft built the request
		p.log.committed.Broadcast()
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// run notifies the follower after each commit, until the pipeline is closed.
func (p *notifyPipeline) run() {
	for {
		committed := p.log.committed.Wait()
		p.notify()
		select {
		case <-committed:
		case <-p.closed:
			return
		}
	}
}

// notify sends the commit index, unless an earlier request has carried it.
func (p *notifyPipeline) notify() {
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	index, ok := p.unsentCommit()
	if !ok {
		return
	}
	p.next.LeaderCommitIndex = index
	// An error closes the connection, so Raft's next request fails too and ends the pipeline.
	_, _ = p.AppendPipeline.AppendEntries(new(p.next), new(raft.AppendEntriesResponse))
}

// unsentCommit returns the index up to which the entries sent to the follower are committed, and whether to
// notify the follower of it. The caller holds sendLock.
func (p *notifyPipeline) unsentCommit() (index uint64, ok bool) {
	index = min(p.log.raft.CommitIndex(), p.next.PrevLogEntry)
	// A deposed leader also learns its successor's commit index, which refers to other entries. It learns the
	// successor's term first, so the term must be read after the index.
	sameTerm := p.log.raft.CurrentTerm() == p.next.Term
	return index, sameTerm && index > p.next.LeaderCommitIndex
}

// Close implements raft.AppendPipeline.
func (p *notifyPipeline) Close() error {
	close(p.closed)
	err := p.AppendPipeline.Close() // interrupts a notification that is being sent
	p.notifier.Wait()
	return err
}
