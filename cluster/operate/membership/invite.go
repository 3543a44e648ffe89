package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/walltimer"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// errTokenUsed means that a single-use invitation token was presented a second time.
var errTokenUsed = errors.New(
	"this token was already used: each token admits one node; create another with `meridian invite`",
)

// Invite passes a single-use join token to onToken and adds a node on the machine that presents it
// in time. It rolls the addition back if the node does not become ready.
//
// place is a Region, or the name that the new node should get.
func (m *Manager) Invite(
	ctx context.Context, place string, readReplica bool, within time.Duration, onToken func(token string),
) (Addition, error) {
	region, err := m.targetRegion(place)
	if err != nil {
		return Addition{}, err
	}
	token := trust.NewToken(net.JoinHostPort(PeersHost(m.Layout), strconv.Itoa(region.Port+layout.InternalOffset)))
	type reply struct {
		JoinResponse
		err error
	}
	// The server hands the first request to this goroutine and waits for its reply. Whichever of that
	// request and the timeout sets used first wins.
	var used atomic.Bool
	requests := make(chan JoinRequest)
	replies := make(chan reply)
	stopServer, err := m.ServeJoins(token, func(req JoinRequest) (JoinResponse, error) {
		if used.Swap(true) {
			return JoinResponse{}, errTokenUsed
		}
		requests <- req
		r := <-replies
		return r.JoinResponse, r.err
	})
	if err != nil {
		return Addition{}, fmt.Errorf("cannot listen for a machine to join %s; another invitation may be pending: %w",
			region.Name, err)
	}
	defer stopServer(ctx)
	onToken(token.String())
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	expiry := walltimer.At(time.Now().Add(within), cancel)
	defer expiry.Stop()
	var req JoinRequest
	select {
	case req = <-requests:
	case <-waitCtx.Done():
		if alreadyUsed := used.Swap(true); !alreadyUsed {
			expired := fmt.Errorf("%w: no machine joined within %v, and the token has expired",
				client.ErrUnknown, within)
			return Addition{}, cmp.Or(ctx.Err(), expired)
		}
		req = <-requests // a request arrived just before the deadline
	}
	respond := func(resp JoinResponse, err error) { replies <- reply{resp, err} }
	return m.addInvited(ctx, place, readReplica, req, respond)
}

// addInvited adds a node on the invited machine that sent req. It registers the node, sends its files to the
// machine through respond, and then adds it to the Raft group (admit). It rolls the addition back if the node
// does not become ready.
//
// place is a Region, or the name that the new node should get. The machine waits for respond, so every path
// calls that exactly once.
func (m *Manager) addInvited(
	ctx context.Context, place string, readReplica bool, req JoinRequest, respond func(JoinResponse, error),
) (result Addition, err error) {
	m.Logf("received a join request from %s", req.Host)
	unlock, err := m.LockRegion(ctx, layout.RegionOf(place))
	if err != nil {
		respond(JoinResponse{}, err)
		return result, err
	}
	defer unlock()
	n, err := m.provisionNew(ctx, place, readReplica, req.Host)
	if err != nil {
		respond(JoinResponse{}, err)
		return result, err
	}
	result = Addition{Name: n.Name, ID: n.ID, ReadReplica: readReplica}
	resp, err := m.packNode(n, req.Attempt)
	respond(resp, err)
	if err == nil {
		err = m.admit(ctx, n)
	}
	if err == nil {
		return result, nil
	}
	if undoErr := m.undoAddition(ctx, n); undoErr != nil {
		return result, fmt.Errorf("%w; node %s is still in the cluster, so run `meridian remove %s`: %w",
			err, n.Name, n.Name, undoErr)
	}
	return result, fmt.Errorf("node %s did not become ready and was removed from the cluster: %w", n.Name, err)
}

// undoAddition removes a node that did not become ready, even if ctx is done.
func (m *Manager) undoAddition(ctx context.Context, n layout.Node) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	if err := m.evict(ctx, n); err != nil {
		return err
	}
	_, err := m.unregister(ctx, n, true)
	return err
}
