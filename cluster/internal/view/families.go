package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// keyFamily holds the per-Region states of one multi-Region key.
type keyFamily struct {
	key    string // key ID
	states []*adminapi.KeyState
}

// families groups per-Region key states by key, sorted by key ID and then account.
func families(states []adminapi.KeyState) []keyFamily {
	type name struct{ key, account string }
	by := map[name]*keyFamily{}
	var names []name
	for i := range states {
		s := &states[i]
		if !s.Known {
			continue
		}
		n := name{s.KeyID, s.Shared.Account}
		if by[n] == nil {
			by[n] = &keyFamily{key: s.KeyID}
			names = append(names, n)
		}
		by[n].states = append(by[n].states, s)
	}
	slices.SortFunc(names, func(a, b name) int {
		return cmp.Or(strings.Compare(a.key, b.key), strings.Compare(a.account, b.account))
	})
	list := make([]keyFamily, 0, len(names))
	for _, n := range names {
		list = append(list, *by[n])
	}
	return list
}

// at returns the key's state in region, or nil if that Region does not have the key or was not
// queried.
func (f *keyFamily) at(region string) *adminapi.KeyState {
	for _, s := range f.states {
		if s.Region == region {
			return s
		}
	}
	return nil
}

// newest returns the state with the highest record version among the Regions accepted by include,
// or nil if there is none. Ties go to the primary.
func (f *keyFamily) newest(include func(region string) bool) (newestState *adminapi.KeyState) {
	for _, s := range f.states {
		if !include(s.Region) {
			continue
		}
		if newestState == nil || timeline.Older(newestState.Shared.Version, s.Shared.Version) ||
			!timeline.Older(s.Shared.Version, newestState.Shared.Version) && s.Region == s.Shared.Primary {
			newestState = s
		}
	}
	return newestState
}

// anyRegion is a filter for keyFamily.newest that accepts every Region.
func anyRegion(string) bool { return true }

// live reports whether the key exists, and is not deleted, in the Region that s describes.
func live(s *adminapi.KeyState) bool {
	return s != nil && s.Known && s.Own.State != "None" && s.Own.State != "Deleted"
}

// listed reports whether the key's replicated record s lists region as its current primary or a
// replica.
func listed(s *adminapi.SharedState, region string) bool {
	return slices.ContainsFunc(s.Members, func(m adminapi.ListedMember) bool { return m.Region == region && !m.Gone })
}

// external is the origin of imported key material, which is never replicated between Regions.
const external = "EXTERNAL"
