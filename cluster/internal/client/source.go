package client

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// reopenInterval is how often a stream checks for the cluster that replaces a deleted one.
const reopenInterval = 250 * time.Millisecond

// anyNode returns an admin client for the node that bestNode chooses, and reports whether that node is current.
func (c *Client) anyNode(ctx context.Context, r *layout.Region) (*adminapi.Client, error) {
	best, err := c.bestNode(ctx, r)
	if err != nil {
		return nil, err
	}
	freshness.Report(ctx, freshness.OfNode(best))
	return adminapi.Connect(c.Network, c.Dir, best.Name)
}

// bestNode returns the status of the Region's leader or, if there is none, of the first of the responding
// nodes that have applied the most log records.
func (c *Client) bestNode(ctx context.Context, r *layout.Region) (adminapi.Status, error) {
	statuses := c.Statuses(ctx, r)
	if leader, _ := LeaderOf(statuses); leader != "" {
		return statuses[leader], nil
	}

	var best adminapi.Status
	for _, name := range r.Names() {
		s, responded := statuses[name]
		if responded && !s.Paused && (best.Name == "" || s.Seq > best.Seq) {
			best = s
		}
	}
	if best.Name == "" {
		err := errkind.Conflict.Errorf("no node of %s is responding", r.Name)
		return best, advice.Append(err, ": start one with `meridian start "+r.Nodes[0].Name+"`")
	}
	return best, nil
}

// readAcrossResets calls read, and calls it again for each cluster that replaces the one whose logs it follows. If ctx
// has a watcher, it leaves that to the caller; see freshness.ErrReplaced.
func (c *Client) readAcrossResets(ctx context.Context, regions []string, read func(*Client) error) error {
	for {
		err := read(c)
		if !errors.Is(err, freshness.ErrReplaced) || freshness.Watched(ctx) {
			return err
		}
		c = c.awaitCluster(ctx, regions)
		if c == nil {
			return nil
		}
	}
}

// awaitCluster returns a new Client once c.Dir holds a cluster with the given Regions, or nil if ctx is done first.
func (c *Client) awaitCluster(ctx context.Context, regions []string) *Client {
	for wake.Sleep(ctx, reopenInterval) == nil {
		file, err := layout.ReadCluster(c.Dir)
		if err != nil {
			continue
		}
		next := *c
		next.Layout = file
		if _, err := next.regions(regions); err == nil {
			return &next
		}
	}
	return nil
}

// A trackingClient is a Client for a stream, which outlasts changes to cluster.json. It is not safe for
// concurrent use.
type trackingClient struct {
	Client
	text []byte // of cluster.json at the last refresh, to avoid parsing it again
}

// refresh picks up new nodes, Regions and recoveries. It returns freshness.ErrReplaced after a reset or a purge.
// An unreadable file is evidence of neither, and changes nothing.
func (c *trackingClient) refresh() error {
	text, err := os.ReadFile(c.Dir.ClusterFile())
	wasStored := c.Layout.ID != ""
	if errors.Is(err, fs.ErrNotExist) && wasStored {
		return freshness.ErrReplaced
	}
	if bytes.Equal(text, c.text) {
		return nil
	}

	file, err := layout.ReadCluster(c.Dir)
	if err != nil {
		return nil
	}
	if freshness.Replaced(c.Layout, file) {
		return freshness.ErrReplaced
	}
	c.Layout, c.text = file, text
	return nil
}
