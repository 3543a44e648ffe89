package operate_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestNodePausedDuringPushIsMarked(t *testing.T) {
	const name = east + "/1"
	c := prepare(t, options(t))
	up(t, c)
	must(t, c.Pause(t.Context(), name))
	mark := filepath.Join(string(c.Dir.Node(name)), "faults.mark")
	const before = "unmarked"
	must(t, os.WriteFile(mark, []byte(before), 0o600))

	must(t, c.PushFaults(t.Context(), name))
	after, err := os.ReadFile(mark)
	must(t, err)
	if string(after) == before {
		t.Error("the node neither acknowledged the faults nor got a new mark")
	}
}

// A node that a debugger or a cgroup freezer has suspended looks like a running one, but acknowledges nothing.
func TestNodeThatDoesNotAcknowledgeIsMarked(t *testing.T) {
	const name = east + "/1"
	c := prepare(t, options(t))
	up(t, c)
	mark := filepath.Join(string(c.Dir.Node(name)), "faults.mark")
	const before = "unmarked"
	must(t, os.WriteFile(mark, []byte(before), 0o600))

	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := c.PushFaults(expired, name); !errors.Is(err, operate.ErrUnknown) {
		t.Fatalf("PushFaults returned %v, want an unknown outcome", err)
	}
	after, err := os.ReadFile(mark)
	must(t, err)
	if string(after) == before {
		t.Error("the node neither acknowledged the faults nor got a new mark")
	}
}

func TestFaultsReachEveryLiveNode(t *testing.T) {
	c := prepare(t, options(t))
	up(t, c)
	must(t, c.Pause(t.Context(), east+"/1"))
	must(t, c.Kill(t.Context(), west+"/2"))
	partition := fault.Rule{Kind: fault.Partition, A: east, B: west}
	must(t, c.AddFaults(t.Context(), partition))
	must(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Drop, A: east + "/1", B: west, P: 0.5}))

	rules, err := c.Client().Faults()
	if must(t, err); len(rules) != 2 || rules[0] != partition {
		t.Errorf("rules are %v", rules)
	}
	lags, silent := c.Client().Lag(t.Context())
	if len(silent) != 0 {
		t.Errorf("silent Regions = %+v, want none", silent)
	}
	if len(lags) != 2 {
		t.Fatalf("links = %+v, want exactly 2", lags)
	}
	if lags[0].LinkUp {
		t.Error("the link is up despite the fault")
	}
	if lags[0].PendingKeys != 1 {
		t.Errorf("PendingKeys = %v, want 1", lags[0].PendingKeys)
	}
	must(t, c.Resume(t.Context(), east+"/1")) // returns once the node has applied the faults
	must(t, c.Start(t.Context(), west+"/2"))  // loads the fault table at startup

	short, cancel := context.WithTimeout(t.Context(), time.Millisecond) // the final poll has its own timeout
	defer cancel()
	_, err = c.Client().AwaitConverged(short)
	wantError(t, err, operate.ErrUnknown, "link down")
	must(t, c.Heal(t.Context(), west, east))
	if rules, err := c.Client().Faults(); err != nil || len(rules) != 1 {
		t.Errorf("after healing one pair: %v, %v", rules, err)
	}
	must(t, c.Heal(t.Context(), "", ""))
	_, err = c.Client().AwaitConverged(t.Context())
	must(t, err)

	wantError(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: "mars-1"}), operate.ErrUsage, "mars-1", east)
	wantError(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Drop, A: east, B: west}), operate.ErrUsage, "probability")
}
