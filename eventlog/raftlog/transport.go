package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// Transport is a raft.Transport that also supports pre-vote and Close.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// maxPipelinedRPCs limits the RPCs to one follower whose responses have not been consumed. It far
// exceeds normal use. After a rejection Raft stops reading responses but may send several more
// RPCs, one of which may be split per entry. Without room for those responses, replication to the
// follower and shutdown would deadlock.
const maxPipelinedRPCs = 64 + maxAppendEntries

// maxPooled limits the idle connections to one node.
const maxPooled = 4

// RPC timeouts and size limits. The base timeout is short so that failed peers are detected
// quickly; large transfers get extra time.
const (
	rpcTimeout    = 2 * time.Second
	minBandwidth  = 32 << 10         // slowest supported link, in bytes per second
	maxChunkBytes = 2 * minBandwidth // entry bytes per RPC; the slowest link carries them within rpcTimeout
	diskTimeout   = 30 * time.Second // allowance for the follower's disk; a snapshot needs a dozen fsyncs
)

// Network is a [Transport] over a raft.StreamLayer that tolerates slow links. It splits large
// AppendEntries batches to fit the RPC timeout, and scales the timeout for snapshots and oversized
// entries.
type Network struct {
	*raft.NetworkTransport
	stream   raft.StreamLayer
	resolver AddressResolver
	timeout  time.Duration // of one RPC
	log      *slog.Logger
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
}

// NewTransport returns a Raft transport over stream that looks up each node's current address with
// resolver, if it is not nil. Its RPC timeout grows with t.Election.
func (t Timeouts) NewTransport(stream raft.StreamLayer, resolver AddressResolver, log *slog.Logger) *Network {
	timeout := t.scale(rpcTimeout)
	ctx, cancel := context.WithCancel(context.Background())
	stream = closingStream{stream, ctx}
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream, MaxPool: maxPooled, MaxRPCsInFlight: maxPipelinedRPCs, Timeout: timeout, Logger: Logger(log),
	})
	n := &Network{stream: stream, resolver: resolver, timeout: timeout, log: log, NetworkTransport: inner}
	n.ctx, n.cancel = ctx, cancel
	return n
}

// Close implements raft.WithClose. It fails the outgoing RPCs that are in flight.
func (n *Network) Close() error {
	n.cancel()
	return n.NetworkTransport.Close()
}

// nextChunk returns the count and total size of the leading entries that fit in one RPC, always
// including the first. Raft itself limits only the count.
func nextChunk(entries []*raft.Log) (n, size int) {
	for ; n < len(entries) && (n == 0 || size+len(entries[n].Data) <= maxChunkBytes); n++ {
		size += len(entries[n].Data)
	}
	return n, size
}

// AppendEntries implements raft.Transport. It truncates args.Entries to one chunk. Raft resumes
// after the last entry left in args (see replicateTo and updateLastAppended in its replication.go),
// so the remainder is sent next.
func (n *Network) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	to = n.resolver.resolve(id, to)
	sent, size := nextChunk(args.Entries)
	args.Entries = args.Entries[:sent]
	send := func(t *raft.NetworkTransport) error { return t.AppendEntries(id, to, args, resp) }
	switch {
	case isHeartbeat(args):
		return send(n.NetworkTransport)
	case size <= maxChunkBytes:
		return n.retryPooled(func() error { return send(n.NetworkTransport) })
	default:
		return n.sendLarge(int64(size), send)
	}
}

// RequestVote implements raft.Transport.
func (n *Network) RequestVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	to = n.resolver.resolve(id, to)
	return n.retryPooled(func() error { return n.NetworkTransport.RequestVote(id, to, args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (n *Network) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	to = n.resolver.resolve(id, to)
	return n.retryPooled(func() error { return n.NetworkTransport.RequestPreVote(id, to, args, resp) })
}

// retryPooled repeats an idempotent RPC that fails before its timeout, until it has had a new connection. Raft keeps
// idle connections to a peer that has since restarted, and each failure discards one of them. Without this, a failed
// vote would wait for the next election, and failed entries for the next heartbeat.
func (n *Network) retryPooled(send func() error) (err error) {
	start := time.Now()
	for range maxPooled + 1 {
		err = send()
		if err == nil || time.Since(start) >= n.timeout {
			break
		}
	}
	return err
}

// TimeoutNow implements raft.Transport.
func (n *Network) TimeoutNow(
	id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return n.NetworkTransport.TimeoutNow(id, n.resolver.resolve(id, to), args, resp)
}

// AppendEntriesPipeline implements raft.Transport. If one entry is too large for the RPC timeout,
// the pipeline fails and Raft falls back to AppendEntries, which allows more time.
func (n *Network) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := n.NetworkTransport.AppendEntriesPipeline(id, n.resolver.resolve(id, to))
	if err != nil {
		return nil, err
	}
	return chunkedPipeline{p}, nil
}

// chunkedPipeline splits a large AppendEntries request into several RPCs. This is safe because Raft
// handles each response together with its own request (see pipelineDecode in its replication.go).
type chunkedPipeline struct{ raft.AppendPipeline }

// AppendEntries implements raft.AppendPipeline.
func (p chunkedPipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	for n, _ := nextChunk(args.Entries); n < len(args.Entries); n, _ = nextChunk(args.Entries) {
		first, last := *args, args.Entries[n-1]
		first.Entries = args.Entries[:n]
		if _, err := p.AppendPipeline.AppendEntries(&first, new(raft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		args.Entries = args.Entries[n:]
		args.PrevLogEntry = last.Index
		args.PrevLogTerm = last.Term
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// InstallSnapshot implements raft.Transport.
func (n *Network) InstallSnapshot(
	id raft.ServerID,
	to raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	to = n.resolver.resolve(id, to)
	return n.sendLarge(args.Size, func(t *raft.NetworkTransport) error {
		return t.InstallSnapshot(id, to, args, resp, data)
	})
}

// sendLarge runs send on a dedicated connection with a timeout that grows with size, in bytes.
// Raft's transport has one fixed timeout for everything except very large snapshots.
func (n *Network) sendLarge(size int64, send func(*raft.NetworkTransport) error) error {
	timeout := diskTimeout + time.Duration(size/minBandwidth)*time.Second
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	dedicated := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: dialer{n.stream, ctx, n.timeout},
		Logger: Logger(n.log),
	})
	defer dedicated.Close()
	err := send(dedicated)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("sending %d bytes timed out after %v: %w", size, timeout, err)
	}
	return err
}

// dialer is an outbound-only raft.StreamLayer whose connections close when ctx is done.
type dialer struct {
	raft.StreamLayer
	ctx     context.Context
	timeout time.Duration
}

// Dial implements raft.StreamLayer.
func (d dialer) Dial(to raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	conn, err := d.StreamLayer.Dial(to, d.timeout)
	if err == nil {
		context.AfterFunc(d.ctx, func() { conn.Close() })
	}
	return conn, err
}

// Accept implements net.Listener.
func (d dialer) Accept() (net.Conn, error) {
	<-d.ctx.Done()
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (dialer) Close() error { return nil }
