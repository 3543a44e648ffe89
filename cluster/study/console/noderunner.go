package console

import (
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// remoteRunner starts and stops nodes through the control API of the process that hosts them.
type remoteRunner struct{ cluster *client.Client }

// NodeRunner returns a runner that starts and stops the nodes of a single-process cluster from
// another process.
func NodeRunner(c *client.Client) process.NodeRunner { return remoteRunner{c} }

func (r remoteRunner) StartNode(ctx context.Context, name string) error {
	return r.act(ctx, "start", name)
}

func (r remoteRunner) EndNode(ctx context.Context, name string, kill bool) error {
	if kill {
		return r.act(ctx, "kill", name)
	}
	return r.act(ctx, "stop", name)
}

func (r remoteRunner) act(ctx context.Context, action, node string) error {
	api, err := controlapi.ForCluster(r.cluster)
	if err != nil {
		return err
	}
	_, err = api.OnNodes(ctx, action, node)
	if _, responded := errors.AsType[*controlapi.Error](err); err != nil && !responded {
		return fmt.Errorf("%w: %s node %s: %w", client.ErrUnknown, action, node, err)
	}
	return err
}
