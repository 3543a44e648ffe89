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

// readKey reads a key's metadata and settings from the source account into src. Settings that a seed
// file cannot reproduce are reported as omitted or changed. Unreadable tags, grants or rotation
// settings are omitted too, without failing the key.
func (s *scanner) readKey(ctx context.Context, src *source, aliases []string) error {
	var described struct{ KeyMetadata *kmsapi.KeyMetadata }
	if err := keyscan.Get(ctx, s.Endpoint, src.region, src.id, "DescribeKey", &described); err != nil {
		return err
	}
	m := described.KeyMetadata
	if m == nil {
		return endpoint.ErrNotKMS
	}
	if err := s.readMetadata(src, m); err != nil {
		return unsupported{err}
	}
	if text(m.KeyManager) == "AWS" { // its alias determines all its settings
		src.managedAlias = s.managed[location{src.id, src.region}]
		create := keyengine.MakeManagedKey{
			Account: src.to, Alias: src.managedAlias, KeyID: unusedKeyID, Material: placeholderMaterial,
		}
		if _, err := keyengine.Decide(src.engine.view, src.engine.facts, create); err != nil {
			return unsupported{errors.New("it is the AWS managed key of a service that Meridian does not know")}
		}
		return nil
	}
	// A key without its policy is omitted, because the default policy would allow different requests.
	if err := s.readPolicy(ctx, src); err != nil {
		return err
	}
	switch state := text(m.KeyState); state {
	case keystate.Enabled, keystate.Disabled, keystate.PendingImport:
	case keystate.PendingDeletion, keystate.PendingReplicaDeletion:
		src.pendingDeletion = true
	default:
		s.changed.add(src.id, src.region, "the state %s becomes Enabled", state)
	}
	if m.ValidTo != nil {
		s.omitted.add(src.id, src.region, "expiry of the imported key material: seeded material does not expire")
	}
	s.copyDescription(src, text(m.Description))
	s.copyAliases(src, aliases)
	if err := s.omitIfUnreadable(src.id, src.region, "tags: ", s.readTags(ctx, src)); err != nil {
		return err
	}
	if err := s.omitIfUnreadable(src.id, src.region, "grants: ", s.readGrants(ctx, src)); err != nil {
		return err
	}
	return s.omitIfUnreadable(src.id, src.region, "rotation: ", s.readRotation(ctx, src))
}

// omit lists a setting of src as omitted from the seed file, because of err.
func (s *scanner) omit(src *source, setting string, err error) {
	s.omitted.add(src.id, src.region, "%s: %v", setting, err)
}

func checkLimit(used, limit int) error {
	if used >= limit {
		return fmt.Errorf("over the limit of %d per key", limit)
	}
	return nil
}

func (s *scanner) copyDescription(src *source, description string) {
	in := &kmsapi.UpdateKeyDescriptionRequest{KeyId: &src.id, Description: new(src.arns(description))}
	if err := src.engine.try(in, keyengine.UpdateKeyDescription{Request: in}); err != nil {
		s.omit(src, "description", err)
		return
	}
	src.description = in.Description
}

func (s *scanner) copyAliases(src *source, aliases []string) {
	for _, name := range aliases {
		in := &kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: &src.id}
		err := cmp.Or(checkLimit(len(src.aliases), maxAliases), src.engine.try(in, keyengine.CreateAlias{Request: in}))
		if err != nil {
			s.omit(src, name, err)
			continue
		}
		src.aliases = append(src.aliases, name)
	}
}

// readMetadata copies a key's multi-Region role, spec, usage, origin and state from m to src, or returns
// why the key cannot be copied. It also prepares src for copying the other settings: src.translator
// replaces the account ID in them, and src.engine tests in a dry run whether a cluster would accept
// them.
func (s *scanner) readMetadata(src *source, m *kmsapi.KeyMetadata) (err error) {
	if c := m.MultiRegionConfiguration; c != nil {
		src.replica = text(c.MultiRegionKeyType) == "REPLICA"
		if c.PrimaryKey != nil {
			src.primaryRegion = text(c.PrimaryKey.Region)
		}
		for _, replica := range c.ReplicaKeys {
			src.replicaRegions = append(src.replicaRegions, text(replica.Region))
		}
	}
	state, account := text(m.KeyState), text(m.AWSAccountId)
	switch {
	case m.CustomKeyStoreId != nil:
		return errors.New("it is in a key store")
	case !arn.ValidKeyID(src.id):
		return errors.New("its ID is neither a UUID nor mrk- and 32 hexadecimal digits")
	case !arn.ValidAccount(account):
		return fmt.Errorf("its account ID %.20q is not 12 digits", account)
	}
	src.translator = translator{partition: arn.PartitionOf(src.region), from: account, to: cmp.Or(s.account, account)}
	// src.create becomes the key's CreateKey request. It leaves out what equals CreateKey's defaults.
	src.create.MultiRegion = new(arn.IsMultiRegion(src.id))
	if spec := cmp.Or(text(m.KeySpec), text(m.CustomerMasterKeySpec)); spec != keyspec.SymmetricDefault {
		src.create.KeySpec, src.create.KeyUsage = optional[kmsapi.KeySpec](spec), m.KeyUsage
	}
	if text(m.Origin) == "EXTERNAL" {
		src.create.Origin, src.pendingImport = m.Origin, state == keystate.PendingImport
	}
	src.disabled = state == keystate.Disabled
	src.engine, err = newDryRun(src.region, src.to, src.id, src.create)
	return err
}

func (s *scanner) readPolicy(ctx context.Context, src *source) error {
	var out kmsapi.GetKeyPolicyResponse
	err := keyscan.Get(ctx, s.Endpoint, src.region, src.id, "GetKeyPolicy", &out)
	if err != nil || text(out.Policy) == "" {
		return err
	}
	document, deleted := src.keyPolicy(text(out.Policy))
	if document == nil {
		return nil
	}
	in := &kmsapi.PutKeyPolicyRequest{KeyId: &src.id, Policy: document}
	if err := src.engine.try(in, keyengine.PutKeyPolicy{Request: in}); err != nil {
		return unsupported{fmt.Errorf("its policy would be rejected: %w", err)}
	}
	for _, id := range deleted {
		s.changed.add(src.id, src.region,
			"the policy names the deleted principal %s, which becomes a placeholder user", id)
	}
	src.policy = document
	return nil
}

func (s *scanner) readTags(ctx context.Context, src *source) error {
	tags, err := keyscan.List[kmsapi.Tag](ctx, s.Endpoint, src.region, src.id, "ListResourceTags", "Tags")
	if err != nil {
		return err
	}
	for _, tag := range tags {
		tag.TagValue = new(src.arns(text(tag.TagValue)))
		in := &kmsapi.TagResourceRequest{KeyId: &src.id, Tags: []kmsapi.Tag{tag}}
		err := cmp.Or(checkLimit(len(src.tags), maxTags), src.engine.try(in, keyengine.TagResource{Request: in}))
		if err != nil {
			s.omit(src, fmt.Sprintf("tag %q", text(tag.TagKey)), err)
			continue
		}
		src.tags = append(src.tags, tag)
	}
	return nil
}

// readGrants copies the grants of src that a cluster would accept, and reports the others as omitted.
func (s *scanner) readGrants(ctx context.Context, src *source) error {
	grants, err := keyscan.List[kmsapi.GrantListEntry](ctx, s.Endpoint, src.region, src.id, "ListGrants", "Grants")
	if err != nil {
		return err
	}
	// try checks the grant limit and runs CreateGrant as a dry run, with a placeholder grant ID.
	try := func(in *kmsapi.CreateGrantRequest) error {
		in.KeyId = &src.id
		create := keyengine.CreateGrant{Request: in, GrantID: strings.Repeat("0", 64)}
		return cmp.Or(checkLimit(len(src.grants), maxGrants), src.engine.try(in, create))
	}
	for i := range grants {
		in := src.grant(&grants[i])
		err := try(in)
		// If the grant is rejected, try it without its retiring principal, which may be a name that
		// no caller can have, such as "AWS Internal".
		if retiring := in.RetiringPrincipal; err != nil && retiring != nil {
			in.RetiringPrincipal = nil
			if try(in) == nil {
				s.changed.add(src.id, src.region,
					"the grant for %s loses its retiring principal %q, which CreateGrant rejects",
					grantee(in), *retiring)
				err = nil
			}
		}
		if err != nil {
			s.omit(src, "grant for "+grantee(in), err)
			continue
		}
		src.grants = append(src.grants, in)
	}
	return nil
}

func (s *scanner) readRotation(ctx context.Context, src *source) error {
	if src.create.KeySpec != nil || src.create.Origin != nil { // only generated symmetric keys rotate automatically
		return nil
	}
	var out kmsapi.GetKeyRotationStatusResponse
	if err := keyscan.Get(ctx, s.Endpoint, src.region, src.id, "GetKeyRotationStatus", &out); err != nil {
		return err
	}
	if out.KeyRotationEnabled == nil || !*out.KeyRotationEnabled {
		return nil
	}
	days := cmp.Or(out.RotationPeriodInDays, new(int32(365)))
	in := &kmsapi.EnableKeyRotationRequest{KeyId: &src.id, RotationPeriodInDays: days}
	if err := src.engine.try(in, keyengine.EnableKeyRotation{Request: in}); err != nil {
		s.omit(src, "rotation", err)
		return nil
	}
	src.rotationDays = *days
	return nil
}
