package linkfault

import (
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func partition(a, b string) fault.Rule { return fault.Rule{Kind: fault.Partition, A: a, B: b} }

func TestReachability(t *testing.T) {
	for _, tt := range []struct {
		faults    Faults
		electable string
		separate  bool // r/1 and r/2
	}{
		{nil, "r/1 r/2 r/3", false},
		{Faults{partition("r/1", "r")}, "r/2 r/3", true},
		{Faults{partition("r/2", "r/1"), partition("r/1", "r/3")}, "r/2 r/3", true},
		{Faults{partition("r/1", "r/3")}, "r/1 r/2 r/3", false},
		{Faults{partition("r", "r")}, "", true},
		{Faults{{Kind: fault.Partition, A: "r/1", B: "r", OneWay: true}}, "r/2 r/3", true},
		{Faults{{Kind: fault.Partition, A: "r", B: "r/1", OneWay: true}}, "r/1 r/2 r/3", true},
		{Faults{{Kind: fault.Drop, A: "r/1", B: "r", P: 1}}, "r/2 r/3", true},
		{Faults{{Kind: fault.Drop, A: "r/1", B: "r", P: 0.5}}, "r/1 r/2 r/3", false},
	} {
		if got := strings.Join(tt.faults.Electable([]string{"r/1", "r/2", "r/3"}, 3), " "); got != tt.electable {
			t.Errorf("%v: %q are electable, want %q", tt.faults, got, tt.electable)
		}
		if got := tt.faults.Separate("r/1", "r/2"); got != tt.separate {
			t.Errorf("%v: Separate = %v, want %v", tt.faults, got, tt.separate)
		}
	}
}

func TestInsideSelectsFaults(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	owned := fault.Rule{Kind: fault.Partition, A: "r/1", B: "r", Owner: "chaos-1"}
	timed := fault.Rule{Kind: fault.Partition, A: "r/2", B: "r", Until: time.Now().Add(24 * time.Hour)}
	expired := fault.Rule{Kind: fault.Partition, A: "r/3", B: "r", Until: time.Unix(1, 0)}
	table := fault.Table{Format: fault.Format, Rules: Faults{owned, timed, expired, partition("r", "s"), partition("s", "s")}}
	if err := layout.WriteFile(dir.FaultsFile(), table, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := Inside(dir, "r").NotAwaited(timed.Until); got.String() != timed.String() {
		t.Errorf("unowned faults: %v, want %v", got, timed)
	}
	if got := Inside(dir, "r").Permanent(); got.String() != owned.String() {
		t.Errorf("permanent faults: %v, want %v", got, owned)
	}
}

func TestScenarioFaultIsAwaitedUntilDeadline(t *testing.T) {
	deadline := time.Unix(100, 0)
	for name, tt := range map[string]struct {
		until   time.Time
		awaited bool
	}{
		"permanent":           {time.Time{}, false},
		"ends after deadline": {deadline.Add(time.Second), false},
		"ends in time":        {deadline.Add(-time.Second), true},
	} {
		faults := Faults{{Kind: fault.Partition, A: "r/1", B: "r", Owner: ScenarioOwner, Until: tt.until}}
		if awaited := len(faults.NotAwaited(deadline)) == 0; awaited != tt.awaited {
			t.Errorf("%s: awaited = %v, want %v", name, awaited, tt.awaited)
		}
	}
}
