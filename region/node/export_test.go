package node

import "github.com/meridian-kms/meridian/region/peer/forward"

// Standing returns the status that a node reports to its leader.
func Standing(n Running) forward.MemberStatus { return peer{node: n.(*Node)}.Standing() }
