package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft reads a snapshot from the network in its main loop (installSnapshot in its raft.go), and meanwhile
// neither votes nor accepts entries. So, as in etcd, a snapshot is received completely before Raft sees it.
//
// It is written to the sink that Raft would have created, and Raft then gets that sink to commit. An install thus needs
// no second copy, and the state machine checks the data while it arrives.

const (
	// obsoleteCheckInterval is how long the file of a silent sender can outlast its use.
	obsoleteCheckInterval = time.Second
	progressInterval      = 10 * time.Second
)

var (
	errSuperseded = errors.New("a newer transfer of a snapshot has begun")
	errObsolete   = errors.New("the snapshot's sender is deposed, or its entries are applied")
)

// A snapshotReceiver receives the snapshots that leaders send, and stores at most one at a time.
type snapshotReceiver struct {
	log     *Log
	arrived chan raft.RPC // InstallSnapshot RPCs that no longer read from the network
	// slot is held by the transfer that has a sink. It is a channel because a wait for a mutex would stall virtual
	// time under testing/synctest.
	slot         chan struct{}
	cancelLatest context.CancelCauseFunc // used only by start
}

func newSnapshotReceiver(l *Log) *snapshotReceiver {
	return &snapshotReceiver{log: l, arrived: make(chan raft.RPC), slot: make(chan struct{}, 1)}
}

// start handles an InstallSnapshot RPC in the background. Calls must not be concurrent.
func (s *snapshotReceiver) start(rpc raft.RPC, request *raft.InstallSnapshotRequest) {
	ctx, cancel := context.WithCancelCause(s.log.ctx)
	if s.isObsolete(request) {
		cancel(errObsolete)
	} else {
		if s.cancelLatest != nil {
			s.cancelLatest(errSuperseded)
		}
		s.cancelLatest = cancel
	}

	go func() {
		defer cancel(nil)
		response := s.receive(ctx, request, rpc.Reader)
		rpc.Respond(response.Response, response.Error)
	}()
}

// isObsolete reports whether Raft would not install the snapshot. Once true, it stays true.
func (s *snapshotReceiver) isObsolete(request *raft.InstallSnapshotRequest) bool {
	return request.Term < s.log.raft.CurrentTerm() || request.LastLogIndex <= s.log.raft.AppliedIndex()
}

// receive installs the snapshot in body, and returns the response to its sender. It always reads body to its end,
// because the transport reads the next request from the same connection.
func (s *snapshotReceiver) receive(
	ctx context.Context, request *raft.InstallSnapshotRequest, body io.Reader,
) raft.RPCResponse {
	// A read from the network cannot be interrupted, but one from a pipe can.
	data, pipe := io.Pipe()
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		_, err := io.Copy(pipe, body)
		pipe.CloseWithError(err)
		_, _ = io.Copy(io.Discard, body) // the transport meets any error again
	}()
	go s.interruptIfUnwanted(ctx, request, pipe, drained)

	response, err := s.install(ctx, request, data)
	data.Close()
	if err != nil {
		s.log.cfg.Logger.Warn("discarded a Raft snapshot", "index", request.LastLogIndex, "err", err)
	}
	<-drained

	switch {
	case err == nil:
		return response
	case s.isObsolete(request): // the response needs no data
		return s.submit(request, strings.NewReader(""))
	default:
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{}, Error: err}
	}
}

// interruptIfUnwanted closes pipe once ctx is done or the snapshot is obsolete, unless all of it has arrived by then.
func (s *snapshotReceiver) interruptIfUnwanted(
	ctx context.Context, request *raft.InstallSnapshotRequest, pipe *io.PipeWriter, drained <-chan struct{},
) {
	for !s.isObsolete(request) {
		select {
		case <-time.After(obsoleteCheckInterval):
		case <-ctx.Done():
			pipe.CloseWithError(context.Cause(ctx))
			return
		case <-drained:
			return
		}
	}
	pipe.CloseWithError(errObsolete)
}

// install stores the snapshot in data, and then lets Raft install it. After an error, Raft has not seen it. No file
// remains unless Raft has committed it.
func (s *snapshotReceiver) install(
	ctx context.Context, request *raft.InstallSnapshotRequest, data io.Reader,
) (response raft.RPCResponse, err error) {
	select {
	case s.slot <- struct{}{}:
		defer func() { <-s.slot }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return response, context.Cause(ctx)
	}
	if s.isObsolete(request) { // the previous transfer may have installed it
		return response, errObsolete
	}
	if request.SnapshotVersion != raft.SnapshotVersionMax { // the only one that any release sends
		return response, fmt.Errorf("unsupported snapshot version %d", request.SnapshotVersion)
	}

	store := s.log.stores.snapshots
	members := raft.DecodeConfiguration(request.Configuration)
	sink, err := store.Create(request.SnapshotVersion, request.LastLogIndex, request.LastLogTerm,
		members, request.ConfigurationIndex, s.log.cfg.Transport)
	if err != nil {
		return response, err
	}
	defer func() { _ = sink.Cancel() }() // no effect after a commit; the next start removes what it leaves
	if err := s.fill(sink, request, data); err != nil {
		return response, err
	}

	store.received.Store(&receivedSink{SnapshotSink: sink, index: request.LastLogIndex})
	defer store.received.Store(nil)
	return s.submit(request, io.LimitReader(placeholder{}, request.Size)), nil
}

// fill copies the whole snapshot from data to sink, and logs its progress.
func (s *snapshotReceiver) fill(sink io.Writer, request *raft.InstallSnapshotRequest, data io.Reader) error {
	const chunk = 256 << 10
	var logged time.Time
	for done := int64(0); done < request.Size; {
		if time.Since(logged) >= progressInterval {
			s.log.cfg.Logger.Info("receiving a Raft snapshot",
				"index", request.LastLogIndex, "bytes", done, "size", request.Size)
			logged = time.Now()
		}
		n, err := io.CopyN(sink, data, min(chunk, request.Size-done))
		done += n
		if err != nil {
			return fmt.Errorf("after %d of %d bytes: %w", done, request.Size, err)
		}
	}
	return nil
}

// submit passes an InstallSnapshot RPC on to Raft, and waits until Raft is done with it.
func (s *snapshotReceiver) submit(request *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	select {
	case s.arrived <- raft.RPC{Command: request, Reader: data, RespChan: responses}:
	case <-s.log.stopped:
	}
	select {
	case response := <-responses:
		return response
	case <-s.log.stopped:
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{}, Error: raft.ErrRaftShutdown}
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
