package gateway

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// Overview is the gateway's view of the cluster, served as JSON at /_meridian/.
type Overview struct {
	ClusterID string           `json:"clusterId"`
	Dir       string           `json:"folder,omitempty"`
	Endpoint  string           `json:"endpoint"`
	Regions   []RegionOverview `json:"regions"`
	Recording recorder.Status  `json:"recording,omitzero"`
	// Holding means that client requests wait for a reset or a seed file, and that none of those is at a node.
	Holding bool `json:"holding,omitempty"`
}

// RegionOverview lists a Region's endpoint and nodes.
type RegionOverview struct {
	Region   string   `json:"region"`
	Endpoint string   `json:"endpoint"`
	Nodes    []string `json:"nodes"`
	Ready    []string `json:"ready"` // nodes that currently pass the readiness probe
}

func (g *Gateway) overview() Overview {
	o := Overview{
		ClusterID: g.file.ID,
		Dir:       string(g.dir),
		Endpoint:  "http://" + g.file.Addr(g.file.Port),
		Recording: g.recorder.Status(),
	}
	g.followLock() // the holder of the lock polls the overview
	o.Holding = g.gate.Holding()
	for _, p := range g.pools() {
		ro := RegionOverview{Region: p.region, Endpoint: o.Endpoint, Ready: []string{}}
		if r, ok := g.file.Region(p.region); ok {
			ro.Endpoint = "http://" + g.file.RegionAddr(r)
		}
		for _, n := range p.nodes() {
			ro.Nodes = append(ro.Nodes, n.name)
			if n.ready.Load() {
				ro.Ready = append(ro.Ready, n.name)
			}
		}
		o.Regions = append(o.Regions, ro)
	}
	return o
}

// FetchOverview fetches the [Overview] from a cluster's gateway.
func FetchOverview(ctx context.Context, c *client.Client) (o Overview, err error) {
	err = client.ReadOverview(ctx, c.Network, "http://"+c.Layout.Addr(c.Layout.Port), &o)
	return o, err
}

// FetchOverviewAt fetches the [Overview] from the gateway at url.
func FetchOverviewAt(ctx context.Context, url string) (o Overview, err error) {
	err = client.ReadOverview(ctx, nil, url, &o)
	return o, err
}
