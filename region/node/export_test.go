package node

import "github.com/meridian-kms/meridian/region/peer/forward"

// MemberStatus returns the status that a node reports to its leader.
func MemberStatus(r Running) forward.MemberStatus { return peer{node: r.(*Node)}.MemberStatus() }
