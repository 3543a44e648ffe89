package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/meridian-kms/meridian/region/control"
)

// holdingsTimeout bounds how long a Region may take to list its keys.
const holdingsTimeout = time.Minute

// Holdings is the key inventory of the Regions that responded.
type Holdings struct {
	States []control.KeyState        // one per multi-Region key and Region
	Rests  []control.HoldingsSummary // one summary of the remaining keys per Region
}

var errTruncated = errors.New("the node's response was truncated")

// Holdings lists the multi-Region keys of every Region, preferably from its leader. Regions that do
// not respond are listed in silent.
func (c *Client) Holdings(ctx context.Context) (all Holdings, silent []string) {
	return c.collectHoldings(ctx, (*control.Client).Holdings)
}

// EveryKey is like [Client.Holdings], but includes single-Region keys and aliases. A nonzero
// atMillis selects the state at that past time on the Region's clock, in Unix milliseconds.
func (c *Client) EveryKey(ctx context.Context, atMillis int64) (all Holdings, silent []string) {
	return c.collectHoldings(ctx, func(node *control.Client, ctx context.Context) iter.Seq2[control.Holding, error] {
		return node.EveryKey(ctx, atMillis)
	})
}

func (c *Client) collectHoldings(
	ctx context.Context, query func(*control.Client, context.Context) iter.Seq2[control.Holding, error],
) (all Holdings, silent []string) {
	regions, _ := c.regions(nil)
	collect := func(node *control.Client, ctx context.Context) (Holdings, error) { return holdingsOf(query(node, ctx)) }
	responses, silent, _ := queryRegions(ctx, regions, c.anyNode, holdingsTimeout, collect)
	for _, h := range responses {
		all.States = append(all.States, h.States...)
		all.Rests = append(all.Rests, h.Rests...)
	}
	return all, silent
}

func holdingsOf(lines iter.Seq2[control.Holding, error]) (h Holdings, err error) {
	for line, err := range lines {
		switch {
		case err != nil:
			return Holdings{}, err
		case line.Key != nil:
			h.States = append(h.States, *line.Key)
		case line.Rest != nil:
			h.Rests = append(h.Rests, *line.Rest)
		}
	}
	if len(h.Rests) != 1 {
		return Holdings{}, errTruncated
	}
	return h, nil
}
