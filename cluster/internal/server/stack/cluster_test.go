package stack_test

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/server/stack"
	"github.com/meridian-kms/meridian/internal/cachetest"
)

func TestMain(m *testing.M) {
	stack.StartCluster = func(t *testing.T, p *stack.Proxy) stack.Nodes {
		return bubbletest.New(t, bubbletest.Options{
			Options: cluster.Options{Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1},
			Door:    frontdoor.Config{OtherServices: p},
		})
	}
	cachetest.Main(m)
}
