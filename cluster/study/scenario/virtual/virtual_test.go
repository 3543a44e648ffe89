package virtual_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// fixture wraps a two-Region simulation with test helpers.
type fixture struct {
	*virtual.Backend
	t *testing.T
}

func newFixture(t *testing.T, nodes int) fixture {
	t.Helper()
	w, err := virtual.New(virtual.Options{Seed: 1, Regions: []string{east, west}, Nodes: nodes})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return fixture{w, t}
}

// request sends a KMS request to a Region or node and fails the test on a backend error.
func (f fixture) request(place, operation, consistency, input string) world.Response {
	f.t.Helper()
	c := world.Call{Region: place, Operation: operation, Input: json.RawMessage(input), Consistency: consistency}
	if region, _, ok := strings.Cut(place, "/"); ok {
		c.Region, c.Node = region, place
	}
	a, err := f.Call(f.t.Context(), c)
	if err != nil {
		f.t.Fatal(err)
	}
	return a
}

// create creates a multi-Region key in us-east-1 and returns its ID.
func (f fixture) create() string {
	f.t.Helper()
	var out struct{ KeyMetadata struct{ KeyID string } }
	f.must(json.Unmarshal(f.request(east, "CreateKey", "", `{"MultiRegion":true}`).Output, &out))
	return out.KeyMetadata.KeyID
}

// state returns the KeyState from DescribeKey, or the error code if the request fails.
func (f fixture) state(place, consistency, key string) string {
	f.t.Helper()
	a := f.request(place, "DescribeKey", consistency, fmt.Sprintf(`{"KeyId":%q}`, key))
	var out struct{ KeyMetadata struct{ KeyState string } }
	if a.Code == "" {
		f.must(json.Unmarshal(a.Output, &out))
	}
	return a.Code + out.KeyMetadata.KeyState
}

func (f fixture) replicate(key string) {
	f.t.Helper()
	if a := f.request(east, "ReplicateKey", "", fmt.Sprintf(`{"KeyId":%q,"ReplicaRegion":%q}`, key, west)); a.Code != "" {
		f.t.Fatal(a)
	}
}

func (f fixture) pass(d time.Duration) {
	f.t.Helper()
	for until := f.Now() + d; f.Now() < until; {
		f.must(f.RunInterval(f.t.Context()))
	}
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) checkState(place, consistency, key, want string) {
	f.t.Helper()
	if got := f.state(place, consistency, key); got != want {
		f.t.Errorf("at %v, DescribeKey in %s returned %s, want %s", f.Now(), place, got, want)
	}
}

// TestReplayCheckUsesVirtualTime sends two identical requests at the same virtual time, a minute
// apart on the host's clock. Their signatures are equal, but the second must not be rejected as a
// replay.
func TestReplayCheckUsesVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, 1)
		for range 2 {
			if a := w.request(east, "CreateKey", "", `{}`); a.Code != "" {
				t.Errorf("CreateKey returned %s: %s, want success", a.Code, a.Text)
			}
			time.Sleep(time.Minute)
		}
	})
}

// TestPartitionDropsInflightMessage checks that a message sent before a partition is dropped on
// arrival and resent after the link heals.
func TestPartitionDropsInflightMessage(t *testing.T) {
	w := newFixture(t, 1)
	key := w.create()
	w.must(w.Fault(t.Context(), world.Fault{Kind: world.Delay, From: east, To: west, Latency: time.Second}))
	w.replicate(key)
	w.pass(500 * time.Millisecond)
	w.must(w.Fault(t.Context(), world.Fault{Kind: world.Partition, From: east, To: west, OneWay: true}))
	w.pass(5 * time.Second)
	w.checkState(west, "", key, "NotFoundException")
	w.must(w.Heal(t.Context(), "", ""))
	w.pass(5 * time.Second)
	w.checkState(west, "", key, "Enabled")
}

// TestResendAfterBrokerWipe checks that an update lost in a broker wipe is resent after the
// eight-second response timeout.
func TestResendAfterBrokerWipe(t *testing.T) {
	w := newFixture(t, 1)
	key := w.create()
	w.pass(time.Second) // wait for the replication link to come up
	w.replicate(key)
	w.must(w.RunInterval(t.Context())) // the update is now in flight
	w.must(w.WipeBroker(t.Context()))
	w.pass(200 * time.Millisecond)
	w.checkState(west, "", key, "NotFoundException")
	w.pass(10 * time.Second)
	w.checkState(west, "", key, "Enabled")
}

// TestPartitionedNodeServesStaleReads checks that an isolated node serves stale eventual reads,
// fails strong reads, and catches up after the partition heals.
func TestPartitionedNodeServesStaleReads(t *testing.T) {
	w := newFixture(t, 3)
	key := w.create()
	w.must(w.Fault(t.Context(), world.Fault{Kind: world.Partition, From: east + "/1", To: east}))
	if a := w.request(east+"/2", "DisableKey", "", fmt.Sprintf(`{"KeyId":%q}`, key)); a.Code != "" {
		t.Fatal(a)
	}
	w.checkState(east+"/1", "eventual", key, "Enabled")
	w.checkState(east+"/3", "eventual", key, "Disabled")
	if got := w.state(east+"/1", "strong", key); got != "KMSInternalException" {
		t.Errorf("strong read on an isolated node returned %s, want KMSInternalException", got)
	}
	w.must(w.Heal(t.Context(), "", ""))
	w.checkState(east+"/1", "eventual", key, "Disabled")
}

// TestRegionNeedsQuorum checks that a three-node Region survives one node failure but not two, and
// keeps acknowledged writes after a restart.
func TestRegionNeedsQuorum(t *testing.T) {
	w := newFixture(t, 3)
	ctx := t.Context()
	key := w.create()
	w.must(w.Act(ctx, world.Kill, east+"/leader"))
	w.checkState(east, "", key, "Enabled")
	w.must(w.Act(ctx, world.Kill, east+"/leader"))
	if got := w.state(east, "strong", key); got != "KMSInternalException" {
		t.Errorf("strong read without a quorum returned %s, want KMSInternalException", got)
	}
	w.must(w.Act(ctx, world.Pause, east))
	w.checkState(east, "", key, world.Unavailable)
	w.must(w.Act(ctx, world.Start, east))
	w.checkState(east, "strong", key, "Enabled")
	if err := w.Act(ctx, world.Kill, "us-west-9"); err == nil {
		t.Error("killing an unknown Region succeeded, want an error")
	}
}

// TestClockAdvanceReachesRestartedRegion checks that a key deletion that became due while its
// Region was down runs after the restart.
func TestClockAdvanceReachesRestartedRegion(t *testing.T) {
	w := newFixture(t, 1)
	ctx := t.Context()
	key := w.create()
	if a := w.request(east, "ScheduleKeyDeletion", "", fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":7}`, key)); a.Code != "" {
		t.Fatal(a)
	}
	w.must(w.Act(ctx, world.Kill, east))
	w.must(w.Advance(ctx, 8*24*time.Hour))
	w.must(w.Act(ctx, world.Start, east))
	w.pass(time.Second)
	w.checkState(east, "", key, "NotFoundException")
}

// TestMeanwhileRunsOnEveryTick checks that the callback runs on registration, once per tick and in
// stop, but not afterwards.
func TestMeanwhileRunsOnEveryTick(t *testing.T) {
	w := newFixture(t, 1)
	calls := 0
	stop := w.Meanwhile(t.Context(), func(ctx context.Context) {
		calls++
		_ = w.RunInterval(ctx) // must not re-enter the callback
	})
	w.must(w.RunInterval(t.Context()))
	w.must(w.RunInterval(t.Context()))
	stop()
	w.must(w.RunInterval(t.Context()))
	if calls != 4 {
		t.Errorf("callback ran %d times, want 4", calls)
	}
}

func TestElectionSkipsANodeThatMissedAWrite(t *testing.T) {
	for _, c := range []struct {
		name, partitionedFrom string
		catchesUp             bool
		want                  string
	}{
		{"isolated", east, false, east + "/3"},
		{"cut from the leader only", east + "/leader", false, east + "/3"},
		{"cut from the other follower only", east + "/3", false, east + "/2"},
		{"caught up", east, true, east + "/2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, ctx := newFixture(t, 3), t.Context()
			w.must(w.Fault(ctx, world.Fault{Kind: world.Partition, From: east + "/follower", To: c.partitionedFrom}))
			w.create()
			if c.catchesUp {
				w.must(w.Heal(ctx, "", ""))
			}
			w.must(w.Act(ctx, world.Kill, east+"/leader"))
			w.must(w.Heal(ctx, "", ""))
			if got, _ := w.ConfirmedLeader(ctx, east); got != c.want {
				t.Errorf("got the leader %q, want %s", got, c.want)
			}
		})
	}
}

// The runner calls Members at every write, so a cost per key would make a scenario's time quadratic.
func TestMembersReadsOneKey(t *testing.T) {
	w := newFixture(t, 1)
	key := w.create()
	members := func() { w.Members(t.Context(), key) }
	alone := testing.AllocsPerRun(1, members)
	for range 50 {
		w.create()
	}
	if crowded := testing.AllocsPerRun(1, members); crowded > 2*alone {
		t.Errorf("Members made %.0f allocations beside 50 other keys, and %.0f without them", crowded, alone)
	}
}
