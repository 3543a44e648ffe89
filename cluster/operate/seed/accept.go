package seed

// Seeding does not change an existing key, so it would silently ignore an edit of that key's entry. It cannot simply
// reject every entry that differs from its key either, because clients may change seeded keys. The cluster therefore
// records what each entry said when it was last accepted. A setting that the entry has gained since then must be one
// that the key has, and a setting that the entry has lost must be one that the key lacks.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// maxRejected is the number of edited entries at which the check stops.
const maxRejected = 20

// Seed is like [File.Apply], but first rejects the file if an entry has an edit that would have no effect on its
// existing key. It records the entries for that check.
func (f *File) Seed(ctx context.Context, c *client.Client) (Summary, error) {
	postponed, err := f.accept(ctx, c)
	if err != nil {
		return Summary{}, err
	}
	s, err := f.Apply(ctx, c)
	if err == nil && postponed {
		_, err = f.accept(ctx, c)
	}
	return s, err
}

// accept checks the edited entries against their keys, and records all entries if they pass. It postpones an entry
// whose key is unfinished, because [File.Apply] will change that key.
func (f *File) accept(ctx context.Context, c *client.Client) (postponed bool, err error) {
	r, err := readRecord(c.Dir)
	if err != nil {
		return false, err
	}
	leaders, policies := NewLeaderCache(c), canonicalPolicies{}
	var rejected []string
	changed := false
	for i := 0; i < len(f.Keys) && len(rejected) < maxRejected; i++ {
		k := &f.Keys[i]
		e := edit{key: k, settings: k.settings(policies), policies: policies}
		was, recorded := r.Entries[k.recordName()]
		e.was, e.is = was, k.summarize(e.settings)
		if e.was.equal(e.is) {
			continue
		}
		var ignored []string
		if recorded {
			ignored, err = e.ignored(ctx, leaders)
		}
		switch {
		case errors.Is(err, errUnfinished):
			postponed, err = true, nil
		case err != nil:
			return false, fmt.Errorf("line %d: key %s: %w", k.Line, k.ID, err)
		case len(ignored) > 0:
			rejected = append(rejected, fmt.Sprintf("line %d: key %s exists, and differs from its changed entry: %s",
				k.Line, k.ID, strings.Join(ignored, ", ")))
		default:
			r.Entries[k.recordName()] = e.is
			changed = true
		}
	}

	if len(rejected) > 0 {
		const advice = "A seed file does not change an existing key. Revert the entry, or change the key through " +
			"the API after a start without the seed file. For other key material or another kind of key, " +
			"use a new key ID, and first delete the old key's aliases"
		return false, fmt.Errorf("%s\n%s", strings.Join(rejected, "\n"), advice)
	}
	if !changed {
		return postponed, nil
	}
	return postponed, r.write(c.Dir)
}

// An edit is the change of an entry since it was last accepted.
type edit struct {
	key      *Key
	settings []setting // of the entry
	was, is  accepted
	policies canonicalPolicies
}

var errUnfinished = errors.New("an earlier run did not finish the key")

// ignored returns the names of the edited settings in which the key differs from its entry.
func (e *edit) ignored(ctx context.Context, l *LeaderCache) (names []string, err error) {
	stored, known, err := e.readKey(ctx, l)
	switch {
	case err != nil || !known: // seeding will create it
		return nil, err
	case len(stored) == 0:
		return []string{"the key was deleted"}, nil
	}

	has := map[setting]bool{}
	hasMaterials := false
	for region, key := range stored {
		hasMaterials = hasMaterials || key.HasMaterials
		for _, s := range storedSettings(region, key, slices.Contains(e.is.Regions, region), e.policies) {
			has[s] = true
			if digest := e.key.digest(s); inSorted(e.was.Settings, digest) && !inSorted(e.is.Settings, digest) {
				names = append(names, s.String())
			}
		}
	}
	for _, s := range e.settings {
		_, exists := stored[s.region]
		isNewReplica := s.region != "" && (!exists || !slices.Contains(e.was.Regions, s.region))
		gained := !inSorted(e.was.Settings, e.key.digest(s))
		if gained && !has[s] && !s.isAdded() && !isNewReplica {
			names = append(names, s.String())
		}
	}
	if !hasMaterials {
		names = append(names, "key material")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// readKey returns the key in each Region that has it, of those that the entry lists or listed. known is also true if
// one of them has deleted it.
func (e *edit) readKey(
	ctx context.Context, l *LeaderCache,
) (stored map[string]adminapi.KeySettings, known bool, err error) {
	query := adminapi.SettingsQuery{Account: e.key.Account, KeyID: e.key.ID, Materials: e.editedMaterials()}
	stored = map[string]adminapi.KeySettings{}
	for _, region := range l.client.Layout.Names() {
		if !slices.Contains(e.was.Regions, region) && !slices.Contains(e.is.Regions, region) {
			continue
		}
		var key adminapi.KeySettings
		err := l.Do(ctx, region, func(ctx context.Context, leader *adminapi.Client) (err error) {
			key, err = leader.KeySettings(ctx, query)
			return err
		})
		switch {
		case err != nil:
			return nil, false, fmt.Errorf("compare the changed entry with the key in %s: %w", region, err)
		case strings.Contains(key.Policy, setupPolicyID):
			return nil, false, errUnfinished
		case key.Metadata != nil:
			stored[region] = key
		}
		known = known || key.Known
	}
	return stored, known, nil
}

// editedMaterials returns the entry's key materials if they were edited. Further BackingKeys do not count, because
// local-kms ignores them for an existing key too.
func (e *edit) editedMaterials() [][]byte {
	isLost := func(digest string) bool { return !inSorted(e.is.Materials, digest) }
	isFirst := len(e.was.Materials) == 0 && e.key.backingKeys == nil
	if e.key.Material == nil || (!isFirst && !slices.ContainsFunc(e.was.Materials, isLost)) {
		return nil
	}
	return append([][]byte{e.key.Material}, e.key.rotations...)
}

func inSorted(list []string, item string) bool {
	_, found := slices.BinarySearch(list, item)
	return found
}
