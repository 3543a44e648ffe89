package client

import (
	"context"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// Loss reports, for each of the given Regions (all, if empty), which data would be lost if that
// Region alone were destroyed now and which operations would still work. A nonempty keyID restricts
// the report to that key. Regions that do not respond are listed in silent; their data is not
// considered.
func (c *Client) Loss(
	ctx context.Context, regions []string, keyID string,
) (losses view.Losses, silent []string, err error) {
	if _, err := c.regions(regions); err != nil {
		return nil, nil, err
	}
	if len(regions) == 0 {
		regions = c.Layout.Names()
	}
	if keyID != "" {
		states, silent := c.multiRegionStates(ctx, []string{keyID})
		if len(states) == 0 && len(silent) == 0 {
			return nil, nil, fmt.Errorf("no Region has a multi-Region key %s", keyID)
		}
		return view.LossesOf(regions, c.Layout.Names(), silent, states, nil), silent, nil
	}
	held, silent := c.Holdings(ctx)
	single := map[string]int{}
	for _, r := range held.Remainders {
		single[r.Region] = r.SingleRegion
	}
	return view.LossesOf(regions, c.Layout.Names(), silent, held.States, single), silent, nil
}
