package clusterflags

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/gate"
)

// drainTimeout limits the wait for the requests that a gateway has already passed on. The gateway of an
// older release has no gate, so there the wait always lasts this long.
const drainTimeout = 10 * time.Second

// HoldClients makes the gateway, which may start later, hold client requests until release is called.
// It does nothing without a seed file. Call it before the cluster starts, so that no client can take a
// name that the file needs.
func (o *Flags) HoldClients(c *cluster.Cluster) (release func(), err error) {
	if o.Seeds == nil {
		return func() {}, nil
	}
	return gate.Lock(c.Dir)
}

// withoutClients calls seed while the gateway holds client requests.
func (o *Flags) withoutClients(ctx context.Context, c *cluster.Cluster, seed func() error) error {
	release, err := o.HoldClients(c)
	if err != nil {
		return err
	}
	defer release()
	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for pace := client.NewBackoff(); ; {
		gateway, err := frontdoor.FetchOverview(drain, c.Client())
		if err == nil && gateway.Holding {
			break
		}
		if pace.Wait(drain) != nil {
			break
		}
	}
	return seed()
}
