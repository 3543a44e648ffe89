// Package nodenet keeps the ports of a single-process cluster's nodes in memory.
//
// The nodes keep the addresses in cluster.json, but no operating system port is bound for them unless
// [Server.OpenPorts] asks for it. The process that runs them uses a [Server] as its network. Other
// processes, such as CLI commands, use a [Client], which reaches the nodes through a Unix socket in
// the data directory. Both use TCP for all other addresses, such as those of the gateway and of
// external key stores.
//
// On the socket, a client sends a node address and a newline. The server responds with one byte and
// then relays the connection, or closes it if the node is not listening.
package nodenet

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// Supports reports whether a cluster's nodes can be in memory, which requires that no other machine
// connects to them.
func Supports(file *layout.Cluster) bool {
	return file.ListenPeers == "" && len(file.LocalNodes()) == len(file.Nodes())
}

// InMemory reports whether n leads to nodes that have no operating system ports.
func InMemory(n network.Network) bool {
	switch n.(type) {
	case *Server, *Client:
		return true
	}
	return false
}

func socketPath(dir layout.Dir) string { return filepath.Join(string(dir), "nodes.sock") }

// addresses recognizes the node addresses of a cluster.
type addresses struct {
	dir   layout.Dir
	known sync.Map // advertised address, by advertised and by bind address
}

// lookup returns the advertised form of addr, and whether it belongs to a node. It rereads
// cluster.json on a miss, because Regions and nodes can be added at any time.
func (a *addresses) lookup(addr string) (string, bool) {
	if advertised, ok := a.known.Load(addr); ok {
		return advertised.(string), true
	}
	file, err := layout.ReadCluster(a.dir)
	if err != nil {
		return "", false // the cluster is still being created
	}
	for _, r := range file.Regions {
		for _, n := range r.Nodes {
			for _, advertised := range []string{n.KMS, n.Internal, n.NATS} {
				a.known.Store(advertised, advertised)
				a.known.Store(layout.Bind(advertised), advertised)
			}
		}
	}
	found, _ := a.known.Load(addr)
	advertised, ok := found.(string)
	return advertised, ok
}

// onDemand reports whether an advertised address belongs to an on-demand Region.
func (a *addresses) onDemand(advertised string) bool {
	file, err := layout.ReadCluster(a.dir)
	if err != nil {
		return false
	}
	owns := func(n layout.Node) bool { return slices.Contains([]string{n.KMS, n.Internal, n.NATS}, advertised) }
	return slices.ContainsFunc(file.Regions, func(r layout.Region) bool {
		return r.OnDemand && slices.ContainsFunc(r.Nodes, owns)
	})
}

// Server is the network of the process that runs the nodes.
type Server struct {
	nodes  addresses
	memory *memnet.Host
	busy   func(addr string, err error) // nil unless the nodes also listen on TCP
}

// NewServer returns the network for the cluster in dir, which need not exist yet.
func NewServer(dir layout.Dir) *Server {
	return &Server{nodes: addresses{dir: dir}, memory: memnet.New().Host()}
}

// Listen implements network.Network.
func (s *Server) Listen(addr string) (net.Listener, error) {
	node, ok := s.nodes.lookup(addr)
	if !ok {
		return net.Listen("tcp", addr)
	}
	inMemory, err := s.memory.Listen(node)
	if err != nil || s.busy == nil || s.nodes.onDemand(node) {
		return inMemory, err
	}
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		s.busy(addr, err)
		return inMemory, nil
	}
	return merge(inMemory, tcp), nil
}

// OpenPorts makes the nodes listen on their TCP ports too, for other programs. The server itself does
// not need the ports, so it only calls busy for one that it cannot bind. Nodes of on-demand Regions
// have no ports. Call OpenPorts before Listen.
func (s *Server) OpenPorts(busy func(addr string, err error)) { s.busy = busy }

// DialContext implements network.Network.
func (s *Server) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if node, ok := s.nodes.lookup(addr); ok {
		return s.memory.DialContext(ctx, network, node)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}
