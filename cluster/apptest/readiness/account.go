package readiness

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/keyscan"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// RunAccount is like [Run] for CloudTrail files and the keys at a KMS endpoint. directory has the IAM policies, and
// may be nil.
func RunAccount(
	ctx context.Context, e endpoint.Endpoint, directory *identity.Directory, o Options, paths ...string,
) (*Report, error) {
	unreadable := map[string]error{}
	a := &account{Endpoint: e, directory: directory, views: map[string]*keyengine.View{}, unreadable: unreadable}
	c := newCheck(a.explain, o)
	c.unreadable = unreadable
	return c.run(ctx, func(add func(*record) error) error { return c.readPaths(paths, add) })
}

// readError returns the reason why a key could not be read in either Region, or nil.
func (c *check) readError(key arn.Key) error {
	replica := key
	replica.Region = c.Target
	return cmp.Or(c.unreadable[key.String()], c.unreadable[replica.String()])
}

// account stands in for a cluster. It copies each Region's keys into a key engine in memory. Unlike a seed file, the
// copy needs no primary and omits nothing that a cluster would reject.
type account struct {
	endpoint.Endpoint
	directory  *identity.Directory
	views      map[string]*keyengine.View // by Region
	unreadable map[string]error           // by key ARN
}

func (a *account) explain(
	ctx context.Context, name string, q adminapi.Question,
) (r adminapi.ExplainResponse, err error) {
	for i := range q.Recorded {
		p := region.Predict(a.directory, a.views[name], time.Now().UnixMilli(), &q.Recorded[i])
		r.Predictions = append(r.Predictions, p)
	}
	if q.Inventory {
		r.Conditions = a.directory.Conditions()
		r.Attachments = a.directory.Attachments(arn.PartitionOf(name))
		r.Keys, err = a.readRegion(ctx, name)
		a.views[name] = viewOf(name, r.Keys)
	}
	return r, err
}

func (a *account) readRegion(ctx context.Context, name string) (keys []*adminapi.KeyState, err error) {
	aliases := map[string][]string{} // by key ID
	err = a.List(ctx, name, "ListAliases", map[string]any{}, "Aliases", func(item any) error {
		id := keyscan.KeyID(endpoint.Text(item, "TargetKeyId"))
		aliases[id] = append(aliases[id], endpoint.Text(item, "AliasName"))
		return nil
	})
	if err != nil {
		return nil, err
	}
	listed := map[string]arn.Key{} // all are listed before any is read, so that no pagination marker expires
	err = a.List(ctx, name, "ListKeys", map[string]any{}, "Keys", func(item any) error {
		key, err := arn.ParseKey(endpoint.Text(item, "KeyArn"))
		if key.Region != name && arn.IsMultiRegion(key.ID) { // it would pass for its own replica
			return fmt.Errorf("the endpoint lists %s, a key of another Region: use a URL that serves both Regions", key)
		}
		key.Region = name
		listed[key.ID] = key
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		key := listed[id]
		k := &adminapi.KeyState{
			KeyID:  id,
			Shared: &adminapi.SharedState{Account: key.Account},
			Own:    &adminapi.OwnState{Aliases: aliases[id], Policy: policy.Default(key.Partition, key.Account)},
		}
		err := a.readKey(ctx, name, k)
		if err != nil && !keyscan.Unreadable(err) {
			return nil, fmt.Errorf("key %s: %w", id, err)
		}
		if err := cmp.Or(err, policy.Diagnose(k.Own.Policy)); err != nil {
			a.unreadable[key.String()] = fmt.Errorf("cannot read %s: %w", key, err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// readKey reads a key's metadata and, if it is multi-Region, what decides access to it. Others fail in any case.
func (a *account) readKey(ctx context.Context, name string, k *adminapi.KeyState) error {
	var described struct {
		KeyMetadata struct {
			KeyState, KeySpec, KeyUsage, Origin string
			MultiRegionConfiguration            struct{ PrimaryKey struct{ Region string } }
		}
	}
	err := keyscan.Get(ctx, a.Endpoint, name, k.KeyID, "DescribeKey", &described)
	m := &described.KeyMetadata
	k.Shared.Spec, k.Shared.Usage, k.Shared.Origin = m.KeySpec, m.KeyUsage, m.Origin
	k.Own.State, k.Shared.Primary = m.KeyState, m.MultiRegionConfiguration.PrimaryKey.Region
	if err != nil || !arn.IsMultiRegion(k.KeyID) {
		return err
	}
	var stored struct{ Policy string }
	if err := keyscan.Get(ctx, a.Endpoint, name, k.KeyID, "GetKeyPolicy", &stored); err != nil {
		return err
	}
	if stored.Policy != "" { // some emulators return none for the default
		owner := k.Shared.Account
		k.Own.Policy, _ = keyscan.ConvertPolicy(stored.Policy, arn.PartitionOf(name), owner, owner)
	}
	k.Own.TagList, err = keyscan.List[kmsapi.Tag](ctx, a.Endpoint, name, k.KeyID, "ListResourceTags", "Tags")
	if err != nil {
		return err
	}
	k.Own.GrantList, err = keyscan.List[kmsapi.GrantListEntry](ctx, a.Endpoint, name, k.KeyID, "ListGrants", "Grants")
	return err
}

// viewOf returns the state of a Region that has these keys. It only tells whether a key is usable, not why not.
func viewOf(name string, keys []*adminapi.KeyState) *keyengine.View {
	place, state := keyengine.Place{Partition: arn.PartitionOf(name), Region: name}, new(rows.Memory)
	apply := func(e keyengine.Event) { keyengine.Evolve(state, place, e) }
	for _, k := range keys {
		owner, material := k.Shared.Account, family.MaterialID{1}
		created := family.FamilyCreated{State: family.Disabled, Record: family.Record{
			Partition: place.Partition, Account: owner, KeyID: k.KeyID,
			Multi: arn.IsMultiRegion(k.KeyID), Primary: cmp.Or(k.Shared.Primary, name),
			Spec: k.Shared.Spec, Usage: k.Shared.Usage, Origin: k.Shared.Origin,
			Current: material, Materials: []family.Material{{ID: material}},
		}}
		if k.Own.State == keystate.Enabled || k.Own.State == keystate.Updating {
			created.State = family.Enabled
		}
		apply(keyengine.FamilyEvent{Ref: keyengine.Ref{Account: owner, KeyID: k.KeyID}, Event: created})
		key := keyengine.Key{Policy: k.Own.Policy}
		for _, tag := range k.Own.TagList {
			key.Tags = append(key.Tags, family.Tag{Key: text(tag.TagKey), Value: text(tag.TagValue)})
		}
		apply(keyengine.KeyCreated{Account: owner, KeyID: k.KeyID, Key: key})
		for _, alias := range k.Own.Aliases {
			apply(keyengine.AliasCreated{Account: owner, KeyID: k.KeyID, Name: alias})
		}
		for _, g := range k.Own.GrantList {
			id := text(g.GrantId)
			apply(keyengine.GrantCreated{Account: owner, KeyID: k.KeyID, GrantID: id, Grant: storedGrant(g)})
		}
	}
	return keyengine.NewView(state, place)
}

func storedGrant(g kmsapi.GrantListEntry) keyengine.Grant {
	pairs := func(context map[string]string) (sorted []keyengine.Pair) {
		for _, name := range slices.Sorted(maps.Keys(context)) {
			sorted = append(sorted, keyengine.Pair{Name: name, Value: context[name]})
		}
		return sorted
	}
	constraints := cmp.Or(g.Constraints, new(kmsapi.GrantConstraints))
	issuer, _ := arn.ParsePrincipal(text(g.IssuingAccount))
	stored := keyengine.Grant{
		Issuer:    issuer.Account,
		Grantee:   grantee(g),
		Equals:    pairs(constraints.EncryptionContextEquals),
		Subset:    pairs(constraints.EncryptionContextSubset),
		SourceARN: text(constraints.SourceArn),
	}
	for _, op := range g.Operations {
		stored.Operations = append(stored.Operations, string(op))
	}
	return stored
}
