package node

import "github.com/meridian-kms/meridian/region/peer/forward"

// Standing returns the status that this node reports to its leader.
func (n *Node) Standing() forward.MemberStatus { return peer{node: n}.Standing() }
