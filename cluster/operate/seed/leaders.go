package seed

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	electionWait   = 10 * time.Second // how long a request waits for its Region to have a leader
	requestTimeout = 2 * time.Minute  // allows for generating an RSA key on a busy machine
)

// A LeaderCache keeps the Raft leader of each Region, because a lookup costs a request to every node. It
// is safe for concurrent use.
type LeaderCache struct {
	client  *client.Client
	cache   sync.Map // Region name to *adminapi.Client
	lookups singleflight.Group
}

// NewLeaderCache returns an empty cache.
func NewLeaderCache(c *client.Client) *LeaderCache { return &LeaderCache{client: c} }

// Do calls send with the leader of a Region. If the node is no longer the leader, Do looks up the
// leader again and retries. It never repeats a request that may have taken effect.
func (l *LeaderCache) Do(ctx context.Context, region string, send func(context.Context, *adminapi.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := l.client.Region(region)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(electionWait)
	for backoff := client.NewBackoff(); ; {
		leader, err := l.find(ctx, r)
		if err == nil {
			if err = send(ctx, leader); !notExecuted(err) {
				return err
			}
			l.cache.CompareAndDelete(region, leader)
		}
		if time.Now().After(deadline) || backoff.Wait(ctx) != nil {
			return err
		}
	}
}

func (l *LeaderCache) find(ctx context.Context, r *layout.Region) (*adminapi.Client, error) {
	if cached, ok := l.cache.Load(r.Name); ok {
		return cached.(*adminapi.Client), nil
	}
	found, err, _ := l.lookups.Do(r.Name, func() (any, error) {
		leader, err := l.client.Leader(ctx, r)
		if err == nil {
			l.cache.Store(r.Name, leader)
		}
		return leader, err
	})
	return found.(*adminapi.Client), err
}

// notExecuted reports whether a request was rejected by a follower or never reached the node.
func notExecuted(err error) bool {
	if rejection, ok := errors.AsType[*adminapi.ResponseError](err); ok {
		return rejection.Status == http.StatusConflict
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}
