package client

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Clock fetches each Region's current time from its leader. Regions that do not respond are listed
// in silent.
func (c *Client) Clock(ctx context.Context) (clocks view.Clocks, silent []string) {
	regions, _ := c.regions(nil)
	responses, silent, _ := queryRegions(ctx, regions, c.Leader, adminTimeout, (*adminapi.Client).Clock)
	return view.ClocksOf(responses, c.Layout.ClockOffsetSeconds), silent
}
