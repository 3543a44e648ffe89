package bubbletest

import (
	"context"
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Serve starts the server of `meridian serve` with the given flags, and waits until every Region
// serves requests. Where [New] simulates a machine per node, as under `meridian up`, these nodes share
// a process: links between Regions stay dormant until they are needed, Regions start on demand, backups
// follow their schedule, and a killed node shuts down gracefully.
//
// The server is in memory unless o.Folder is set. Of the other options, only Nodes, Change and Gateway
// apply, and of Machines only Net. To restart a server, close it and call Serve with the same Folder.
func Serve(t testing.TB, o Options, flags ...string) *Cluster {
	t.Helper()
	nodetest.PrepareBubble(t)
	const crashable = false
	machines := nodetest.NewMachines(layout.Dir(o.DataDir), crashable)
	c := &Cluster{Machines: machines, t: t, log: nodetest.Log(t), options: o}
	c.HTTP = &http.Client{Transport: network.HTTP(machines.Net.Host())}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	config := &inprocess.ServeConfig{
		Dir:         o.DataDir,
		DefaultPort: operate.DefaultPort,
		Gateway:     o.Gateway,
		Log:         c.log,
		Note:        c.logf,
		Network:     machines.Net.Host(),
		RunNode: inprocess.RunNode(func(config *node.Config) {
			config.Generator = &c.keys
			if o.Change != nil {
				o.Change(config)
			}
		}),
	}
	config.Nodes = o.Nodes
	err := config.Parse(flags)
	if err == nil {
		c.Cluster, err = inprocess.Serve(context.Background(), config)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}
