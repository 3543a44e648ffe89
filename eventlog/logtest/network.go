package logtest

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Network is an in-memory network of Raft transports. It is safe for concurrent use.
type Network struct {
	latency    func() time.Duration
	mu         sync.Mutex
	transports map[raft.ServerAddress]*transport
}

// NewNetwork returns an empty network that delays each message by latency(), or not at all if
// latency is nil. The delay lets a synctest test crash a node between a request and its response.
func NewNetwork(latency func() time.Duration) *Network {
	return &Network{latency: latency, transports: map[raft.ServerAddress]*transport{}}
}

// Transport returns a new transport for the server at addr, replacing any previous one.
func (n *Network) Transport(addr string) raft.LoopbackTransport {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, inner := raft.NewInmemTransport(raft.ServerAddress(addr))
	t := &transport{InmemTransport: inner, net: n}
	n.transports[raft.ServerAddress(addr)] = t
	for a, other := range n.transports {
		if a != raft.ServerAddress(addr) {
			other.Connect(raft.ServerAddress(addr), inner)
			inner.Connect(a, other.InmemTransport)
		}
	}
	return t
}

// Partition isolates a server from the network and drops its in-flight messages.
func (n *Network) Partition(addr string) { n.setPartitioned(addr, true) }

// Heal reconnects a server that was partitioned by Partition.
func (n *Network) Heal(addr string) { n.setPartitioned(addr, false) }

func (n *Network) setPartitioned(addr string, partitioned bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.transports[raft.ServerAddress(addr)].partitioned = partitioned
}

// transport is one server's endpoint on a Network. A restarted server gets a new transport.
type transport struct {
	*raft.InmemTransport
	net         *Network
	partitioned bool // guarded by net.mu
}

var _ raft.WithPreVote = (*transport)(nil)

var errPartitioned = errors.New("network partitioned")

// call simulates an RPC round trip around f. The caller cannot tell a lost response from a lost
// request.
func (t *transport) call(to raft.ServerAddress, f func() error) error {
	peer, err := t.deliver(to, nil)
	if err != nil {
		return err
	}
	if err := f(); err != nil {
		return err
	}
	_, err = t.deliver(to, peer)
	return err
}

// deliver simulates one direction of an RPC. For a response, expected is the peer that received the
// request; the response is dropped if either end has restarted.
func (t *transport) deliver(to raft.ServerAddress, expected *transport) (*transport, error) {
	if t.net.latency != nil {
		time.Sleep(t.net.latency())
	}
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	peer := t.net.transports[to]
	switch {
	case t.partitioned || peer == nil || peer.partitioned:
		return nil, errPartitioned
	case t.net.transports[t.LocalAddr()] != t || (expected != nil && expected != peer):
		return nil, errPartitioned
	}
	return peer, nil
}

// AppendEntriesPipeline implements raft.Transport. Pipelining is disabled so that every RPC is
// subject to the simulated latency and partitions.
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	return t.call(to, func() error { return t.InmemTransport.AppendEntries(id, to, args, resp) })
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return t.call(to, func() error { return t.InmemTransport.RequestVote(id, to, args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return t.call(to, func() error { return t.InmemTransport.RequestPreVote(id, to, args, resp) })
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(
	id raft.ServerID,
	to raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	return t.call(to, func() error { return t.InmemTransport.InstallSnapshot(id, to, args, resp, data) })
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(
	id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return t.call(to, func() error { return t.InmemTransport.TimeoutNow(id, to, args, resp) })
}

// InstallSnapshot sends an arbitrary snapshot to the server at addr, simulating a faulty leader.
func (n *Network) InstallSnapshot(addr string, req *raft.InstallSnapshotRequest, body io.Reader) error {
	n.mu.Lock()
	peer := n.transports[raft.ServerAddress(addr)]
	n.mu.Unlock()
	_, from := raft.NewInmemTransport("nowhere")
	from.Connect(raft.ServerAddress(addr), peer.InmemTransport)
	var resp raft.InstallSnapshotResponse
	err := from.InstallSnapshot("", raft.ServerAddress(addr), req, &resp, body)
	if err == nil && !resp.Success {
		err = errors.New("refused")
	}
	return err
}

// RequestVote sends a RequestVote RPC from candidate to addr and reports whether the vote was
// granted.
func (n *Network) RequestVote(addr, candidate string, term uint64) (granted bool, err error) {
	n.mu.Lock()
	peer := n.transports[raft.ServerAddress(addr)]
	n.mu.Unlock()
	_, from := raft.NewInmemTransport(raft.ServerAddress(candidate))
	from.Connect(raft.ServerAddress(addr), peer.InmemTransport)
	var resp raft.RequestVoteResponse
	err = from.RequestVote("", raft.ServerAddress(addr), &raft.RequestVoteRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax,
			ID:              []byte(candidate),
			Addr:            []byte(candidate),
		},
		Term:               term,
		LastLogTerm:        term,
		LastLogIndex:       1 << 32,
		LeadershipTransfer: true,
	}, &resp)
	return resp.Granted, err
}
