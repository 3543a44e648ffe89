package client

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// elsewhereTimeout limits the search of [Client.FoundElsewhere], which is only a hint.
const elsewhereTimeout = 3 * time.Second

// FoundElsewhere says which Regions have the key or alias that region lacks. It returns "" if region has it, or if no
// Region that responds does. name is any key identifier, which is in account unless it is an ARN.
func (c *Client) FoundElsewhere(ctx context.Context, region, account, name string) string {
	parsed, _ := arn.Parse(name) // a chosen ID does not parse
	wanted := storedkey.Name{Account: cmp.Or(parsed.Account, account), ID: cmp.Or(parsed.ID, name)}
	ctx, cancel := context.WithTimeout(ctx, elsewhereTimeout)
	defer cancel()
	has := make([]bool, len(c.File.Regions))
	var queries sync.WaitGroup
	for i := range c.File.Regions {
		queries.Go(func() {
			if leader, err := c.Leader(ctx, &c.File.Regions[i]); err == nil {
				found, _ := leader.StoredKeys(ctx, storedkey.Query{Names: []storedkey.Name{wanted}})
				has[i] = found.Omitted > 0 // a query that allows no bytes only counts the keys
			}
		})
	}
	queries.Wait()

	var others []string
	for i, r := range c.File.Regions {
		switch {
		case !has[i]:
		case r.Name != region:
			others = append(others, r.Name)
		case cmp.Or(parsed.Region, region) == region:
			return ""
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("%s is in %s, but the request was for %s: Regions are separate, so set the client's Region",
		name, strings.Join(others, ", "), region)
}
