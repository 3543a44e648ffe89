package region

// Neighbours describes the other nodes of this node's Region.
type Neighbours struct {
	Voters      int      // number of Raft voters, including this node if it is one
	Others      []string // internal addresses of the other nodes, read replicas included
	OtherVoters []string // the subset of Others that are or will become voters
}

// SetNeighbours updates the Region's node list after a membership change. Clock samples and
// forwarded reads that are in flight keep using the old list.
func (r *Region) SetNeighbours(n Neighbours) { r.neighbours.Store(&n) }
