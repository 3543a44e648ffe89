package raftlog

import "github.com/hashicorp/raft"

// heartbeatTransport passes incoming heartbeats through [Log.receiveHeartbeat].
type heartbeatTransport struct {
	Transport
	log *Log
}

// SetHeartbeatHandler implements raft.Transport.
func (t heartbeatTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) { t.log.receiveHeartbeat(rpc, handle) })
}

// receiveHeartbeat runs on a transport goroutine, where hashicorp/raft handles heartbeats so that a slow
// disk does not delay them.
//
// That is safe only for a heartbeat that changes neither the term nor the role. Otherwise it races with
// Raft's main loop: a deposed leader could append an entry under its successor's term, and two stalled
// writes of the term could finish in the wrong order. Such a heartbeat goes to the main loop instead.
func (l *Log) receiveHeartbeat(rpc raft.RPC, handle func(raft.RPC)) {
	select {
	case <-l.started: // l.raft is now set
	case <-l.ctx.Done():
		return
	}
	term := rpc.Command.(*raft.AppendEntriesRequest).Term
	l.heartbeatLock <- struct{}{}
	following := l.raft.State() == raft.Follower
	current := l.raft.CurrentTerm()
	keepsTermAndRole := term < current || (term == current && following)
	if keepsTermAndRole {
		handle(rpc)
	}
	<-l.heartbeatLock
	if keepsTermAndRole {
		return
	}
	select {
	case l.rpcs <- rpc:
		return
	default:
	}
	// The main loop is busy, and may be waiting for a stalled disk. Record the heartbeat's term before
	// blocking, so that this node does not meanwhile report the leader of an earlier term as current.
	l.noteTerm(term)
	select {
	case l.rpcs <- rpc:
	case <-l.ctx.Done():
	}
}

// awaitHeartbeat holds up Raft's main loop, which has just made this node a candidate, until no transport
// goroutine handles a heartbeat for the former follower. That goroutine could otherwise see the candidate, and
// store the heartbeat's term after the main loop has stored the next one.
func (l *Log) awaitHeartbeat() {
	l.heartbeatLock <- struct{}{}
	<-l.heartbeatLock
}

// startShutdown shuts Raft down between two heartbeats. A transport goroutine that saw the node leave the role of
// follower would store the term, and Raft does not wait for that goroutine before the stores are closed.
func (l *Log) startShutdown() raft.Future {
	l.heartbeatLock <- struct{}{}
	defer func() { <-l.heartbeatLock }()
	return l.raft.Shutdown()
}

// noteTerm records that term has a leader, so that this node stops announcing that of an earlier term.
func (l *Log) noteTerm(term uint64) {
	for {
		old := l.heartbeatTerm.Load()
		if term <= old || l.heartbeatTerm.CompareAndSwap(old, term) {
			break
		}
	}
	select {
	case l.stateChanged <- raft.Observation{}:
	default: // a wake-up is pending
	}
}
