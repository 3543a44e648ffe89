package raftlog

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft receives a snapshot in its main loop, and without a deadline (installSnapshot in its raft.go). If the
// leader is cut off meanwhile, the follower neither votes nor accepts entries until the connection ends. A Region of
// three nodes would have no leader for that long.

var errSnapshotAbandoned = errors.New("the snapshot has stalled, and its sender no longer leads this node")

// abandonable returns a copy of an InstallSnapshot RPC whose data ends with an error once none has arrived for timeout,
// the sender's heartbeats have stopped too, and another RPC is waiting for Raft. A slow transfer from a live leader
// continues. So does one during an outage of this node's own link, because the next attempt would start from zero.
func abandonable(
	rpc raft.RPC, r *raft.Raft, timeout time.Duration, rpcWaiting func() bool, stopped <-chan struct{},
) raft.RPC {
	term := rpc.Command.(*raft.InstallSnapshotRequest).Term
	shouldAbandon := func() bool {
		senderLeads := r.CurrentTerm() == term && time.Since(r.LastContact()) < timeout
		return !senderLeads && rpcWaiting()
	}
	data := &abandonableReader{source: rpc.Reader, timeout: timeout, shouldAbandon: shouldAbandon}

	responses := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case response := <-responses:
			// After the response, the transport reads the next request from the same connection.
			data.reading.Wait()
			_, _ = io.Copy(io.Discard, rpc.Reader) // the transport meets any error again
			rpc.Respond(response.Response, response.Error)
		case <-stopped:
		}
	}()
	return raft.RPC{Command: rpc.Command, Reader: data, RespChan: responses}
}

// An abandonableReader reads in another goroutine, because an RPC does not expose its connection's deadline.
type abandonableReader struct {
	source        io.Reader
	timeout       time.Duration
	shouldAbandon func() bool // called after each timeout without data

	reading   sync.WaitGroup
	buffer    [32 << 10]byte // an abandoned read may still write here
	abandoned bool
}

// Read implements io.Reader.
func (a *abandonableReader) Read(p []byte) (int, error) {
	if a.abandoned {
		return 0, errSnapshotAbandoned
	}
	var n int
	done := make(chan error, 1)
	buffer := a.buffer[:min(len(p), len(a.buffer))]
	a.reading.Go(func() {
		var err error
		n, err = a.source.Read(buffer)
		done <- err
	})

	for !a.abandoned {
		select {
		case err := <-done:
			return copy(p, buffer[:n]), err
		case <-time.After(a.timeout):
			a.abandoned = a.shouldAbandon()
		}
	}
	return 0, errSnapshotAbandoned
}
