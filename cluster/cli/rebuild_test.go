package cli

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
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

func TestOtherBuildWarningAcrossFeatureLevels(t *testing.T) {
	for _, c := range []struct {
		name           string
		level          uint32
		inMemory       bool
		want, unwanted string
	}{
		{"same level", keyengine.FeatureLevel, false, "`meridian down`", "upgrades"},
		{"earlier release", keyengine.FeatureLevel - 1, false, "permanently upgrades", "cannot open"},
		{"later release", keyengine.FeatureLevel + 1, false, "cannot open", "`meridian down`"},
		{"earlier release in memory", keyengine.FeatureLevel - 1, true, "deletes its keys", "upgrades"},
		{"later release in memory", keyengine.FeatureLevel + 1, true, "deletes its keys", "cannot open"},
	} {
		node := view.NodeStatus{PID: 8, Version: "1", KnownLevel: c.level}
		s := view.Status{
			InMemory: c.inMemory,
			Regions:  []view.RegionStatus{{FeatureLevel: c.level, Nodes: []view.NodeStatus{node}}},
		}
		got := otherBuildWarning(&s, "2", "new")
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: warning = %q, want it to contain %q", c.name, got, c.want)
		}
		if strings.Contains(got, c.unwanted) {
			t.Errorf("%s: warning = %q, want it without %q", c.name, got, c.unwanted)
		}
	}
}
