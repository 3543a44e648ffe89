package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// errHalted ends a wait for convergence that covers a halted key.
var errHalted = errors.New("an alarm has halted")

// haltedNextStep leaves the commands to `status`, because they depend on the state of the Region's nodes.
const haltedNextStep = "run `meridian status`, and then the `recover-region` on its `next:` line"

// maxNamedKeys limits the halted keys that an error names.
const maxNamedKeys = 10

// checkNotHalted returns errHalted, with the keys and the next step, if a Region reports a key that stays halted
// until an operator acts.
func checkNotHalted(round converge.Round) error {
	var names []string
	for _, region := range slices.Sorted(maps.Keys(round)) {
		if round[region] == nil {
			continue
		}
		for _, key := range round[region].Halted {
			if !key.Recovered {
				names = append(names, key.KeyID+" in "+region)
			}
		}
	}

	if len(names) == 0 {
		return nil
	}
	if more := len(names) - maxNamedKeys; more > 0 {
		names = append(names[:maxNamedKeys], fmt.Sprintf("and %d more", more))
	}
	err := fmt.Errorf("%w: not converged: %w %s", ErrUnknown, errHalted, strings.Join(names, ", "))
	return advice.Append(err, ": "+haltedNextStep)
}

// haltedKeys fetches a Region's halted keys from its leader. It returns nil if leader is empty or does not respond.
func (c *Client) haltedKeys(ctx context.Context, leader string) []keyengine.HaltedKey {
	if leader == "" {
		return nil
	}
	node, err := adminapi.Connect(c.Network, c.Dir, leader)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	keys, _ := node.HaltedKeys(ctx)
	return keys
}

// HaltedKeys returns the keys that an alarm has halted, by Region. It omits the Regions that have none, or no leader.
func (c *Client) HaltedKeys(ctx context.Context) map[string][]keyengine.HaltedKey {
	halted := map[string][]keyengine.HaltedKey{}
	for _, r := range c.Layout.Regions {
		leader, _ := LeaderOf(c.Statuses(ctx, &r))
		if keys := c.haltedKeys(ctx, leader); len(keys) > 0 {
			halted[r.Name] = keys
		}
	}
	return halted
}

// noteHaltedKeys warns of each running Region that has halted keys.
func (c *Client) noteHaltedKeys(ctx context.Context) {
	halted := c.HaltedKeys(ctx)
	for _, region := range slices.Sorted(maps.Keys(halted)) {
		c.Note("warning: %v %s in %s: %s", errHalted, view.Count(len(halted[region]), "key"), region, haltedNextStep)
	}
}
