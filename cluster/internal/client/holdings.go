package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// holdingsTimeout bounds how long a Region may take to list its keys.
const holdingsTimeout = time.Minute

// Holdings is the key inventory of the Regions that responded.
type Holdings struct {
	States     []adminapi.KeyState       // one per multi-Region key and Region
	Remainders []adminapi.ListingSummary // one summary of the remaining keys per Region
}

var errTruncated = errors.New("the node's response was truncated")

// Holdings lists the multi-Region keys of every Region, preferably from its leader. Regions that do
// not respond are listed in silent.
func (c *Client) Holdings(ctx context.Context) (all Holdings, silent []string) {
	regions, _ := c.regions(nil)
	return c.collectHoldings(ctx, regions, (*adminapi.Client).MultiRegionKeys)
}

// EveryKey is like [Client.MultiRegionKeys], but includes single-Region keys and aliases. A nonzero
// atMillis selects the state at that past time on the Region's clock, in Unix milliseconds.
func (c *Client) EveryKey(ctx context.Context, atMillis int64) (all Holdings, silent []string) {
	regions, _ := c.regions(nil)
	list := func(node *adminapi.Client, ctx context.Context) keyLines { return node.EveryKey(ctx, atMillis) }
	return c.collectHoldings(ctx, regions, list)
}

// FilteredKeys is like [Client.EveryKey] for the present. It reads only the keys that f selects in each of the
// given Regions (all, if empty).
func (c *Client) FilteredKeys(
	ctx context.Context, names []string, f adminapi.KeyFilter,
) (all Holdings, silent []string, err error) {
	regions, err := c.regions(names)
	if err != nil {
		return all, nil, err
	}
	list := func(node *adminapi.Client, ctx context.Context) keyLines { return node.FilteredKeys(ctx, f) }
	all, silent = c.collectHoldings(ctx, regions, list)
	return all, silent, nil
}

// multiRegionStates returns the state in each Region of the multi-Region keys with the given IDs.
func (c *Client) multiRegionStates(ctx context.Context, ids []string) (states []adminapi.KeyState, silent []string) {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	var filter adminapi.KeyFilter
	if len(ids) <= adminapi.MaxPrefixes {
		filter.Prefixes = ids
	}
	held, silent, _ := c.FilteredKeys(ctx, nil, filter) // only a named Region can be unknown
	return slices.DeleteFunc(held.States, func(s adminapi.KeyState) bool {
		_, wanted := slices.BinarySearch(ids, s.KeyID)
		return !wanted || !s.Shared.MultiRegion
	}), silent
}

// keyLines is a node's listing of keys.
type keyLines = iter.Seq2[adminapi.KeyListing, error]

func (c *Client) collectHoldings(
	ctx context.Context, regions []*layout.Region, query func(*adminapi.Client, context.Context) keyLines,
) (all Holdings, silent []string) {
	collect := func(node *adminapi.Client, ctx context.Context) (Holdings, error) {
		return holdingsOf(query(node, ctx))
	}
	responses, silent, _ := queryRegions(ctx, regions, c.anyNode, holdingsTimeout, collect)
	for _, h := range responses {
		all.States = append(all.States, h.States...)
		all.Remainders = append(all.Remainders, h.Remainders...)
	}
	return all, silent
}

func holdingsOf(lines keyLines) (h Holdings, err error) {
	for line, err := range lines {
		switch {
		case err != nil:
			return Holdings{}, err
		case line.Key != nil:
			h.States = append(h.States, *line.Key)
		case line.Summary != nil:
			h.Remainders = append(h.Remainders, *line.Summary)
		}
	}
	if len(h.Remainders) != 1 {
		return Holdings{}, errTruncated
	}
	return h, nil
}
