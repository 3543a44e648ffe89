package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// Serves checks that a Region can serve Encrypt and Decrypt. It probes all nodes concurrently
// and returns the latency of the first success, or an error if none succeeds.
func (c *Client) Serves(ctx context.Context, region string) (time.Duration, error) {
	r, err := c.Region(region)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	results := make(chan error, len(r.Nodes))
	for _, n := range r.Nodes {
		go func() {
			node, err := adminapi.Connect(c.Network, c.Dir, n.Name)
			if err == nil {
				err = node.CheckServing(ctx)
			}
			results <- err
		}()
	}
	var errs []error
	for range r.Nodes {
		err := <-results
		if err == nil {
			return time.Since(start), nil
		}
		errs = append(errs, err)
	}
	if ctx.Err() != nil {
		return 0, fmt.Errorf("no node of %s responded within %s", r.Name, time.Since(start).Round(time.Second/10))
	}
	return 0, errors.Join(errs...)
}
