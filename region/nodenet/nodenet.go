// Package nodenet keeps the ports of a single-process cluster's nodes in memory.
//
// The nodes keep the addresses in cluster.json, but no operating system port is bound for them. The
// process that runs them uses a [Server] as its network. Other processes, such as CLI commands, use
// a [Client], which reaches the nodes through a Unix socket in the data directory. Both use TCP for
// all other addresses, such as those of the front door and of external key stores.
//
// On the socket, a client sends a node address and a newline. The server responds with one byte and
// then relays the connection, or closes it if the node is not listening.
package nodenet

import (
	"context"
	"net"
	"path/filepath"
	"sync"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/network/memnet"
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

// Server is the network of the process that runs the nodes.
type Server struct {
	nodes  addresses
	memory *memnet.Host
}

// NewServer returns the network for the cluster in dir, which need not exist yet.
func NewServer(dir layout.Dir) *Server {
	return &Server{nodes: addresses{dir: dir}, memory: memnet.New().Host()}
}

// Listen implements network.Network.
func (s *Server) Listen(addr string) (net.Listener, error) {
	if node, ok := s.nodes.lookup(addr); ok {
		return s.memory.Listen(node)
	}
	return net.Listen("tcp", addr)
}

// DialContext implements network.Network.
func (s *Server) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if node, ok := s.nodes.lookup(addr); ok {
		return s.memory.DialContext(ctx, network, node)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}
