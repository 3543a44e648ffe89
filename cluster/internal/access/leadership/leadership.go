// Package leadership checks a node's claim to lead its Region. A leader that is cut off keeps claiming the role until
// it steps down.
package leadership

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
)

// timeout allows for slow links. A leader without a majority fails sooner, when it steps down.
const timeout = 10 * time.Second

// Confirm has a node ask the voters whether it is their leader. One of an earlier release cannot, so its
// claim stands.
func Confirm(ctx context.Context, c *client.Client, name string) bool {
	node, err := control.Connect(c.Network, c.Dir, name)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = node.VerifyLeader(ctx)
	if rejection, ok := errors.AsType[*control.ResponseError](err); ok {
		return rejection.Status == http.StatusNotFound
	}
	return err == nil
}
