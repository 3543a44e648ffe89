package seed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client/keyscan"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// scanner reads the keys of an account.
type scanner struct {
	endpoint.Endpoint
	account string               // replaces the account ID; empty keeps it
	regions []string             // the Regions read so far
	order   []string             // the keys of found, in the order of discovery
	found   map[string][]*source // by key ID
	listed  map[location]bool    // every key and alias seen, whether or not it could be copied
	managed map[location]string  // the alias of each AWS managed key
	omitted report
	changed report

	primaryOmitted map[string]bool // IDs of omitted keys that may be primaries
}

type location struct{ id, region string }

// source is one primary or replica as read from the account, with the settings that can be copied.
type source struct {
	member
	translator
	id             string
	create         kmsapi.CreateKeyRequest // only the key spec, usage, origin and whether it is multi-Region
	rotationDays   int32
	replica        bool
	primaryRegion  string
	replicaRegions []string
	managedAlias   string
	engine         *dryRun
}

// unsupported is the reason why a cluster cannot hold a key.
type unsupported struct{ error }

// listAliases returns the names of a Region's customer aliases by key ID.
func (s *scanner) listAliases(ctx context.Context, region string) (map[string][]string, error) {
	aliases := map[string][]string{}
	err := s.List(ctx, region, "ListAliases", map[string]any{}, "Aliases", func(item any) error {
		name := endpoint.Text(item, "AliasName")
		id := keyscan.KeyID(endpoint.Text(item, "TargetKeyId"))
		switch {
		case strings.HasPrefix(name, arn.AWSAliasPrefix): // may have no key yet
			s.managed[location{id, region}] = name
		case id == "":
			s.omitted.add(name, region, "the alias has no target key")
		case !s.listed[location{name, region}]: // pages can overlap while aliases change
			s.listed[location{name, region}] = true
			aliases[id] = append(aliases[id], name)
		}
		return nil
	})
	return aliases, s.omitIfUnreadable("aliases", region, "", err)
}

// scanRegion adds a Region's keys to s.found, and reports those that cannot be copied as omitted.
func (s *scanner) scanRegion(ctx context.Context, region string) error {
	aliases, err := s.listAliases(ctx, region)
	if err != nil {
		return err
	}
	// List all keys before reading any, so that a pagination marker cannot expire meanwhile.
	var ids []string
	err = s.List(ctx, region, "ListKeys", map[string]any{}, "Keys", func(item any) error {
		ids = append(ids, keyscan.KeyID(endpoint.Text(item, "KeyId")))
		return nil
	})
	if err != nil {
		return err
	}
	// ListKeys is eventually consistent, so an alias may refer to a key that it does not list yet.
	for _, id := range append(ids, slices.Sorted(maps.Keys(aliases))...) {
		if s.listed[location{id, region}] { // already read
			continue
		}
		s.listed[location{id, region}] = true
		key := &source{id: id, member: member{region: region}}
		err := s.readKey(ctx, key, aliases[id])
		switch {
		case err == nil:
			if s.found[id] == nil { // the first Region with this key ID determines its place in the file
				s.order = append(s.order, id)
			}
			s.found[id] = append(s.found[id], key)
		case keyscan.Unreadable(err) || errors.As(err, new(unsupported)):
			s.omitted.add(id, region, "%v%s", err, aliasSuffix(aliases[id]))
			// Unless it is known to be a replica, the omitted key may be a primary. If so, one of its
			// replicas will take its place in the seed file.
			if !key.replica {
				s.primaryOmitted[id] = true
			}
		default:
			return fmt.Errorf("key %s: %w", printable(id), err)
		}
	}
	return nil
}

// omitIfUnreadable reports an unreadable setting as omitted, and returns any other error.
func (s *scanner) omitIfUnreadable(name, region, setting string, err error) error {
	if !keyscan.Unreadable(err) {
		return err
	}
	s.omitted.add(name, region, "%s%v", setting, err)
	return nil
}

// readKey reads a key's metadata and settings from the source account into x. Settings that a seed
// file cannot reproduce are reported as omitted or changed. Unreadable tags, grants or rotation
// settings are omitted too, without failing the key.
func (s *scanner) readKey(ctx context.Context, x *source, aliases []string) error {
	var described struct{ KeyMetadata *kmsapi.KeyMetadata }
	if err := keyscan.Get(ctx, s.Endpoint, x.region, x.id, "DescribeKey", &described); err != nil {
		return err
	}
	m := described.KeyMetadata
	if m == nil {
		return endpoint.ErrNotKMS
	}
	if err := s.readMetadata(x, m); err != nil {
		return unsupported{err}
	}
	if text(m.KeyManager) == "AWS" { // its alias determines all its settings
		x.managedAlias = s.managed[location{x.id, x.region}]
		create := keyengine.MakeManagedKey{
			Account: x.to, Alias: x.managedAlias, KeyID: unusedKeyID, Material: placeholderMaterial,
		}
		if _, err := keyengine.Decide(x.engine.view, x.engine.facts, create); err != nil {
			return unsupported{errors.New("it is the AWS managed key of a service that Meridian does not know")}
		}
		return nil
	}
	// A key without its policy is omitted, because the default policy would allow different requests.
	if err := s.readPolicy(ctx, x); err != nil {
		return err
	}
	switch state := text(m.KeyState); state {
	case keystate.Enabled, keystate.Disabled, keystate.PendingImport:
	case keystate.PendingDeletion, keystate.PendingReplicaDeletion:
		x.pendingDeletion = true
	default:
		s.changed.add(x.id, x.region, "the state %s becomes Enabled", state)
	}
	if m.ValidTo != nil {
		s.omitted.add(x.id, x.region, "expiry of the imported key material: seeded material does not expire")
	}
	s.copyDescription(x, text(m.Description))
	s.copyAliases(x, aliases)
	if err := s.omitIfUnreadable(x.id, x.region, "tags: ", s.readTags(ctx, x)); err != nil {
		return err
	}
	if err := s.omitIfUnreadable(x.id, x.region, "grants: ", s.readGrants(ctx, x)); err != nil {
		return err
	}
	return s.omitIfUnreadable(x.id, x.region, "rotation: ", s.readRotation(ctx, x))
}

// omit lists a setting of x as omitted from the seed file, because of err.
func (s *scanner) omit(x *source, setting string, err error) {
	s.omitted.add(x.id, x.region, "%s: %v", setting, err)
}

func checkLimit(used, limit int) error {
	if used >= limit {
		return fmt.Errorf("over the limit of %d per key", limit)
	}
	return nil
}

func (s *scanner) copyDescription(x *source, description string) {
	in := &kmsapi.UpdateKeyDescriptionRequest{KeyId: &x.id, Description: new(x.arns(description))}
	if err := x.engine.try(in, keyengine.UpdateKeyDescription{Request: in}); err != nil {
		s.omit(x, "description", err)
		return
	}
	x.description = in.Description
}

func (s *scanner) copyAliases(x *source, aliases []string) {
	for _, name := range aliases {
		in := &kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: &x.id}
		err := cmp.Or(checkLimit(len(x.aliases), maxAliases), x.engine.try(in, keyengine.CreateAlias{Request: in}))
		if err != nil {
			s.omit(x, name, err)
			continue
		}
		x.aliases = append(x.aliases, name)
	}
}

// readMetadata copies a key's multi-Region role, spec, usage, origin and state from m to x, or returns
// why the key cannot be copied. It also prepares x for copying the other settings: x.translator
// replaces the account ID in them, and x.engine tests in a dry run whether a cluster would accept
// them.
func (s *scanner) readMetadata(x *source, m *kmsapi.KeyMetadata) (err error) {
	if c := m.MultiRegionConfiguration; c != nil {
		x.replica = text(c.MultiRegionKeyType) == "REPLICA"
		if c.PrimaryKey != nil {
			x.primaryRegion = text(c.PrimaryKey.Region)
		}
		for _, replica := range c.ReplicaKeys {
			x.replicaRegions = append(x.replicaRegions, text(replica.Region))
		}
	}
	state, account := text(m.KeyState), text(m.AWSAccountId)
	switch {
	case m.CustomKeyStoreId != nil:
		return errors.New("it is in a key store")
	case !arn.ValidKeyID(x.id):
		return errors.New("its ID is neither a UUID nor mrk- and 32 hexadecimal digits")
	case !arn.ValidAccount(account):
		return fmt.Errorf("its account ID %.20q is not 12 digits", account)
	}
	x.translator = translator{partition: arn.PartitionOf(x.region), from: account, to: cmp.Or(s.account, account)}
	// x.create becomes the key's CreateKey request. It leaves out what equals CreateKey's defaults.
	x.create.MultiRegion = new(arn.IsMultiRegion(x.id))
	if spec := cmp.Or(text(m.KeySpec), text(m.CustomerMasterKeySpec)); spec != keyspec.SymmetricDefault {
		x.create.KeySpec, x.create.KeyUsage = optional[kmsapi.KeySpec](spec), m.KeyUsage
	}
	if text(m.Origin) == "EXTERNAL" {
		x.create.Origin, x.pendingImport = m.Origin, state == keystate.PendingImport
	}
	x.disabled = state == keystate.Disabled
	x.engine, err = newDryRun(x.region, x.to, x.id, x.create)
	return err
}

func (s *scanner) readPolicy(ctx context.Context, x *source) error {
	var out kmsapi.GetKeyPolicyResponse
	err := keyscan.Get(ctx, s.Endpoint, x.region, x.id, "GetKeyPolicy", &out)
	if err != nil || text(out.Policy) == "" {
		return err
	}
	document, deleted := x.keyPolicy(text(out.Policy))
	if document == nil {
		return nil
	}
	in := &kmsapi.PutKeyPolicyRequest{KeyId: &x.id, Policy: document}
	if err := x.engine.try(in, keyengine.PutKeyPolicy{Request: in}); err != nil {
		return unsupported{fmt.Errorf("its policy would be rejected: %w", err)}
	}
	for _, id := range deleted {
		s.changed.add(x.id, x.region, "the policy names the deleted principal %s, which becomes a placeholder user", id)
	}
	x.policy = document
	return nil
}

func (s *scanner) readTags(ctx context.Context, x *source) error {
	tags, err := keyscan.List[kmsapi.Tag](ctx, s.Endpoint, x.region, x.id, "ListResourceTags", "Tags")
	if err != nil {
		return err
	}
	for _, tag := range tags {
		tag.TagValue = new(x.arns(text(tag.TagValue)))
		in := &kmsapi.TagResourceRequest{KeyId: &x.id, Tags: []kmsapi.Tag{tag}}
		err := cmp.Or(checkLimit(len(x.tags), maxTags), x.engine.try(in, keyengine.TagResource{Request: in}))
		if err != nil {
			s.omit(x, fmt.Sprintf("tag %q", text(tag.TagKey)), err)
			continue
		}
		x.tags = append(x.tags, tag)
	}
	return nil
}

// readGrants copies the grants of x that a cluster would accept, and reports the others as omitted.
func (s *scanner) readGrants(ctx context.Context, x *source) error {
	grants, err := keyscan.List[kmsapi.GrantListEntry](ctx, s.Endpoint, x.region, x.id, "ListGrants", "Grants")
	if err != nil {
		return err
	}
	// try checks the grant limit and runs CreateGrant as a dry run, with a placeholder grant ID.
	try := func(in *kmsapi.CreateGrantRequest) error {
		in.KeyId = &x.id
		create := keyengine.CreateGrant{Request: in, GrantID: strings.Repeat("0", 64)}
		return cmp.Or(checkLimit(len(x.grants), maxGrants), x.engine.try(in, create))
	}
	for i := range grants {
		in := x.grant(&grants[i])
		err := try(in)
		// If the grant is rejected, try it without its retiring principal, which may be a name that
		// no caller can have, such as "AWS Internal".
		if retiring := in.RetiringPrincipal; err != nil && retiring != nil {
			in.RetiringPrincipal = nil
			if try(in) == nil {
				s.changed.add(x.id, x.region,
					"the grant for %s loses its retiring principal %q, which CreateGrant rejects",
					grantee(in), *retiring)
				err = nil
			}
		}
		if err != nil {
			s.omit(x, "grant for "+grantee(in), err)
			continue
		}
		x.grants = append(x.grants, in)
	}
	return nil
}

func (s *scanner) readRotation(ctx context.Context, x *source) error {
	if x.create.KeySpec != nil || x.create.Origin != nil { // only generated symmetric keys rotate automatically
		return nil
	}
	var out kmsapi.GetKeyRotationStatusResponse
	if err := keyscan.Get(ctx, s.Endpoint, x.region, x.id, "GetKeyRotationStatus", &out); err != nil {
		return err
	}
	if out.KeyRotationEnabled == nil || !*out.KeyRotationEnabled {
		return nil
	}
	days := cmp.Or(out.RotationPeriodInDays, new(int32(365)))
	in := &kmsapi.EnableKeyRotationRequest{KeyId: &x.id, RotationPeriodInDays: days}
	if err := x.engine.try(in, keyengine.EnableKeyRotation{Request: in}); err != nil {
		s.omit(x, "rotation", err)
		return nil
	}
	x.rotationDays = *days
	return nil
}
