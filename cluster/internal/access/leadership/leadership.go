// Package leadership checks a node's claim to lead its Region. A leader that is cut off keeps claiming the role until
// it steps down.
package leadership

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
)

// timeout allows for slow links. A leader without a majority fails sooner, when it steps down.
const timeout = 10 * time.Second

// Confirm has a node ask the voters whether it is their leader.
func Confirm(ctx context.Context, c *client.Client, name string) bool {
	node, err := control.Connect(c.Network, c.Dir, name)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return node.VerifyLeader(ctx) == nil
}
