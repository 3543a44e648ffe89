package view_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
)

func TestAdviceQuotesEachCommand(t *testing.T) {
	a := view.Advice{Problem: "problem", Next: "one", FollowUp: "two"}
	const want = "problem. Next: `meridian one`, and then `meridian two`"
	if got := a.Detail("meridian"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSurvivorNeedsNoBackupCatalog(t *testing.T) {
	survivor := view.NodeStatus{Name: "r/1", State: view.Failed, Lost: true, Salvageable: true}
	r := view.RegionStatus{Region: "r", BackupsUnknown: true, Nodes: []view.NodeStatus{survivor}}
	s := view.Status{SupervisorPID: 1, GatewayPID: 1, Regions: []view.RegionStatus{r}}
	const want = "recover-region r --accept-data-loss"
	if got := s.Advice()[0].Next; got != want {
		t.Errorf("the next step is %q, want %q", got, want)
	}
}

func TestHaltedKeyAdvice(t *testing.T) {
	const recovery = " && meridian recover-region r --accept-data-loss --force"
	for name, tc := range map[string]struct {
		change func(*view.RegionStatus)
		want   string
	}{
		"local nodes":      {func(*view.RegionStatus) {}, "meridian stop r" + recovery},
		"remote leader":    {func(r *view.RegionStatus) { r.Nodes[0].Host = "a" }, "meridian stop r/2 r/3" + recovery},
		"stopped node":     {func(r *view.RegionStatus) { r.Nodes[2].State = view.Stopped }, ""}, // it may have newer files
		"damaged key ring": {func(r *view.RegionStatus) { r.Nodes[2].KeyRingDamage = "bad" }, "meridian verify"},
		"recovered":        {func(r *view.RegionStatus) { r.Halted[0].Recovered = true }, ""},
		"only a remote node": {func(r *view.RegionStatus) {
			r.Nodes = r.Nodes[:1]
			r.Nodes[0].Host = "a"
		}, ""},
	} {
		r := view.RegionStatus{Region: "r", Leader: "r/1", Halted: []keyengine.HaltedKey{{KeyID: "mrk-1"}}}
		for _, node := range []string{"r/1", "r/2", "r/3"} {
			r.Nodes = append(r.Nodes, view.NodeStatus{Name: node, State: view.Running})
		}
		tc.change(&r)

		s := view.Status{SupervisorPID: 1, GatewayPID: 1, Regions: []view.RegionStatus{r}}
		if got := strings.Join(s.RepairCommands(), "; "); got != tc.want {
			t.Errorf("%s: the next step is %q, want %q", name, got, tc.want)
		}
	}
}
