package stack_test

import (
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/cachetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

func TestMain(m *testing.M) {
	stack.StartCluster = startCluster
	cachetest.Main(m)
}

// startCluster does not use bubbletest, because the go command would compile seven more packages again for this test.
func startCluster(t *testing.T, p *stack.Proxy) stack.Nodes {
	c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
	for name := range c.Nodes { // a Client asks only the nodes that have a process
		role := process.Node(c.Dir, name)
		if err := role.Share(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = role.Release() })
	}
	c.Ready()
	c.AwaitFeatureLevel()

	file := c.File
	gw := gateway.New(gateway.Config{
		File: &file, Dir: c.Dir, Network: c.Network, Log: nodetest.Log(t), OtherServices: p,
	})
	ended := make(chan error, 1)
	go func() { ended <- gw.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	synctest.Wait() // for the gateway's first probes
	return nodes{c}
}

// nodes implements stack.Nodes.
type nodes struct{ c *nodetest.Cluster }

func (n nodes) Client() *client.Client {
	return &client.Client{Dir: n.c.Dir, Layout: &n.c.File, Network: n.c.Network, Note: n.c.T.Logf}
}

func (n nodes) Start(name string) { n.c.Start(name) }
func (n nodes) Stop(name string)  { n.c.Stop(name) }
