package explore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A member is a customer managed key in one Region: a single-Region key, a primary or a replica.
type member struct{ adminapi.KeyState }

func (m member) key() ref { return ref{m.Shared.Account, m.KeyID} }

func (m member) enabled() bool { return m.Own.State == keystate.Enabled }

// deleting reports whether the member is scheduled for deletion.
func (m member) deleting() bool { return strings.HasSuffix(m.Own.State, "Deletion") }

func (m member) hasAlias(alias ref) bool {
	return m.Shared.Account == alias.account && slices.Contains(m.Own.Aliases, alias.name)
}

// An inventory lists members, ordered by Region.
type inventory []member

// family returns the members of a key.
func (inv inventory) family(key ref) inventory {
	return slices.DeleteFunc(slices.Clone(inv), func(m member) bool { return m.key() != key })
}

// with adds m, or replaces its earlier state.
func (inv inventory) with(m member) inventory {
	i := slices.IndexFunc(inv, func(old member) bool { return old.key() == m.key() && old.Region == m.Region })
	if i < 0 {
		return append(inv, m)
	}
	inv[i] = m
	return inv
}

// runningRegions returns the Regions that the command has not stopped.
func (s *server) runningRegions() []string {
	stopped := s.stoppedRegions()
	return filter(s.regions(), func(name string) bool { return !slices.Contains(stopped, name) })
}

func (s *server) leader(ctx context.Context, region string) (*adminapi.Client, error) {
	c := s.cluster.Client()
	r, err := c.Region(region)
	if err != nil {
		return nil, err
	}
	return c.Leader(ctx, r)
}

// readInventory returns the members of an account, or of anyAccount, in the running Regions. It
// reads them through the nodes' admin API, to which key policies do not apply.
func (s *server) readInventory(ctx context.Context, account string) (all inventory, err error) {
	for _, region := range s.runningRegions() {
		members, err := s.readMembers(ctx, region, account)
		if err != nil {
			return nil, fmt.Errorf("read the keys in %s: %w", region, err)
		}
		all = append(all, members...)
	}
	return all, nil
}

// readMembers returns an account's existing customer managed keys in one Region, with all their settings.
func (s *server) readMembers(ctx context.Context, region, account string) (members inventory, err error) {
	node, err := s.leader(ctx, region)
	if err != nil {
		return nil, err
	}
	isAWSManaged := func(alias string) bool { return strings.HasPrefix(alias, "alias/aws/") }
	const currentState = 0 // instead of a past time
	for line, err := range node.EveryKey(ctx, currentState) {
		if err != nil {
			return nil, err
		}
		k := line.Key
		if k == nil || k.Own.State == "None" || k.Own.State == "Deleted" {
			continue
		}
		inAccount := account == anyAccount || k.Shared.Account == account
		if inAccount && !slices.ContainsFunc(k.Own.Aliases, isAWSManaged) {
			members = append(members, member{*k})
		}
	}
	for i, m := range members { // the listing omits policies, tags and grants
		full, err := node.Key(ctx, m.KeyID, adminapi.KeyQuery{Account: m.Shared.Account, Grants: true})
		if err != nil {
			return nil, err
		}
		if full.Known {
			members[i] = member{full}
		}
	}
	return members, nil
}
