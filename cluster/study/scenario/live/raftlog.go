package live

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// raftTailTimeout limits the wait for a node's log. A paused node never responds.
const raftTailTimeout = 5 * time.Second

// RaftTail returns the end of the Raft log of a node, which may be named by its role. If end is not 0, it
// leaves out the entries after that index.
func (be *Backend) RaftTail(ctx context.Context, node string, end uint64) (adminapi.RaftTail, error) {
	c := be.c.Client()
	node, err := c.ResolveLeader(ctx, node)
	if err != nil {
		return adminapi.RaftTail{}, err
	}
	admin, err := adminapi.Connect(c.Network, c.Dir, node)
	if err != nil {
		return adminapi.RaftTail{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, raftTailTimeout)
	defer cancel()
	return admin.RaftTail(ctx, end)
}
