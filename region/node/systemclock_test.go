package node_test

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// withMonotonic has a monotonic reading, unlike the times in a synctest bubble.
var withMonotonic = time.Now()

// wallClocks holds the error of each node's wall clock, by name. The monotonic clocks are right.
type wallClocks struct{ sync.Map }

func (w *wallClocks) of(name string) func() time.Time {
	return func() time.Time {
		off, _ := w.LoadOrStore(name, time.Duration(0))
		now := time.Now()
		t := withMonotonic.Add(now.Add(off.(time.Duration)).Sub(withMonotonic))
		(*[2]int64)(unsafe.Pointer(&t))[1] = now.UnixNano() // package time cannot set the monotonic reading
		return t
	}
}

func (w *wallClocks) asWall(c *node.Config)       { c.Wall = w.of(c.Node.Name) }
func (w *wallClocks) asRegionTime(c *node.Config) { c.RegionTime = w.of(c.Node.Name) }

func TestWrongSystemClockIsNotReady(t *testing.T) {
	for _, off := range []time.Duration{6 * time.Minute, -6 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			var clocks wallClocks
			c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
			c.Ready()
			wrong := c.Leader("us-east-1")
			clocks.Store(wrong, off)
			time.Sleep(3 * time.Second)

			_, err := c.Client(wrong).ListKeys(t.Context(), nil, noRetry)
			if err == nil || !strings.Contains(err.Error(), "InvalidSignatureException") {
				t.Fatalf("the node with the wrong clock returned %v, want InvalidSignatureException", err)
			}
			status, got := getProbe(c, wrong, "ready")
			if status != http.StatusServiceUnavailable {
				t.Errorf("its readiness probe returned %d, want 503", status)
			}
			if why, _ := got["why"].(string); !strings.Contains(why, "system clock") {
				t.Errorf("the reason is %q, want its system clock", why)
			}
			for name, n := range c.Nodes {
				if name == wrong {
					continue
				}
				if !n.Status().Ready {
					t.Errorf("%s is not ready, although its clock is right", name)
				}
				must(c.Client(name).CreateKey(t.Context(), nil, noRetry))(t)
			}

			clocks.Delete(wrong)
			c.Ready()
		})
	}
}

func TestRegionTimeDoesNotAffectReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clocks wallClocks
		clocks.Store(eastNode, time.Hour)
		c := nodetest.NewWith(t, clocks.asRegionTime, 3, "us-east-1")
		c.Ready()
		admin := must(c.Connect(c.Leader("us-east-1")))(t)
		must(admin.AdvanceClock(t.Context(), (24 * time.Hour).Milliseconds()))(t)
		time.Sleep(15 * time.Second)
		for name, n := range c.Nodes {
			if !n.Status().Ready {
				t.Errorf("%s is not ready", name)
			}
		}
	})
}

// One node is down, and the other two restart, first with right clocks and then with a wrong one.
func TestRestartWithOneNodeDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const second, third = "us-east-1/2", "us-east-1/3"
		var clocks wallClocks
		c := nodetest.NewWith(t, clocks.asRegionTime, 3, "us-east-1")
		c.Ready()
		c.Stop(third)
		writeAfterRestart := func(names ...string) error {
			for _, name := range names {
				c.Kill(name)
			}
			for _, name := range names {
				c.Start(name)
			}
			c.Ready()
			_, err := c.Client(eastNode).CreateKey(t.Context(), nil, noRetry)
			return err
		}
		if err := writeAfterRestart(eastNode, second); err != nil {
			t.Fatalf("with right clocks: %v", err)
		}

		clocks.Store(second, -time.Hour)
		for _, name := range []string{eastNode, second} {
			if err := writeAfterRestart(name); err != nil {
				t.Fatalf("after a restart of only %s: %v", name, err)
			}
			time.Sleep(2 * time.Second)
		}

		err := writeAfterRestart(eastNode, second)
		if err == nil || !strings.Contains(err.Error(), second+" shows") {
			t.Errorf("without a kept time, CreateKey returned %v, want an error that names the clocks", err)
		}
		if got := c.Nodes[c.Leader("us-east-1")].Status().Clocks.TimeConflict; !strings.Contains(got, second+" shows") {
			t.Errorf("the leader's status has %q, want the clocks", got)
		}
		c.Start(third)
		must(c.Client(eastNode).CreateKey(t.Context(), nil, noRetry))(t)
	})
}

// The links are nearly so slow that Raft's RPCs time out. The second is also too slow to dial.
func TestSleepOnSlowestLinks(t *testing.T) {
	sizetest.Slow(t)
	const ms = time.Millisecond
	for _, link := range []struct{ election, rtt time.Duration }{{500 * ms, 1800 * ms}, {2000 * ms, 6000 * ms}} {
		synctest.Test(t, func(t *testing.T) {
			var clocks wallClocks
			c := nodetest.NewWith(t, func(config *node.Config) {
				clocks.asRegionTime(config)
				config.Timeouts = raftlog.Timeouts{Heartbeat: link.election, Election: link.election}
			}, 3, "us-east-1")
			c.Ready()
			leader := c.Leader("us-east-1")
			for rtt := 200 * ms; rtt <= link.rtt; rtt += 200 * ms { // a sudden step would depose the leader
				c.Faults(fault.Rule{Kind: fault.Delay, A: "us-east-1", B: "us-east-1", Latency: rtt / 2})
				time.Sleep(2 * time.Second)
			}
			defer c.Faults()

			for name := range c.Nodes {
				clocks.Store(name, 60*time.Hour)
			}
			created := must(c.Client(leader).CreateKey(t.Context(), nil, noRetry))(t)
			if got := time.Until(*created.KeyMetadata.CreationDate).Round(time.Minute); got != 60*time.Hour {
				t.Errorf("with a round trip of %v, the key is dated %v ahead, want 60h", link.rtt, got)
			}
		})
	}
}

// The kept time settles each vote before the distant node responds, but only that node can confirm the near one.
func TestDistantNodeOutvotesSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clocks wallClocks
		c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
		c.Ready()
		wrong := c.Leader("us-east-1")
		others := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Nodes)), func(name string) bool { return name == wrong })
		near, distant := others[0], others[1]
		c.Faults(fault.Rule{Kind: fault.Delay, A: distant, B: "us-east-1", Latency: 300 * time.Millisecond})
		defer c.Faults()
		clocks.Store(wrong, time.Hour)
		time.Sleep(25 * time.Second)

		if c.Nodes[wrong].Status().Ready {
			t.Error("the node with the wrong clock is ready")
		}
		if got := c.Nodes[near].Status().Clocks.ClockConflict; got != "" {
			t.Errorf("a right clock is disputed: %s", got)
		}
		must(c.Client(near).CreateKey(t.Context(), nil, noRetry))(t)
	})
}

func TestSystemClockJumpsWithOneNodeDown(t *testing.T) {
	for i, off := range []time.Duration{time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var clocks wallClocks
			c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
			c.Ready()
			wrong := c.Leader("us-east-1")
			others := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Nodes)), func(n string) bool { return n == wrong })
			right, down := others[i], others[1-i]
			c.Stop(down)
			clocks.Store(wrong, off)
			time.Sleep(15 * time.Second)

			if c.Nodes[wrong].Status().Ready {
				t.Error("the node with the wrong clock is ready")
			}
			if !c.Nodes[right].Status().Ready {
				t.Error("the node with the right clock is not ready")
			}
			must(c.Client(right).CreateKey(t.Context(), nil, noRetry))(t)

			clocks.Delete(wrong)
			c.Ready()
		})
	}
}

// A transfer to a silent node outlasts the call that began it, so Raft rejects the leader's next call.
func TestOutvotedLeaderYieldsPastSilentNode(t *testing.T) {
	for _, silence := range []fault.Rule{{Kind: fault.Partition}, {Kind: fault.Delay, Latency: time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			var clocks wallClocks
			c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
			c.Ready()
			time.Sleep(5 * time.Second) // until all logs are equally long
			wrong := c.Leader("us-east-1")
			others := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Nodes)), func(n string) bool { return n == wrong })
			silence.A, silence.B = others[0], "us-east-1"
			c.Faults(silence)
			defer c.Faults()
			clocks.Store(wrong, time.Hour)
			time.Sleep(30 * time.Second)

			if _, err := c.Client(others[1]).CreateKey(t.Context(), nil, noRetry); err != nil {
				t.Errorf("during a %s: %v", silence.Kind, err)
			}
		})
	}
}

// The leader's machine sleeps, and with it a virtual machine whose clocks both stand still. To the nodes, that looks
// like a wrong jump of the leader's clock. Only the leader accepts the client's signature, and it must not write.
func TestSleepBesidePausedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"us-east-1/1", "us-east-1/2", "us-east-1/3"}
		var clocks wallClocks
		for _, name := range names {
			clocks.Store(name, -30*time.Minute)
		}
		c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
		c.Ready()
		woken := c.Leader("us-east-1")
		others := slices.DeleteFunc(names, func(name string) bool { return name == woken })
		down, paused := others[0], others[1]
		c.Stop(down)
		synctest.Wait() // a clock sample that is due now would otherwise see the change, and the leader would hand over
		clocks.Delete(woken)

		created, err := c.Client(woken).CreateKey(t.Context(), nil, noRetry)
		if err == nil {
			t.Fatalf("CreateKey succeeded, and dated the key %v ago", time.Since(*created.KeyMetadata.CreationDate))
		}
		if !strings.Contains(err.Error(), paused+" shows") {
			t.Errorf("CreateKey returned %v, want an error that names the clocks", err)
		}

		clocks.Delete(paused)
		time.Sleep(15 * time.Second)
		created = must(c.Client(woken).CreateKey(t.Context(), nil, noRetry))(t)
		if age := time.Since(*created.KeyMetadata.CreationDate); age > time.Minute {
			t.Errorf("with right clocks, a new key is dated %v ago", age)
		}
	})
}

// Neither sleep is long enough to outvote the leader's clock, but the paused machine's falls behind by their sum.
func TestShortSleepsBesidePausedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"us-east-1/1", "us-east-1/2", "us-east-1/3"}
		var clocks wallClocks
		for _, name := range names {
			clocks.Store(name, -8*time.Minute)
		}
		c := nodetest.NewWith(t, clocks.asWall, 3, "us-east-1")
		c.Ready()
		woken := c.Leader("us-east-1")
		others := slices.DeleteFunc(names, func(name string) bool { return name == woken })
		down, paused := others[0], others[1]
		c.Stop(down)
		clocks.Store(woken, -4*time.Minute)
		time.Sleep(3 * time.Second)
		synctest.Wait() // a clock sample that is due now would otherwise see the change, and the leader would hand over
		clocks.Delete(woken)

		created, err := c.Client(woken).CreateKey(t.Context(), nil, noRetry)
		if err == nil {
			t.Fatalf("CreateKey succeeded, and dated the key %v ago", time.Since(*created.KeyMetadata.CreationDate))
		}
		if !strings.Contains(err.Error(), paused+" shows") {
			t.Errorf("CreateKey returned %v, want an error that names the clocks", err)
		}

		clocks.Delete(paused)
		time.Sleep(15 * time.Second)
		must(c.Client(woken).CreateKey(t.Context(), nil, noRetry))(t)

		// A dispute alone stops no write.
		clocks.Store(paused, -time.Hour)
		time.Sleep(15 * time.Second)
		must(c.Client(woken).CreateKey(t.Context(), nil, noRetry))(t)
	})
}
