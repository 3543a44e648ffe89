package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// This file detects that another cluster listens on the ports of a data directory. A KMS request does not name its
// cluster, so that cluster would serve it.

const (
	responseTimeout = 10 * time.Second
	maxResponse     = 1 << 20
)

// A portIdentity is the part of a gateway's overview, or of a node's status, that names its cluster.
type portIdentity struct {
	ClusterID string     `json:"clusterId"`
	Dir       layout.Dir `json:"folder"` // only from a gateway
}

// CheckPortOwner returns an error if another cluster responds on the port of c's gateway, or of one of its stopped
// nodes. A port on which nothing responds is no error.
func CheckPortOwner(ctx context.Context, c *Client) error {
	if gateway, _ := process.Gateway(c.Dir).Find(); !gateway.Paused {
		if err := checkAddress(ctx, c, c.Layout.Addr(c.Layout.Port)); err != nil {
			return err
		}
	}
	var checks errgroup.Group
	for _, name := range c.Layout.LocalNodes() {
		if n, _ := c.Layout.Node(name); !process.Node(c.Dir, name).Alive() {
			checks.Go(func() error { return checkAddress(ctx, c, n.KMS) })
		}
	}
	return checks.Wait()
}

func checkAddress(ctx context.Context, c *Client, address string) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	owner := identify(ctx, c, "http://"+address+"/_meridian/")
	if owner.ClusterID == "" {
		owner = identify(ctx, c, "http://"+address+"/_meridian/info")
	}
	// A copy of a data directory has the same ID.
	isCopy := owner.Dir != "" && process.Gateway(owner.Dir).Alive() && !process.Gateway(c.Dir).Alive()
	isOwn := owner.ClusterID == c.Layout.ID && !isCopy
	if owner.ClusterID == "" || isOwn {
		return nil
	}

	other := "another cluster"
	if owner.Dir != "" {
		other += fmt.Sprintf(", in %s,", owner.Dir)
	}
	return fmt.Errorf("the cluster in %s is not running on %s, and %s responds there: "+
		"stop that one and run `meridian up --detach`, or select it with --data", c.Dir, address, other)
}

// identify returns the zero value unless a Meridian process serves url.
func identify(ctx context.Context, c *Client, url string) (owner portIdentity) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return owner
	}
	transport := network.HTTP(c.Network)
	transport.DisableKeepAlives = true
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return owner
	}
	defer resp.Body.Close()
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&owner)
	return owner
}
