package client

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file checks a node's claim to lead its Region. A leader that is cut off keeps claiming the role until it
// steps down.

// confirmTimeout allows for slow links. A leader without a majority fails sooner, when it steps down.
const confirmTimeout = 10 * time.Second

// ConfirmLeader has a node ask the voters whether it is their leader.
func ConfirmLeader(ctx context.Context, c *Client, name string) bool {
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return node.VerifyLeader(ctx) == nil
}
