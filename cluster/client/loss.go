package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
)

// Loss says what would be lost if Regions (none named: each of them) died now, one at a time, and what could be done without each.
// With a keyID it looks at that key alone.
// Silent names the Regions that did not answer: what only they hold is not known.
func (c *Client) Loss(ctx context.Context, regions []string, keyID string) (losses view.Losses, silent []string, err error) {
	if _, err := c.regions(regions); err != nil {
		return nil, nil, err
	}
	if len(regions) == 0 {
		regions = c.File.Names()
	}
	held, silent := c.Holdings(ctx)
	if keyID != "" {
		held.States, held.Rests = slices.DeleteFunc(held.States, func(s control.KeyState) bool { return s.KeyID != keyID }), nil
		if len(held.States) == 0 && len(silent) == 0 {
			return nil, nil, fmt.Errorf("no Region has a multi-Region key %s", keyID)
		}
	}
	single := map[string]int{}
	for _, r := range held.Rests {
		single[r.Region] = r.SingleRegion
	}
	return view.LossesOf(regions, c.File.Names(), silent, held.States, single), silent, nil
}
