package client

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Profile collects a runtime profile of the given kind from a running node and writes it to w.
func (c *Client) Profile(ctx context.Context, node, kind string, duration time.Duration, w io.Writer) error {
	if !slices.Contains(adminapi.Profiles(), kind) {
		return fmt.Errorf("%w: %q is not one of %s%s",
			ErrUsage, kind, strings.Join(adminapi.Profiles(), ", "), typo.Hint(kind, adminapi.Profiles()))
	}
	seconds := int(duration.Seconds())
	if seconds < 1 || seconds > adminapi.MaxProfileSeconds {
		return fmt.Errorf("%w: --for %v is not between 1s and %ds", ErrUsage, duration, adminapi.MaxProfileSeconds)
	}
	if err := noderole.CheckSingle(node); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	c.AwaitElections(ctx, node)
	names, err := c.Resolve(ctx, node)
	if err != nil {
		return err
	}
	if len(names) != 1 {
		return fmt.Errorf("%w: %s is a Region: specify one of its nodes, or %s/leader", ErrUsage, node, node)
	}
	name := names[0]
	conn, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	c.Note("collecting the profile from %s", name)
	if err := conn.Profile(ctx, kind, seconds, w); err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	return nil
}
