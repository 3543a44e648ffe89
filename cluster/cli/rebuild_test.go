package cli

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/view"
)

func TestOtherBuildWarning(t *testing.T) {
	const supervisor = 7
	for _, c := range []struct {
		name     string
		node     view.NodeStatus
		inMemory bool
		want     string // empty for no warning
	}{
		{name: "same build", node: view.NodeStatus{Version: "2", BuildID: "new"}},
		{name: "no build ID", node: view.NodeStatus{Version: "2"}},
		{name: "stopped"},
		{name: "another machine", node: view.NodeStatus{Version: "1", Host: "b.example.com"}},
		{name: "another version", node: view.NodeStatus{Version: "1"}, want: "(1, not 2)"},
		{name: "rebuilt", node: view.NodeStatus{Version: "2", BuildID: "old"}, want: "`meridian up --detach`"},
		{name: "serve", node: view.NodeStatus{Version: "1", PID: supervisor}, want: "stop the server"},
		{name: "in memory", node: view.NodeStatus{Version: "1"}, inMemory: true, want: "deletes its keys"},
	} {
		s := view.Status{
			SupervisorPID: supervisor,
			InMemory:      c.inMemory,
			Regions:       []view.RegionStatus{{Nodes: []view.NodeStatus{c.node}}},
		}
		got := otherBuildWarning(&s, "2", "new")
		if c.want == "" && got != "" {
			t.Errorf("%s: got the warning %q, want none", c.name, got)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: warning = %q, want it to contain %q", c.name, got, c.want)
		}
	}
}
