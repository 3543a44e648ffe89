package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft reads a snapshot from the network in its main loop (installSnapshot in its raft.go), and meanwhile
// neither votes nor accepts entries. So, as in etcd, a snapshot is received completely before Raft sees it.
//
// It is written to the sink that Raft would have created, and Raft then gets that sink to commit. An install thus needs
// no second copy, and the state machine checks the data while it arrives.

const (
	pollInterval     = 50 * time.Millisecond // for Raft's term, leader and applied index
	progressInterval = 10 * time.Second
	// silenceLimit is how long a transfer may make no progress while its sender's entries wait for it. Only its
	// connection may be dead, or TCP may be about to retransmit after an outage.
	silenceLimit = 4 * time.Second
)

var (
	errSuperseded = errors.New("a newer transfer of a snapshot has begun")
	errObsolete   = errors.New("the snapshot's sender is deposed, or its entries are applied")
	errSilent     = errors.New("the transfer makes no progress, although its sender is reachable")
	errReceiving  = errors.New("the follower is still receiving this node's snapshot from an earlier term")
)

// A snapshotReceiver receives the snapshots that leaders send, and stores at most one at a time.
type snapshotReceiver struct {
	log     *Log
	arrived chan raft.RPC // InstallSnapshot RPCs that no longer read from the network
	// slot is held by the transfer that has a sink. It is a channel because a wait for a mutex would stall virtual
	// time under testing/synctest.
	slot   chan struct{}
	latest atomic.Pointer[incomingSnapshot] // the only transfer that may be stored
}

// An incomingSnapshot is one transfer of a snapshot.
type incomingSnapshot struct {
	*raft.InstallSnapshotRequest
	rpc            raft.RPC
	ctx            context.Context // done once the transfer is discarded or installed
	cancel         context.CancelCauseFunc
	preventDiscard func() bool // prevents the discarding of the transfer, unless that has begun
	storedBytes    atomic.Int64
}

func (in *incomingSnapshot) sender() raft.ServerID { return raft.ServerID(in.ID) }

func newSnapshotReceiver(l *Log) *snapshotReceiver {
	return &snapshotReceiver{log: l, arrived: make(chan raft.RPC), slot: make(chan struct{}, 1)}
}

// start handles an InstallSnapshot RPC in the background. Calls must not be concurrent.
func (s *snapshotReceiver) start(rpc raft.RPC, request *raft.InstallSnapshotRequest) {
	ctx, cancel := context.WithCancelCause(s.log.ctx)
	in := &incomingSnapshot{InstallSnapshotRequest: request, rpc: rpc, ctx: ctx, cancel: cancel}
	in.preventDiscard = context.AfterFunc(ctx, func() {
		s.log.cfg.Logger.Warn("discarded a Raft snapshot", "index", in.LastLogIndex, "err", context.Cause(ctx))
		rpc.Respond(&hangUp{}, context.Cause(ctx)) // which also ends a read from the connection
	})

	switch {
	case s.termEnded(in):
		cancel(errObsolete)
	case s.isApplied(in):
		go in.cancelWhen(s.termEnded)
		go func() { cancel(s.skip(in)) }()
	default:
		older := s.latest.Swap(in)
		if older != nil {
			older.cancel(errSuperseded)
		}
		go in.cancelWhen(s.isObsolete)
		go func() { cancel(s.install(in)) }()
	}
}

// precedingTransfer returns the running transfer that the sender of request began before its re-election, if any.
//
// A leader that needs this node for its quorum is re-elected after each outage of their link, and forgets its transfer.
// If Raft rejected its entries, it would start over, and might never complete a long transfer.
func (s *snapshotReceiver) precedingTransfer(request *raft.AppendEntriesRequest) *incomingSnapshot {
	in := s.latest.Load()
	if in == nil || in.ctx.Err() != nil || isHeartbeat(request) {
		return nil
	}
	if raft.ServerID(request.ID) != in.sender() || request.Term <= in.Term {
		return nil
	}
	return in
}

// postpone fails an AppendEntries RPC, which its sender then repeats. It discards in if that stays silent.
func (s *snapshotReceiver) postpone(rpc raft.RPC, in *incomingSnapshot) {
	stored := in.storedBytes.Load()
	limit := max(silenceLimit, s.log.cfg.Timeouts.scale(rpcTimeout))
	time.AfterFunc(limit, func() {
		if in.storedBytes.Load() == stored {
			in.cancel(errSilent)
		}
	})
	select {
	case <-in.ctx.Done():
	case <-time.After(rpcTimeout / 2): // paces the sender, and keeps its connection open
	}
	rpc.Respond(&raft.AppendEntriesResponse{}, errReceiving)
}

func (s *snapshotReceiver) termEnded(in *incomingSnapshot) bool {
	return in.Term < s.log.raft.CurrentTerm()
}

func (s *snapshotReceiver) isApplied(in *incomingSnapshot) bool {
	return in.LastLogIndex <= s.log.raft.AppliedIndex()
}

// isObsolete reports whether a transfer is of no further use. A snapshot holds only committed entries, so one that is
// being stored outlasts its term, until another node leads.
func (s *snapshotReceiver) isObsolete(in *incomingSnapshot) bool {
	_, leader := s.log.raft.LeaderWithID()
	hasSuccessor := s.termEnded(in) && leader != "" && leader != in.sender()
	return hasSuccessor || s.isApplied(in)
}

func (in *incomingSnapshot) cancelWhen(isObsolete func(*incomingSnapshot) bool) {
	for !isObsolete(in) {
		select {
		case <-time.After(pollInterval):
		case <-in.ctx.Done():
			return
		}
	}
	in.cancel(errObsolete)
}

// skip acknowledges a snapshot whose entries are applied. Its sender reads no response until it has sent all data.
func (s *snapshotReceiver) skip(in *incomingSnapshot) error {
	if _, err := io.CopyN(io.Discard, in.rpc.Reader, in.Size); err != nil {
		return err
	}
	s.submit(in, in.InstallSnapshotRequest, strings.NewReader(""))
	return nil
}

// install stores the snapshot, and then lets Raft install it. After an error, Raft has not seen it. No file remains
// unless Raft has committed it.
func (s *snapshotReceiver) install(in *incomingSnapshot) error {
	if in.SnapshotVersion != raft.SnapshotVersionMax { // the only one that any release sends
		return fmt.Errorf("unsupported snapshot version %d", in.SnapshotVersion)
	}
	select {
	case s.slot <- struct{}{}:
	case <-in.ctx.Done():
		return context.Cause(in.ctx)
	}
	defer func() { <-s.slot }()

	store := s.log.stores.snapshots
	members := raft.DecodeConfiguration(in.Configuration)
	sink, err := store.Create(in.SnapshotVersion, in.LastLogIndex, in.LastLogTerm,
		members, in.ConfigurationIndex, s.log.cfg.Transport)
	if err != nil {
		return err
	}
	defer func() { _ = sink.Cancel() }() // no effect after a commit; the next start removes what it leaves
	if err := s.copyToSink(sink, in); err != nil {
		return err
	}
	request, err := s.inCurrentTerm(in)
	if err != nil {
		return err
	}

	store.received.Store(&receivedSink{SnapshotSink: sink, index: in.LastLogIndex})
	defer store.received.Store(nil)
	s.submit(in, request, io.LimitReader(placeholder{}, in.Size))
	return nil
}

// inCurrentTerm returns the request as its sender would send it now, because Raft rejects one of an earlier term. If
// the term has ended, it waits until the sender leads again.
func (s *snapshotReceiver) inCurrentTerm(in *incomingSnapshot) (*raft.InstallSnapshotRequest, error) {
	request := *in.InstallSnapshotRequest
	for {
		term := s.log.raft.CurrentTerm()
		_, leader := s.log.raft.LeaderWithID()
		if request.Term >= term || leader == in.sender() {
			request.Term = max(request.Term, term)
			return &request, nil
		}
		select {
		case <-time.After(pollInterval):
		case <-in.ctx.Done():
			return nil, context.Cause(in.ctx)
		}
	}
}

// copyToSink copies the whole snapshot to sink, and logs its progress.
func (s *snapshotReceiver) copyToSink(sink io.Writer, in *incomingSnapshot) error {
	buffer := make([]byte, 32<<10)
	var logged time.Time
	for done := int64(0); done < in.Size; {
		if time.Since(logged) >= progressInterval {
			s.log.cfg.Logger.Info("receiving a Raft snapshot", "index", in.LastLogIndex, "bytes", done, "size", in.Size)
			logged = time.Now()
		}
		n, err := io.ReadAtLeast(in.rpc.Reader, buffer[:min(int64(len(buffer)), in.Size-done)], 1)
		if err == nil {
			_, err = sink.Write(buffer[:n])
		}
		if err != nil {
			return fmt.Errorf("after %d of %d bytes: %w", done, in.Size, err)
		}
		done = in.storedBytes.Add(int64(n))
	}
	return nil
}

// submit passes request on to Raft, unless in has been discarded, and waits until Raft has responded to the sender.
func (s *snapshotReceiver) submit(in *incomingSnapshot, request *raft.InstallSnapshotRequest, data io.Reader) {
	kept := in.preventDiscard()
	if !kept {
		return
	}
	responses := make(chan raft.RPCResponse, 1)
	select {
	case s.arrived <- raft.RPC{Command: request, Reader: data, RespChan: responses}:
	case <-s.log.stopped:
	}
	select {
	case response := <-responses:
		in.rpc.Respond(response.Response, response.Error)
	case <-s.log.stopped:
	}
}

// close waits until no transfer has a file. Raft must have stopped.
func (s *snapshotReceiver) close() { s.slot <- struct{}{} }

// A receivedSink already holds a whole snapshot. Raft insists on copying as many bytes as the request announces, so it
// reads them from a placeholder, and the sink ignores them.
type receivedSink struct {
	raft.SnapshotSink
	index uint64
}

// Write implements io.Writer.
func (receivedSink) Write(b []byte) (int, error) { return len(b), nil }

// placeholder is an endless reader that leaves the caller's buffer as it is.
type placeholder struct{}

// Read implements io.Reader.
func (placeholder) Read(b []byte) (int, error) { return len(b), nil }

// hangUp is a response that cannot be encoded, which is the only way to make the library's transport close a
// connection. It would otherwise read the rest of a snapshot as the next request. Discarding that rest instead would
// take a slow link from the next transfer, and from the heartbeats.
type hangUp struct{}

var errHangUp = errors.New("closing the connection of a discarded snapshot")

// isHangUp reports whether an argument of a log message is the encoder's error for a hangUp.
func isHangUp(arg any) bool {
	wrapper, ok := arg.(interface{ Cause() error }) // go-msgpack's errors have no Unwrap
	return ok && errors.Is(wrapper.Cause(), errHangUp)
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (*hangUp) MarshalBinary() ([]byte, error) { return nil, errHangUp }

// UnmarshalBinary implements encoding.BinaryUnmarshaler, without which the encoder ignores MarshalBinary.
func (*hangUp) UnmarshalBinary([]byte) error { return errHangUp }
