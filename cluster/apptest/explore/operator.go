package explore

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// An operator is the state of the faults that change existing keys, as their owner may do at any time.
type operator struct {
	skipped           int            // calls that matched an AliasMoved fault and were let pass
	moved             []ref          // aliases
	replacements      map[ref]string // IDs of the keys to which aliases move, by the key that they replace
	permissionsCopied []ref          // replaced keys whose grants and policies have been copied
	promoted          []ref          // keys whose primary has moved
}

// handoff returns the Region of a key's primary and of a replica that could take over its role.
func (inv inventory) handoff(key ref) (from, to string, ok bool) {
	for _, m := range inv.family(key) {
		switch {
		case !m.enabled():
		case m.Own.Role == "PRIMARY":
			from = m.Region
		case m.Own.Role == "REPLICA" && to == "":
			to = m.Region
		}
	}
	return from, to, from != "" && to != ""
}

// movePrimaries promotes a replica of each existing key, once.
func (s *server) movePrimaries(ctx context.Context, r *recording) error {
	for _, m := range s.setup.existing {
		if m.Own.Role != "PRIMARY" || slices.Contains(r.operator.promoted, m.key()) {
			continue
		}
		from, to, ok := s.setup.existing.handoff(m.key())
		if !ok || r.injectErr != nil || s.isReplicationImpaired() {
			continue
		}
		in := &kmsapi.UpdatePrimaryRegionRequest{KeyId: &m.KeyID, PrimaryRegion: &to}
		if err := s.sendAsRoot(ctx, from, m.Shared.Account, "UpdatePrimaryRegion", in, nil); err != nil {
			return err
		}
		r.operator.promoted = append(r.operator.promoted, m.key())
		s.awaitReplication(ctx)
	}
	return nil
}

// prepareReplacements creates the keys that the aliases of the baseline will move to. Creating them
// while a request waits could exceed its client's timeout.
func (s *server) prepareReplacements(ctx context.Context, r *recording) error {
	for _, m := range s.setup.existing {
		used := func(c Call) bool { return r.fault.matches(c) && slices.ContainsFunc(c.aliases, m.hasAlias) }
		if slices.ContainsFunc(r.baseline, used) {
			if _, err := s.replacement(ctx, r, m.key()); err != nil {
				return err
			}
		}
	}
	return nil
}

// replacement returns the ID of the key to which the aliases of key old will move. The first call for old
// creates that key, with the same spec, usage, descriptions and tags in the same Regions, and waits for
// its replicas.
func (s *server) replacement(ctx context.Context, r *recording, old ref) (string, error) {
	if id, ok := r.operator.replacements[old]; ok {
		return id, nil
	}
	family := s.setup.existing.family(old) // the key in each of its Regions
	primary := family[0]                   // a single-Region key has no role
	if i := slices.IndexFunc(family, func(m member) bool { return m.Own.Role == "PRIMARY" }); i >= 0 {
		primary = family[i]
	}
	var created kmsapi.CreateKeyResponse
	err := s.sendAsRoot(ctx, primary.Region, old.account, "CreateKey", &kmsapi.CreateKeyRequest{
		KeySpec:     new(kmsapi.KeySpec(primary.Shared.Spec)),
		KeyUsage:    new(kmsapi.KeyUsageType(primary.Shared.Usage)),
		MultiRegion: &primary.Shared.MultiRegion,
		Description: &primary.Own.Description,
		Tags:        primary.Own.TagList,
	}, &created)
	if err != nil {
		return "", err
	}
	id := created.KeyMetadata.KeyId
	for _, m := range family {
		if m.Region == primary.Region {
			continue
		}
		in := &kmsapi.ReplicateKeyRequest{
			KeyId:         id,
			ReplicaRegion: &m.Region,
			Description:   &m.Own.Description,
			Tags:          m.Own.TagList,
		}
		if err := s.sendAsRoot(ctx, primary.Region, old.account, "ReplicateKey", in, nil); err != nil {
			return "", err
		}
	}
	if len(family) > 1 {
		s.awaitReplication(ctx)
	}
	if r.operator.replacements == nil {
		r.operator.replacements = map[ref]string{}
	}
	r.operator.replacements[old] = *id
	return *id, nil
}

// moveAliases moves each existing alias just before the first matching call that uses it.
func (s *server) moveAliases(ctx context.Context, r *recording, call *Call) error {
	if !r.fault.matches(*call) || call.aliases == nil || r.injectErr != nil {
		return nil
	}
	if r.operator.skipped < r.fault.Skip {
		r.operator.skipped++
		return nil
	}
	for _, alias := range call.aliases {
		if slices.Contains(r.operator.moved, alias) {
			continue
		}
		if err := s.moveAlias(ctx, r, alias); err != nil {
			return err
		}
		r.operator.moved = append(r.operator.moved, alias)
		r.hit(call)
	}
	return nil
}

// moveAlias rotates a key manually: it points the alias to a new key in every Region that has the
// alias. The new key gets the old one's grants and policy, and the old one stays enabled.
func (s *server) moveAlias(ctx context.Context, r *recording, alias ref) error {
	current, err := s.readInventory(ctx, alias.account)
	if err != nil {
		return err
	}
	for _, m := range s.setup.existing {
		if !m.hasAlias(alias) {
			continue
		}
		id, err := s.replacement(ctx, r, m.key())
		if err != nil {
			return err
		}
		if !slices.Contains(r.operator.permissionsCopied, m.key()) {
			r.operator.permissionsCopied = append(r.operator.permissionsCopied, m.key())
			if err := s.copyPermissions(ctx, current.family(m.key()), id); err != nil {
				return err
			}
		}
		in := &kmsapi.UpdateAliasRequest{AliasName: &alias.name, TargetKeyId: &id}
		if err := s.sendAsRoot(ctx, m.Region, alias.account, "UpdateAlias", in, nil); err != nil {
			return err
		}
	}
	return nil
}

// copyPermissions copies the grants and policy of a key in each Region (family) to its replacement, the
// key id. The replacement exists only in the Regions that the old key had after set-up, so replicas that
// the command has added since are skipped.
func (s *server) copyPermissions(ctx context.Context, family inventory, id string) error {
	for _, m := range family {
		hasReplacement := slices.ContainsFunc(s.setup.existing, func(old member) bool {
			return old.key() == m.key() && old.Region == m.Region
		})
		if !hasReplacement {
			continue
		}
		for _, g := range m.Own.GrantList {
			if g.GranteePrincipal == nil { // no client can act as a service principal
				continue
			}
			in := &kmsapi.CreateGrantRequest{
				KeyId:             &id,
				Name:              g.Name,
				GranteePrincipal:  g.GranteePrincipal,
				RetiringPrincipal: g.RetiringPrincipal,
				Operations:        g.Operations,
				Constraints:       g.Constraints,
			}
			if in.Name != nil && *in.Name == "" { // as listed for a grant without a name
				in.Name = nil
			}
			if err := s.sendAsRoot(ctx, m.Region, m.Shared.Account, "CreateGrant", in, nil); err != nil {
				return err
			}
		}
		in := &kmsapi.PutKeyPolicyRequest{KeyId: &id, Policy: &m.Own.Policy, BypassPolicyLockoutSafetyCheck: new(true)}
		if err := s.sendAsRoot(ctx, m.Region, m.Shared.Account, "PutKeyPolicy", in, nil); err != nil {
			return err
		}
	}
	return nil
}
