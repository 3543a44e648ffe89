package relay

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// withBacklog returns a cluster in which east has n new keys for west, which is dead.
func withBacklog(t *testing.T, n int) *testCluster {
	c := newTestCluster(t, 1)
	c.dead["west"] = true
	for i := range n {
		c.create("east", i)
	}
	c.run(time.Minute)
	return c
}

func (c *testCluster) pendingKeys(from, to string) int {
	r := c.regions[from].relay
	return r.lag(r.linkTo(to)).PendingKeys
}

func TestDownLinkBacksOff(t *testing.T) {
	c := withBacklog(t, 200)
	sent := 0
	c.onMessage = func(m *Message) {
		if m.To == "west" && m.Ref.KeyID != "" {
			sent++
		}
	}
	c.run(time.Minute)
	if sent > 13 {
		t.Errorf("%d updates were sent to a dead Region in a minute, want one every five seconds", sent)
	}

	c.create("south", 0) // east has nothing to send to another replica
	c.run(time.Second)
	if got := c.pendingKeys("east", "west"); got != 200 {
		t.Errorf("%d keys are pending, want 200", got)
	}

	for c.regions["east"].relay.linkTo("west").retryAt < c.now+downRetryInterval { // until a retry has just failed
		c.step()
	}
	c.dead["west"] = false
	c.run(minProbeInterval + 8*c.latency)
	if !c.regions["east"].relay.linkTo("west").up {
		t.Error("replication has not resumed within the shortest probe interval")
	}
}

func TestLinkBackoffEndsEarly(t *testing.T) {
	for name, event := range map[string]Event{
		"the peer makes contact": PeerSeen{From: "west"},
		"a key changes":          Changed{{Account: "1", KeyID: "east0"}},
	} {
		c := withBacklog(t, 200)
		east := c.regions["east"].relay
		l := east.linkTo("west")
		for l.retryAt <= c.now {
			c.step()
		}
		east.Step(c.now, event)
		if len(l.inflight) != 1 {
			t.Errorf("%s: %d messages are in flight, want 1", name, len(l.inflight))
		}
	}
}

func TestCatchUpShowsProgress(t *testing.T) {
	const keys = 1200
	c := newTestCluster(t, 1)
	c.run(10 * time.Second)
	for i := range keys {
		c.create("east", i)
	}
	for len(c.regions["west"].families) < keys*3/4 {
		c.step()
	}
	if got := c.pendingKeys("east", "west"); got > keys*4/5 { // the latest arrivals need three more round trips
		t.Errorf("three quarters of %d keys have arrived, but %d are pending", keys, got)
	}
}

func TestBusyKeyDoesNotStarveOthers(t *testing.T) {
	c, east := isolated(t, "east") // its links are down, and so have room for one message
	busy, other := c.create("east", 0), c.create("east", 1)
	sent := map[keyengine.Ref]bool{}
	var acks []Event
	for days := range uint16(maxPriorityAcks + 2) {
		c.decide(east, busy, family.SetRotation{Rotation: family.Rotation{Enabled: true, PeriodDays: 90 + days}})
		work := east.relay.Step(0, acks...)
		acks = nil
		for _, m := range work.Messages {
			if m.Ref.KeyID != "" {
				sent[m.Ref] = true
				acks = append(acks, &Response{From: m.To, Life: 1, ID: m.ID})
			}
		}
	}
	if !sent[other] {
		t.Error("the second key was never sent")
	}
}

// A link on which messages time out may only be slow, and its timeouts already limit the rate.
func TestSlowLinkKeepsMessageInFlight(t *testing.T) {
	c, east := isolated(t, "east")
	c.create("east", 0)
	c.create("east", 1)
	east.relay.Step(0)
	east.relay.Step(messageTimeout)
	if got := len(east.relay.linkTo("west").inflight); got != 1 {
		t.Errorf("%d messages are in flight after a timeout, want 1", got)
	}
}
