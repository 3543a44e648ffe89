package nodelog

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestNodes(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	for _, name := range []string{"r/3.removed-20200101T000001.000Z", "r/4.lost-20190101T000000.000Z"} {
		must(t, os.MkdirAll(string(dir.Node(name)), 0o700))
	}
	file := &layout.Cluster{Regions: []layout.Region{{Nodes: []layout.Node{{Name: "r/1"}, {Name: "r/2", Remote: true}}}}}
	removal := func(node string) faultlog.Fault {
		return faultlog.Action(faultlog.Membership, node, node+" is removed")
	}
	later := startTime.Add(time.Second)
	faults := faultlog.History{Entries: []faultlog.Entry{
		{Fault: removal("r/5"), End: startTime.Add(-time.Second)},
		{Fault: faultlog.Action(faultlog.Membership, "r/1", "a node is added: r/1"), End: later},
		{Fault: removal("r/1"), End: later, Error: "no quorum"},
		{Fault: removal("r/3"), End: later},
		{Fault: removal("r/4"), End: later},
	}}

	here, missing := Nodes(dir, file, faults, startTime)
	if want := []string{"r/1", "r/3"}; !slices.Equal(here, want) {
		t.Errorf("the nodes with a log are %q, want %q", here, want)
	}
	if want := []string{"r/2", "r/4"}; !slices.Equal(missing, want) {
		t.Errorf("the nodes without a log are %q, want %q", missing, want)
	}
}
