package clusterflags

import (
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/region/control"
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

// withoutClients calls seed while the gateway and the nodes' own ports hold client requests.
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
	releaseNodes := holdNodePorts(ctx, c)
	defer releaseNodes()
	return seed()
}

// A node's hold is a lease, which the seeder renews.
const (
	nodeLease        = 10 * time.Second
	nodeLeaseRenewal = time.Second
)

// holdNodePorts makes the requests that bypass the gateway wait, until release is called.
func holdNodePorts(ctx context.Context, c *cluster.Cluster) (release func()) {
	ctx = context.WithoutCancel(ctx) // a canceled renewal could arrive after the release
	setLeases(ctx, c, nodeLease)
	done := make(chan struct{})
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(nodeLeaseRenewal):
				setLeases(ctx, c, nodeLease)
			}
		}
	})
	return func() {
		close(done)
		renewals.Wait()
		setLeases(ctx, c, 0)
	}
}

// setLeases sets the hold of every node that responds. The others are stopped, paused or of an older
// release, and must not prevent seeding.
func setLeases(ctx context.Context, c *cluster.Cluster, lease time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, 2*nodeLeaseRenewal)
	defer cancel()
	var calls sync.WaitGroup
	for _, name := range c.Client().File.Nodes() {
		calls.Go(func() {
			if node, err := control.Connect(c.Program.Network, c.Dir, name); err == nil {
				_ = node.HoldClients(ctx, lease)
			}
		})
	}
	calls.Wait()
}
