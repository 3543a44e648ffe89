package relay

import (
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// isolated returns a Region of a test cluster whose messages the test delivers itself.
func isolated(t *testing.T, name string) (*testCluster, *fakeRegion) {
	c := newTestCluster(t, 1)
	g := c.regions[name]
	for _, peer := range regionNames {
		g.lives[peer] = 1
	}
	c.elect(name)
	return c, g
}

// TestProbesDoNotTriggerProbes probes a Region whose own probes get no response, as when both are very slow.
func TestProbesDoNotTriggerProbes(t *testing.T) {
	_, g := isolated(t, "east")
	probes := 0
	for now := time.Duration(0); now < time.Minute; now += 100 * time.Millisecond {
		for _, m := range g.relay.Step(now, &Message{From: "west", To: "east", Life: 1, Body: Probe{}}).Messages {
			if m.To == "west" {
				probes++
			}
		}
	}
	if probes > 40 { // about 16 are regular, and each may be followed by an early one
		t.Errorf("%d probes in a minute, want at most 40", probes)
	}
}

// TestRetryJoinsPendingWrite resends a message while the receiver's log is still busy with it.
func TestRetryJoinsPendingWrite(t *testing.T) {
	c, west := isolated(t, "west")
	ref := c.create("east", 0)
	key := c.regions["east"].families[ref]
	message := func(id uint64) *Message {
		return &Message{From: "east", To: "west", Life: 1, ID: id, Ref: ref, Body: c.regions["east"].relay.recordBody(key, key.Held)}
	}
	codes := map[uint64]Code{}
	writes := 0
	for events := []Event{message(1), message(2), message(3)}; len(events) > 0; {
		work := west.relay.Step(0, events...)
		events = nil
		for _, a := range work.Responses {
			codes[a.ID] = a.Code
		}
		for _, p := range work.Proposals {
			writes++
			c.decide(west, p.Ref, p.Command)
			events = append(events, Proposed{ID: p.ID, Outcome: Applied})
		}
	}
	if want := map[uint64]Code{1: OK, 2: Retry, 3: OK}; writes != 2 || !maps.Equal(codes, want) {
		t.Errorf("%d log writes and the responses %v, want the 2 writes of a new replica and %v", writes, codes, want)
	}
}

// TestHandoffProgress checks which messages restart the time limit of a handoff.
func TestHandoffProgress(t *testing.T) {
	c := newTestCluster(t, 1)
	east := c.regions["east"]
	var keys []keyengine.Ref
	for i := range 40 {
		keys = append(keys, c.create("east", i))
	}
	other := c.create("west", 0)
	c.run(10 * time.Second)
	want := func(when string, ref keyengine.Ref, at int64) {
		t.Helper()
		if got := east.relay.HandoffProgress(ref); got != at {
			t.Errorf("%s: progress at %d, want %d", when, got, at)
		}
	}
	// From here on, the test is the network.
	var sent []*Message
	step := func(regionTime int64, events ...Event) {
		east.now = regionTime
		for _, m := range east.relay.Step(c.now, events...).Messages {
			if _, ok := m.Body.(*family.ReceiveRecord); ok && m.To == "west" {
				sent = append(sent, m)
			}
		}
	}
	ack := func(m *Message) *Response { // announces the next status report
		replica := c.regions["west"].families[m.Ref]
		return &Response{From: "west", To: "east", Life: 1, ID: m.ID, Incarnation: replica.Inc, StatusVersion: replica.SV + 1}
	}
	fromWest := &Message{From: "west", To: "east", Life: 1, Ref: other, Body: c.regions["west"].relay.recordBody(c.regions["west"].families[other], nil)}
	move := func(keys ...keyengine.Ref) {
		for _, ref := range keys {
			c.decide(east, ref, family.UpdatePrimary{To: "west"})
		}
	}

	move(keys[0])
	step(1, Changed(keys[:1]))
	step(2, fromWest)
	want("proposal not acknowledged", keys[0], 0)
	step(3, ack(sent[0]))
	step(4, fromWest)
	want("response in the target's queue", keys[0], 4)

	move(keys[1:]...)
	east.now = 5
	c.elect("east")
	step(5)
	last := keys[len(keys)-1]
	want("backlog of the previous leader", last, 5)
	step(6, fromWest)
	want("backlog that does not drain", last, 5)
	step(7, ack(sent[len(sent)-1]))
	want("backlog that drains", last, 7)

	first := sent[len(sent)-1]
	withoutReport := ack(first)
	withoutReport.StatusVersion = 0
	step(8, withoutReport)
	step(9, ack(sent[len(sent)-1]), fromWest)
	want("backlog behind the handoff", first.Ref, 8)
}

// TestOtherTrafficDoesNotExtendHandoff moves a primary to a Region that acknowledges the proposal, but has no
// response to send.
func TestOtherTrafficDoesNotExtendHandoff(t *testing.T) {
	for name, prepare := range map[string]func(primary, target *family.MemberState){
		"the target is recovering": func(_, target *family.MemberState) {
			target.Suspended, target.Awaits = true, []string{"south"}
		},
		"the target has reported its latest status": func(primary, target *family.MemberState) {
			for i := range primary.Statuses {
				primary.Statuses[i].SV += 1 << 32 // from a later life, so that the primary ignores the consent
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 1)
			east, west := c.regions["east"], c.regions["west"]
			moving, other := c.create("east", 0), c.create("west", 0)
			c.run(10 * time.Second)
			c.regions["south"].paused = true
			prepare(east.families[moving], west.families[moving])
			c.decide(east, moving, family.UpdatePrimary{To: "west"})
			c.run(2 * time.Second)
			east.now = 5
			c.decide(west, other, family.UpdatePrimary{To: "east"})
			c.run(2 * time.Second)
			if east.families[moving].Record.Handoff == nil || east.families[other].Record.Primary != "east" {
				t.Fatal("want one handoff stuck, and the other finished")
			}
			if got := east.relay.HandoffProgress(moving); got != 0 {
				t.Errorf("progress at %d, want none", got)
			}
		})
	}
}

// TestTimeoutShrinksWithRoundTripTime loses a message just after a stall has inflated the round-trip time.
func TestTimeoutShrinksWithRoundTripTime(t *testing.T) {
	c := newTestCluster(t, 1)
	c.run(10 * time.Second)
	c.regions["east"].relay.linkTo("west").rtt = 30 * time.Second
	c.loss = 1
	c.create("east", 0)
	c.run(time.Millisecond)
	c.loss = 0
	for i := range 5 { // their responses show that the link is fast again
		c.create("east", 1+i)
	}
	c.run(10 * time.Second)
	if text := c.divergence(); text != "" {
		t.Error(text)
	}
}

// TestFencedRegionLosesItsKeys rebuilds a Region without its keys, before it has learned that it was fenced.
func TestFencedRegionLosesItsKeys(t *testing.T) {
	c := newTestCluster(t, 1)
	east, west := c.regions["east"], c.regions["west"]
	ref := c.create("east", 0)
	c.run(10 * time.Second)
	c.decide(east, ref, family.FenceLost{Region: "west"})
	for range 2 { // the second time, the primary must discard the first acknowledgment
		clear(west.families)
		west.life++
		c.elect("west")
		c.run(10 * time.Second)
	}
	backlog := east.relay.StartBacklog(0)
	east.relay.FinishBacklog(&backlog)
	if len(backlog.Pending) > 0 || backlog.Links[1].PendingKeys > 0 {
		t.Errorf("replication is still pending: %+v", backlog)
	}
	if _, compared := AntiEntropyEntry("east", "west", ref, east.families[ref]); compared {
		t.Error("anti-entropy finds a difference that it can never repair")
	}
}

// TestLargeBacklogIsSentOnce lets a peer acknowledge every message, but send no update of its own, as when it is
// recovering. Keys that wait for the peer must not hold up the others, and no acknowledgment may be forgotten too soon.
func TestLargeBacklogIsSentOnce(t *testing.T) {
	sizetest.Slow(t)
	const keys = maxAcks + 1000
	for name, tc := range map[string]struct {
		from, to string
		command  family.Command
	}{
		"status reports": {"west", "east", family.Disable{}},
		"key records":    {"east", "west", family.Rotate{Material: family.MaterialID{9}}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 1)
			model := c.create("east", 0)
			c.run(time.Minute)
			g := c.regions[tc.from]
			c.decide(g, model, tc.command)
			state := g.families[model]
			var changed Changed
			for i := range keys {
				ref := keyengine.Ref{KeyID: strconv.Itoa(i)}
				g.families[ref] = state
				changed = append(changed, ref)
			}
			sent := map[keyengine.Ref]bool{}
			for events := []Event{changed}; len(events) > 0; {
				work := g.relay.Step(c.now, events...)
				events = nil
				for _, m := range work.Messages {
					if m.To != tc.to || m.Ref.KeyID == "" {
						continue
					}
					if sent[m.Ref] {
						t.Fatalf("key %s was sent again", m.Ref.KeyID)
					}
					sent[m.Ref] = true
					ack := &Response{From: m.To, To: m.From, Life: 1, ID: m.ID, Version: state.Record.Version}
					events = append(events, ack)
				}
			}
			if len(sent) != keys {
				t.Errorf("%d of %d keys were sent", len(sent), keys)
			}
		})
	}
}
