package userkeys

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// An Inventory has the keys that a cluster held at one time. Unlike a [Guard], it includes those of earlier runs.
type Inventory struct {
	ids    map[string]bool
	silent []string // Regions that did not list their keys
}

// NewInventory lists the cluster's keys.
func NewInventory(ctx context.Context, c *client.Client) *Inventory {
	held, silent := c.EveryKey(ctx, 0)
	inv := &Inventory{ids: map[string]bool{}, silent: silent}
	for _, key := range held.States {
		inv.ids[key.KeyID] = true
	}
	return inv
}

// MayHave reports whether a key of the Region existed, or may have because that Region did not list its keys.
func (inv *Inventory) MayHave(id, region string) bool {
	return inv.ids[id] || slices.Contains(inv.silent, region)
}
