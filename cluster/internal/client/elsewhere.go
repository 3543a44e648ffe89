package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// regionSearchTimeout limits the search of [Client.RegionsWith], which is only a hint.
const regionSearchTimeout = 3 * time.Second

// RegionsWith returns the Regions in which an account has a key ID or an alias name, and those that do not respond.
func (c *Client) RegionsWith(ctx context.Context, account, id string) (regions, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, regionSearchTimeout)
	defer cancel()
	query := storedkey.Query{Names: []storedkey.Name{{Account: account, ID: id}}}
	results := make([]*storedkey.Result, len(c.Layout.Regions))
	var queries sync.WaitGroup
	for i := range c.Layout.Regions {
		queries.Go(func() {
			leader, err := c.Leader(ctx, &c.Layout.Regions[i])
			if err != nil {
				return
			}
			if found, err := leader.StoredKeys(ctx, query); err == nil {
				results[i] = &found
			}
		})
	}
	queries.Wait()

	for i, r := range c.Layout.Regions {
		switch {
		case results[i] == nil:
			silent = append(silent, r.Name)
		case results[i].Omitted > 0: // a query that allows no bytes only counts the keys
			regions = append(regions, r.Name)
		}
	}
	return regions, silent
}

// foundElsewhere says which Regions have the key or alias that region lacks. It returns "" if region has it, or if no
// other Region that responds does.
func (c *Client) foundElsewhere(ctx context.Context, region, account, name string) string {
	parsed, _ := arn.Parse(name) // a chosen ID does not parse
	regions, _ := c.RegionsWith(ctx, cmp.Or(parsed.Account, account), cmp.Or(parsed.ID, name))
	if slices.Contains(regions, region) && cmp.Or(parsed.Region, region) == region {
		return ""
	}
	others := slices.DeleteFunc(regions, func(r string) bool { return r == region })
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("%s is in %s, but the request was for %s: Regions are separate, so set the client's Region",
		name, strings.Join(others, ", "), region)
}
