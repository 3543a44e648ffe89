package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// A node's key ring can be copied as soon as cluster.json lists the receiver, before the node has reloaded the file.
func TestMemberStatusListsNodesOfTheFileOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 2, "us-east-1")
		c.Ready()
		c.Stop("us-east-1/2")
		file := must(layout.ReadCluster(c.Dir))(t)
		nodes := file.Regions[0].Nodes
		nodes[1].ID = "00000000-0000-4000-8000-000000000009"
		if err := layout.WriteCluster(c.Dir, file); err != nil {
			t.Fatal(err)
		}
		if got, want := node.MemberStatus(c.Nodes["us-east-1/1"]).Listed, nodes[0].ID+" "+nodes[1].ID; got != want {
			t.Errorf("the node lists %q, want %q", got, want)
		}
	})
}
