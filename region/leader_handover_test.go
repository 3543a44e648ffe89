package region_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/lease"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// The tests in cluster/operate/lasting_test.go cover whole nodes. These cover other Configs, and single invitations.

// handoverRegion is three nodes on real Raft, with read leases and without a gateway.
type handoverRegion struct {
	*fixture
	firewalled  [3]atomic.Bool // the node gets no requests for leases or read indexes
	invitations atomic.Int32
	campaigns   atomic.Int32
}

// newHandoverRegion returns a Region that has a leader. change edits each node's Config.
func newHandoverRegion(t *testing.T, change func(*region.Config)) *handoverRegion {
	h := new(handoverRegion)
	host := memnet.New().Host()
	leaseAddr := func(i int) string { return fmt.Sprint("127.0.0.1:", i+1) }
	members := []lease.Member{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
	configure := func(i int, c *region.Config) {
		listener, err := host.Listen(leaseAddr(i))
		if err != nil {
			t.Fatal(err)
		}
		fx, log := c.Peers.(*fixture), c.Log.(*raftlog.Log)
		c.Peers = handoverPeers{fx, h}
		c.Leases = &region.Leases{
			ID:       members[i].ID,
			Members:  func() ([]lease.Member, bool) { return members, true },
			Listener: listener,
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := host.DialContext(ctx, "tcp", leaseAddr(fx.index(addr)))
				return firewalledConn{conn, &h.firewalled[fx.index(addr)]}, err
			},
			Campaign: func() {
				h.campaigns.Add(1)
				log.Campaign()
			},
			RespondingVoters: log.RespondingVoters,
			Invite:           func(_ context.Context, id string, term uint64) error { return h.invite(log.AddrOf(id), term) },
		}
		change(c)
	}
	h.fixture = newFixtureWith(t, fixtureConfig{
		place:          place,
		regions:        []string{place.Region},
		logger:         slog.New(slog.DiscardHandler),
		supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		log:            raftLogs(t, logtest.NewNetwork(func() time.Duration { return 10 * time.Millisecond })),
		configure:      configure,
	})
	until(t.Context(), func() bool { return h.leader() >= 0 })
	time.Sleep(2 * time.Second)
	return h
}

// leader returns the index of the leader, or -1.
func (h *handoverRegion) leader() int { return slices.IndexFunc(h.nodes, (*region.Region).IsLeading) }

func (h *handoverRegion) term() uint64 { return h.nodes[0].Log.Term() }

type handoverPeers struct {
	*fixture
	h *handoverRegion
}

func (p handoverPeers) Position(ctx context.Context, addr string) (forward.Position, error) {
	if p.h.firewalled[p.index(addr)].Load() {
		return forward.Position{}, errDown
	}
	return p.fixture.Position(ctx, addr)
}

// lostInvitations is how many of the first invitations fail, as on a lossy link.
const lostInvitations = 4

func (h *handoverRegion) invite(addr string, term uint64) error {
	sent := h.invitations.Add(1)
	if sent <= lostInvitations {
		return errDown
	}
	h.nodes[h.index(addr)].Invite(term)
	return nil
}

func noVoters() []string { return nil }

type firewalledConn struct {
	net.Conn
	blocked *atomic.Bool
}

func (c firewalledConn) Write(p []byte) (int, error) {
	if c.blocked.Load() {
		return 0, errDown
	}
	return c.Conn.Write(p)
}

func TestEveryConfigHandsOver(t *testing.T) {
	for name, change := range map[string]func(*region.Config){
		"complete":                     func(*region.Config) {},
		"feature level without leases": func(c *region.Config) { c.SupportedLevel = nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHandoverRegion(t, change)
				leader, term := h.leader(), h.term()
				time.Sleep(10 * time.Second)
				if n := h.invitations.Load(); n > 0 {
					t.Errorf("the leader sent %d invitations without a fault", n)
				}

				h.firewalled[leader].Store(true)
				time.Sleep(10 * time.Second)
				if got, want := h.leader(), (leader+1)%3; got != want {
					t.Errorf("node %d leads after node %d was firewalled, want node %d", got, leader, want)
				}
				if got := h.term() - term; got != 1 {
					t.Errorf("got %d new terms, want 1", got)
				}
			})
		})
	}
}

func TestInvitedVoterCampaignsOnlyIfItQualifies(t *testing.T) {
	slowLinks := func(h *handoverRegion) {
		for i := range h.clockDelay {
			h.clockDelay[i].Store(int64(600 * time.Millisecond))
		}
	}
	for _, tt := range []struct {
		name      string
		termsAgo  uint64
		then      func(*handoverRegion) // runs once the voter has timed a few round trips
		campaigns int32
	}{
		{name: "prompt majority", campaigns: 1},
		{name: "earlier term", termsAgo: 1},
		{name: "leader recovers", then: func(h *handoverRegion) { h.firewalled[h.leader()].Store(false) }},
		{name: "links become slow", then: slowLinks},
		{name: "links fail", then: func(h *handoverRegion) { h.down.Store(true) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Without candidates, the leader sends no invitations of its own.
				h := newHandoverRegion(t, func(c *region.Config) { c.Leases.RespondingVoters = noVoters })
				h.firewalled[h.leader()].Store(true)
				time.Sleep(lease.Length)
				invitee := h.nodes[h.index(others(h.leader())[0])]
				invitee.Invite(h.term() - tt.termsAgo)
				time.Sleep(500 * time.Millisecond)
				if tt.then != nil {
					tt.then(h)
				}

				time.Sleep(10 * time.Second)
				if got := h.campaigns.Load(); got != tt.campaigns {
					t.Errorf("got %d campaigns, want %d", got, tt.campaigns)
				}
			})
		})
	}
}

// unconfirmedLog is the log of a leader that no majority confirms while stale is set.
type unconfirmedLog struct {
	*raftlog.Log
	stale *atomic.Bool
}

func (l unconfirmedLog) VerifyLeader(ctx context.Context) error {
	if l.stale.Load() {
		return errDown
	}
	return l.Log.VerifyLeader(ctx)
}

// The gateway hides a short lapse of readiness from its clients, but not a handover on slow links.
func TestLeaderThatServesAloneSurvivesShortLapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stale atomic.Bool
		h := newHandoverRegion(t, func(c *region.Config) { c.Log = unconfirmedLog{c.Log.(*raftlog.Log), &stale} })
		leader := h.nodes[h.leader()]
		probeFor := func(seconds int) {
			for range seconds {
				leader.NoteGatewayContact()
				time.Sleep(time.Second)
			}
		}
		h.firewalled[h.leader()].Store(true)
		betweenChecks := time.Now().Truncate(time.Second).Add(1500 * time.Millisecond)
		time.Sleep(time.Until(betweenChecks))
		probeFor(10)

		stale.Store(true)
		probeFor(6)
		if leader.Fresh() {
			t.Fatal("the leader is still ready")
		}
		if n := h.invitations.Load(); n > 0 {
			t.Errorf("the leader sent %d invitations while the gateway could still hold requests", n)
		}
		probeFor(2)
		if h.invitations.Load() == 0 {
			t.Error("the leader sent no invitation after a longer lapse")
		}
	})
}
