package seed

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// key parses one entry of the "keys" list.
func (r *reader) key(n *yaml.Node) {
	k := Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}
	var material secretText
	var pem *yaml.Node
	addReplica := func(n *yaml.Node) { r.replica(n, &k) }
	r.Fields(n, "a key", strictyaml.Members{
		"keyId":                r.Text(&k.ID),
		"region":               r.Text(&k.Region),
		"accountId":            r.Text(&k.Account),
		"description":          strictyaml.Optional(&r.Reader, &k.Create.Description),
		"keySpec":              strictyaml.Optional(&r.Reader, &k.Create.KeySpec),
		"keyUsage":             strictyaml.Optional(&r.Reader, &k.Create.KeyUsage),
		"origin":               strictyaml.Optional(&r.Reader, &k.Create.Origin),
		"policy":               r.policy(&k.Create.Policy),
		"tags":                 r.tags(&k.Create.Tags),
		"rotationPeriodInDays": r.Number(&k.RotationDays),
		"aliases":              r.aliases(&k.Aliases),
		"disabled":             r.Bool(&k.Disabled),
		"grants":               r.grants(&k.Grants),
		"pendingImport":        r.Bool(&k.PendingImport),
		"pendingDeletion":      r.Bool(&k.pendingDeletion),
		"managedAlias":         r.Text(&k.managedAlias),
		"material":             material.read,
		"privateKeyPem":        func(n *yaml.Node) { pem = n },
		"replicas":             func(n *yaml.Node) { r.List(n, "replicas", maxReplicas, addReplica) },
	})
	switch skip := func(*yaml.Node) {}; {
	case k.managedAlias != "":
		r.Fields(n, "an AWS managed key",
			strictyaml.Members{"keyId": skip, "region": skip, "accountId": skip, "managedAlias": skip})
	case material.node != nil && pem != nil:
		r.Fail(pem, "set either material or privateKeyPem, not both")
	case material.node != nil:
		r.hex(material.node, &k)
	case pem != nil:
		r.pem(pem, &k)
	}
	r.add(k)
}

// secretText holds a YAML node with key material, whose value must not appear in error messages.
type secretText struct{ node *yaml.Node }

func (s *secretText) read(n *yaml.Node) { s.node = n }

// replica parses one entry of a key's "replicas" list.
func (r *reader) replica(n *yaml.Node, k *Key) {
	if strictyaml.Resolve(n).Kind != yaml.MappingNode {
		r.Fail(n, "a replica must be a mapping such as {region: eu-west-1}")
		return
	}
	x := Replica{Line: n.Line, Replicate: new(kmsapi.ReplicateKeyRequest)}
	in := x.Replicate
	r.Fields(n, "a replica", strictyaml.Members{
		"region": r.Text(&x.Region), "description": strictyaml.Optional(&r.Reader, &in.Description),
		"policy": r.policy(&in.Policy), "tags": r.tags(&in.Tags), "aliases": r.aliases(&x.Aliases),
		"disabled": r.Bool(&x.Disabled), "grants": r.grants(&x.Grants), "pendingImport": r.Bool(&x.PendingImport),
		"pendingDeletion": r.Bool(&x.pendingDeletion),
	})
	if x.Region == "" {
		r.Fail(n, "a replica needs a region")
	}
	for _, other := range k.Replicas {
		if other.Region == x.Region {
			r.Fail(n, "duplicate replica in %s, first defined on line %d", x.Region, other.Line)
		}
	}
	k.Replicas = append(k.Replicas, x)
}

func (r *reader) aliases(into *[]string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.List(n, "aliases", maxAliases, func(n *yaml.Node) {
			var name string
			r.Text(&name)(n)
			in := kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: new("key")}
			if err := kmsapi.Validate(&in); err != nil || !strings.HasPrefix(name, "alias/") {
				r.Fail(n, "invalid alias %.40q: expected a name such as alias/orders", name)
				return
			}
			*into = append(*into, name)
		})
	}
}

func (r *reader) tags(into *[]kmsapi.Tag) func(*yaml.Node) {
	return r.Pairs("tags", maxTags, func(_ *yaml.Node, key, value string) {
		*into = append(*into, kmsapi.Tag{TagKey: &key, TagValue: &value})
	})
}

// policy returns a parser for a key policy, written as JSON text or as YAML to convert to JSON.
func (r *reader) policy(into **string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		*into = new(string)
		r.JSON("the policy", *into)(n)
	}
}

// add validates a parsed key as a whole and appends it to the file. Errors accumulate in r, and even
// an invalid key is appended. add also fills in the request fields that follow from the key's ID and
// its replicas' Regions.
func (r *reader) add(k Key) {
	defer func() { r.file.Keys = append(r.file.Keys, k) }()
	if len(k.Account) != 12 || strings.Trim(k.Account, "0123456789") != "" {
		r.FailAt(k.Line, "accountId %.20q is not 12 digits", k.Account)
	}
	if !arn.ValidKeyID(k.ID) {
		r.FailAt(k.Line, "invalid keyId %.60q: expected a UUID, or mrk- and 32 hexadecimal digits", k.ID)
		return
	}
	name := k.Account + "/" + k.ID
	if first, duplicate := r.seen[name]; duplicate {
		r.FailAt(k.Line, "duplicate key %s, first defined on line %d", k.ID, first)
	}
	r.seen[name] = k.Line
	if arn.IsMultiRegion(k.ID) {
		k.Create.MultiRegion = new(true)
	} else if len(k.Replicas) > 0 {
		r.FailAt(k.Line, "key %s cannot have replicas: a multi-Region key's ID must start with mrk-", k.ID)
	}
	if err := kmsapi.Validate(k.Create); err != nil {
		r.FailAt(k.Line, "%v", err)
	}
	for _, x := range k.Replicas {
		x.Replicate.KeyId, x.Replicate.ReplicaRegion = new(k.ID), new(x.Region)
		if err := kmsapi.Validate(x.Replicate); err != nil {
			r.FailAt(x.Line, "%v", err)
		}
	}
	replicaPendingImport := slices.ContainsFunc(k.Replicas, func(replica Replica) bool { return replica.PendingImport })
	if (k.PendingImport || replicaPendingImport) && !k.External() {
		r.FailAt(k.Line, "pendingImport requires origin: EXTERNAL")
	}
	if d := k.RotationDays; d != 0 && (d < 90 || d > 2560) {
		r.FailAt(k.Line, "rotationPeriodInDays %d is not between 90 and 2560", d)
	}
	if k.Material != nil {
		r.checkMaterial(&k)
	}
}

// checkMaterial reports an error unless k's material suits its key spec.
func (r *reader) checkMaterial(k *Key) {
	m, err := r.primitives.Import(spec(k), k.Material)
	switch {
	case errors.Is(err, primitive.ErrSpec):
		r.FailAt(k.Line, "unknown key spec %.40q", spec(k))
	case err != nil:
		r.FailAt(k.Line, "key material is not valid for key spec %s", spec(k))
	}
	m.Destroy()
}

// spec returns k's key spec, which defaults to SYMMETRIC_DEFAULT.
func spec(k *Key) string {
	if k.Create.KeySpec == nil {
		return keyspec.SymmetricDefault
	}
	return string(*k.Create.KeySpec)
}

// checkAliases reports aliases that are used twice in one account and Region.
func (r *reader) checkAliases() {
	type place struct{ account, region, alias string }
	seen := map[place]int{}
	register := func(line int, account, region string, aliases []string) {
		for _, a := range aliases {
			p := place{account, region, a}
			if first, duplicate := seen[p]; duplicate {
				r.FailAt(line, "%s is already used by the key on line %d", a, first)
			}
			seen[p] = line
		}
	}
	for _, k := range r.file.Keys {
		register(k.Line, k.Account, k.Region, k.Aliases)
		for _, x := range k.Replicas {
			register(x.Line, k.Account, x.Region, x.Aliases)
		}
	}
}
