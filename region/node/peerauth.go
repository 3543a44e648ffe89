package node

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// Connections are authorized by the role in the peer's certificate (see package trust) and by
// cluster.json. A node that cluster.json no longer lists is rejected even if its certificate is
// valid.

// gate returns a TLS gate that accepts peers with one of the given roles. When a node is removed
// from cluster.json, install closes its connections.
func (rl *reloader) gate(roles ...trust.Role) *trust.Gate {
	g := rl.config.Trust.Gate(func(peer trust.Name) error {
		if !slices.Contains(roles, peer.Role) {
			return fmt.Errorf("%v is not allowed to connect to this port", peer)
		}
		if peer.Role == trust.Node && !rl.isMember(peer) {
			return fmt.Errorf("%v is no longer a member of the cluster", peer)
		}
		return nil
	})
	if slices.Contains(roles, trust.Node) {
		rl.gates = append(rl.gates, g)
	}
	return g
}

// isMember reports whether cluster.json lists the peer's name and ID. On a miss it rereads the
// file, because the cached copy may be stale.
func (rl *reloader) isMember(peer trust.Name) bool {
	known := func(c *layout.Cluster) bool {
		node, ok := c.Node(peer.Node)
		return ok && node.ID == peer.ID
	}
	return known(rl.currentLayout()) || known(rl.layoutOnDisk())
}

// dialer wraps dial with TLS that verifies the peer is the node that cluster.json lists for the
// address.
func (rl *reloader) dialer(dial trust.Dial) trust.Dial {
	return rl.config.Trust.Dialer(dial, rl.idAt)
}

func (rl *reloader) idAt(addr string) string { return rl.currentLayout().IDAt(addr) }
