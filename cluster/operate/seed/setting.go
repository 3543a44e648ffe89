package seed

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A setting is one fact about a key, in a form that is equal for an entry of a seed file and for the key that it
// creates. Each item of a list is a setting of its own. Records hold digests of settings, so the form must not change.
type setting struct {
	region string // empty if the primary and all replicas share it
	name   string
	value  string
}

// String names the setting without its value, which may be long.
func (s setting) String() string {
	if s.region == "" {
		return s.name
	}
	return s.name + " in " + s.region
}

// isAdded reports whether seeding adds the setting to an existing key.
func (s setting) isAdded() bool { return s.name == "aliases" || s.name == "replicas" }

// settings returns the settings of an entry, except its key material.
func (k *Key) settings(policies canonicalPolicies) []setting {
	if k.managedAlias != "" {
		return []setting{{k.Region, "managedAlias", k.managedAlias}}
	}
	all := sharedSettings(k.Region, spec(k), text(k.Create.KeyUsage), text(k.Create.Origin), k.RotationDays)
	members := []member{k.member()}
	for i := range k.Replicas {
		members = append(members, k.Replicas[i].member())
	}
	for _, m := range members {
		m.pendingImport = m.pendingImport || (k.External() && k.Material == nil)
		m.policy = cmp.Or(m.policy, new(policy.Default(arn.PartitionOf(m.region), k.Account)))
		all = append(all, setting{m.region, "replicas", ""})
		all = append(all, m.settings(policies)...)
	}
	return all
}

// storedSettings returns the settings that an existing key has in a Region. If the entry does not list that Region,
// it only matters whether the key is there to stay.
func storedSettings(region string, key adminapi.KeySettings, listed bool, policies canonicalPolicies) (all []setting) {
	meta := key.Metadata
	state := text(meta.KeyState)
	m := member{
		region:          region,
		description:     meta.Description,
		policy:          &key.Policy,
		aliases:         key.Aliases,
		disabled:        state == keystate.Disabled,
		pendingImport:   state == keystate.PendingImport,
		pendingDeletion: state == keystate.PendingDeletion || state == keystate.PendingReplicaDeletion,
	}
	primary := region
	if c := meta.MultiRegionConfiguration; c != nil {
		primary = text(c.PrimaryKey.Region)
	}
	all = sharedSettings(primary, text(meta.KeySpec), text(meta.KeyUsage), text(meta.Origin), key.RotationDays)
	if !m.pendingDeletion {
		all = append(all, setting{region, "replicas", ""})
	}
	if !listed {
		return all
	}

	for name, value := range key.Tags {
		m.tags = append(m.tags, kmsapi.Tag{TagKey: &name, TagValue: &value})
	}
	for i := range key.Grants {
		m.grants = append(m.grants, translator{}.grant(&key.Grants[i]))
	}
	if text(meta.KeyManager) == "AWS" {
		all = append(all, setting{region, "managedAlias", strings.Join(key.Aliases, " ")})
	}
	return append(all, m.settings(policies)...)
}

func sharedSettings(primaryRegion, spec, usage, origin string, rotationDays int32) []setting {
	return []setting{
		{"", "region", primaryRegion},
		{"", "keySpec", spec},
		{"", "keyUsage", cmp.Or(usage, keyspec.EncryptDecrypt)},
		{"", "origin", cmp.Or(origin, family.OriginAWS)},
		{"", "rotationPeriodInDays", fmt.Sprint(rotationDays)},
	}
}

func (m member) settings(policies canonicalPolicies) []setting {
	all := []setting{
		{m.region, "description", text(m.description)},
		{m.region, "policy", policies.of(*m.policy)},
		{m.region, "key state", m.state()},
	}
	for _, name := range m.aliases {
		all = append(all, setting{m.region, "aliases", name})
	}
	for _, tag := range m.tags {
		all = append(all, setting{m.region, "tags", asJSON(text(tag.TagKey), text(tag.TagValue))})
	}
	for _, g := range m.grants {
		all = append(all, setting{m.region, "grants", canonicalGrant(g)})
	}
	return all
}

func (m member) state() string {
	switch {
	case m.pendingDeletion:
		return keystate.PendingDeletion
	case m.pendingImport:
		return keystate.PendingImport
	case m.disabled:
		return keystate.Disabled
	}
	return keystate.Enabled
}

func canonicalGrant(r *kmsapi.CreateGrantRequest) string {
	retiring := cmp.Or(text(r.RetiringPrincipal), text(r.RetiringServicePrincipal))
	operations := slices.Compact(slices.Sorted(slices.Values(r.Operations)))
	c := cmp.Or(r.Constraints, new(kmsapi.GrantConstraints))
	// %q prints a map in the order of its keys, and a nil map like an empty one.
	return fmt.Sprintf("%q %q %q %q %q %q %q", text(r.Name), grantee(r), retiring, operations,
		c.EncryptionContextEquals, c.EncryptionContextSubset, text(c.SourceArn))
}

// canonicalPolicies caches the canonical forms of policies, which most keys of a large file share.
type canonicalPolicies map[string]string

// of returns a policy without its layout, the order of its fields, and the brackets around single items.
func (c canonicalPolicies) of(document string) string {
	if _, ok := c[document]; !ok {
		var v any = document // stays if it is not JSON
		_ = json.Unmarshal([]byte(policy.Layout(document, nil)), &v)
		c[document] = asJSON(unwrapSingleItems(v))
	}
	return c[document]
}

func unwrapSingleItems(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			v[name] = unwrapSingleItems(value)
		}
	case []any:
		for i, item := range v {
			v[i] = unwrapSingleItems(item)
		}
		if len(v) == 1 {
			return v[0]
		}
	}
	return v
}

func asJSON(values ...any) string {
	b, _ := json.Marshal(values) // cannot fail for strings and decoded JSON
	return string(b)
}
