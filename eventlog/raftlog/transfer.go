package raftlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// Transfer tries to hand leadership to another node. It implements eventlog.Log.
func (l *Log) Transfer(ctx context.Context) error {
	if err := l.await(ctx, func() raft.Future { return resolvedFuture{l.transfer()} }); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

// resolvedFuture is a raft.Future whose result is already known.
type resolvedFuture struct{ err error }

// Error implements raft.Future.
func (f resolvedFuture) Error() error { return f.err }

// transfer uses hashicorp/raft's leadership transfer at most once per term, and forces an election after that.
//
// A transfer that times out can leave a request in a follower's one-slot queue (triggerDeferErrorCh in the
// library's raft.go). The next transfer blocks on that queue, and forever if the term ends first. The library then
// rejects this node's appends in all later terms, because a transfer is still in progress. Each term has new
// queues, so its first transfer cannot block.
func (l *Log) transfer() error {
	term := l.raft.CurrentTerm()
	if l.raft.State() != raft.Leader {
		return eventlog.ErrNotLeader
	}
	busy := l.transferring.Swap(true)
	if busy {
		return raft.ErrLeadershipTransferInProgress
	}
	defer l.transferring.Store(false)

	if term <= l.transferTerm {
		return l.forceElection(term)
	}
	err := l.raft.LeadershipTransfer().Error()
	l.transferTerm = l.raft.CurrentTerm() // Raft may have served the request in a later term than term
	return err
}

// forceElection ends term by making the voter that has responded last start an election. Raft's own choice is the
// first voter with the longest log, even if that node is down. A voter that lags loses the election, but still
// ends the term.
func (l *Log) forceElection(term uint64) error {
	voters := l.voters()
	if len(voters) == 1 && voters[0].ID == l.cfg.ID {
		// The others were removed since the first transfer, which may have failed a commit. The caller then
		// needs a new term before it can append again.
		l.Campaign()
		return l.awaitTermEnd(term)
	}

	to, ok := l.confirmations.lastResponder(voters)
	if !ok {
		return errors.New("no other voter has responded")
	}
	id, addr := raft.ServerID(to.ID), raft.ServerAddress(to.Addr)
	if err := l.cfg.Transport.TimeoutNow(id, addr, timeoutNowRequest(), new(raft.TimeoutNowResponse)); err != nil {
		return fmt.Errorf("ask %s to start an election: %w", to.ID, err)
	}
	return l.awaitTermEnd(term)
}

// awaitTermEnd waits up to an election timeout until this node no longer leads term.
func (l *Log) awaitTermEnd(term uint64) error {
	timeout := time.After(l.cfg.Timeouts.Election)
	for {
		changed := l.confirmations.changed.Wait()
		if !l.leads(term) {
			return nil
		}
		select {
		case <-changed:
		case <-timeout:
			return errors.New("the election did not start in time")
		case <-l.ctx.Done():
			return eventlog.ErrClosed
		}
	}
}
