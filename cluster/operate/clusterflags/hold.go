package clusterflags

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// drainTimeout limits the wait for the requests that a gateway has already passed on.
const drainTimeout = 10 * time.Second

// HoldClients makes the gateway, which may start later, hold client requests until release is called.
// Call it before the cluster starts, so that no client can take a name that the file needs. It does nothing
// without a seed file, or if the gateway is already serving clients; Finish then holds only some requests.
func (flags *Flags) HoldClients(c *operate.Cluster) (release func(), err error) {
	flags.wasRunning = process.Gateway(c.Dir).Alive()
	if flags.Seeds == nil || flags.wasRunning {
		return func() {}, nil
	}
	return gate.Lock(c.Dir)
}

// holdAll makes the gateway and the nodes' own ports hold every client request until release is called.
func holdAll(ctx context.Context, c *operate.Cluster) (release func(), err error) {
	unlock, err := gate.Lock(c.Dir)
	if err != nil {
		return nil, err
	}
	awaitGateway(ctx, c)
	releaseNodes := holdNodePorts(ctx, c, func() *adminapi.HoldScope { return nil })
	return func() {
		releaseNodes()
		unlock()
	}, nil
}

// holdNames is like holdAll for the requests that could see one of names. It follows their release.
func holdNames(ctx context.Context, c *operate.Cluster, names *heldNames) (release func(), err error) {
	lock, err := gate.LockScope(ctx, c.Dir)
	if err != nil {
		return nil, err
	}
	published := names.scope()
	if err := lock.Set(published); err != nil {
		lock.Unlock()
		return nil, err
	}
	awaitGateway(ctx, c)
	releaseNodes := holdNodePorts(ctx, c, func() *adminapi.HoldScope {
		if scope := names.scope(); !reflect.DeepEqual(scope, published) {
			published = scope
			_ = lock.Set(scope) // otherwise the gateway keeps the wider scope
		}
		return published
	})
	return func() {
		releaseNodes()
		lock.Unlock()
	}, nil
}

// awaitGateway waits until the gateway has seen a new lock, and the requests that passed it before have ended.
func awaitGateway(ctx context.Context, c *operate.Cluster) {
	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for pace := client.NewBackoff(); ; {
		gateway, err := gateway.FetchOverview(drain, c.Client())
		if err == nil && gateway.Holding {
			return
		}
		if pace.Wait(drain) != nil {
			return
		}
	}
}

// A node's hold is a lease, which the seeder renews.
const (
	nodeLease        = 10 * time.Second
	nodeLeaseRenewal = time.Second
)

// holdNodePorts makes the requests that bypass the gateway wait, until release is called. It calls scope
// before each renewal.
func holdNodePorts(ctx context.Context, c *operate.Cluster, scope func() *adminapi.HoldScope) (release func()) {
	ctx = context.WithoutCancel(ctx) // a canceled renewal could arrive after the release
	setLeases(ctx, c, scope(), nodeLease)
	done := make(chan struct{})
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(nodeLeaseRenewal):
				setLeases(ctx, c, scope(), nodeLease)
			}
		}
	})
	return func() {
		close(done)
		renewals.Wait()
		setLeases(ctx, c, nil, 0)
	}
}

// setLeases sets the hold of every node that responds. The others are stopped, paused or of an older
// release, and must not prevent seeding.
func setLeases(ctx context.Context, c *operate.Cluster, scope *adminapi.HoldScope, lease time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, 2*nodeLeaseRenewal)
	defer cancel()
	var calls sync.WaitGroup
	for _, name := range c.Client().Layout.Nodes() {
		calls.Go(func() {
			if node, err := adminapi.Connect(c.Program.Network, c.Dir, name); err == nil {
				_ = node.HoldClients(ctx, scope, lease)
			}
		})
	}
	calls.Wait()
}
