package seed

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// Size limits of a seed file.
const (
	MaxFileBytes = 64 << 20
	maxKeys      = 100_000
	maxAliases   = keyengine.MaxAliasesPerKey
	maxReplicas  = 20
	maxTags      = keyengine.MaxTagsPerKey
)

// DefaultAccount is the account ID of keys without an accountId field.
const DefaultAccount = "000000000000"

// File is a parsed seed file.
type File struct {
	Keys  []Key
	Notes []string // warnings about settings that are not applied as written
	// OnExisting, if not nil, is called by Apply with the key ID and aliases of each primary or replica that
	// an earlier run finished, once Apply has nothing left to add to it. Calls may be concurrent.
	OnExisting func(region, account string, names []string)
}

// Key is one key in a seed file, with its replicas.
type Key struct {
	Line         int
	Account      string
	Region       string // the primary's Region; AssignRegions fills in the default
	ID           string
	Create       *kmsapi.CreateKeyRequest
	Material     []byte // in the key spec's import format; nil generates material
	Aliases      []string
	RotationDays int32 // 0 disables automatic rotation
	Disabled     bool
	Grants       []*kmsapi.CreateGrantRequest // KeyId is set when the grant is created
	Replicas     []Replica
	// PendingImport deletes the imported material from the primary once the key is set up.
	PendingImport bool

	rotations       [][]byte // the materials that follow Material, oldest first
	backingKeys     []string // local-kms's list of materials in hexadecimal, including those that are not used
	pendingDeletion bool
	managedAlias    string // set for an AWS managed key, which has no other settings
}

// External reports whether the key's origin is EXTERNAL, which means imported key material.
func (k *Key) External() bool {
	return k.Create.Origin != nil && *k.Create.Origin == "EXTERNAL"
}

// Replica is one replica of a multi-Region key in a seed file.
type Replica struct {
	Line      int
	Region    string
	Replicate *kmsapi.ReplicateKeyRequest
	Aliases   []string
	Disabled  bool
	Grants    []*kmsapi.CreateGrantRequest // KeyId is set when the grant is created
	// PendingImport leaves the replica of an imported key without key material.
	PendingImport bool

	pendingDeletion bool
}

// member holds the settings that a primary and each replica have independently in their Regions.
type member struct {
	region                  string
	description, policy     *string
	tags                    []kmsapi.Tag
	aliases                 []string
	grants                  []*kmsapi.CreateGrantRequest
	disabled, pendingImport bool
	pendingDeletion         bool
}

func (k *Key) member() member {
	return member{
		region:          k.Region,
		description:     k.Create.Description,
		policy:          k.Create.Policy,
		tags:            k.Create.Tags,
		aliases:         k.Aliases,
		grants:          k.Grants,
		disabled:        k.Disabled,
		pendingImport:   k.PendingImport,
		pendingDeletion: k.pendingDeletion,
	}
}

func (r *Replica) member() member {
	return member{
		region:          r.Region,
		description:     r.Replicate.Description,
		policy:          r.Replicate.Policy,
		tags:            r.Replicate.Tags,
		aliases:         r.Aliases,
		grants:          r.Grants,
		disabled:        r.Disabled,
		pendingImport:   r.PendingImport,
		pendingDeletion: r.pendingDeletion,
	}
}

// Parse parses and validates a seed file. It uses primitives to check that key material matches its
// key spec.
func Parse(text []byte, primitives primitive.Set) (*File, error) {
	r := &reader{primitives: primitives, file: new(File), seen: map[string]int{}}
	root, err := r.Open(text, MaxFileBytes)
	if err != nil {
		return nil, err
	}
	r.document(root)
	r.checkAliases()
	return r.file, r.Err()
}

// AssignRegions assigns regions[0] to keys without a Region. It returns an error for Regions that
// the cluster lacks, unsupported key specs, and replicas in their primary's Region.
func (f *File) AssignRegions(regions []string) error {
	r := reader{file: f}
	for i := range f.Keys {
		k := &f.Keys[i]
		if k.Region == "" {
			k.Region = regions[0]
		}
		if !slices.Contains(regions, k.Region) {
			r.FailAt(k.Line, "the cluster has no Region %q", k.Region)
			continue
		}
		place := keyengine.Place{Partition: arn.PartitionOf(k.Region), Region: k.Region}
		if _, err := keyengine.NewKeySpec(place, k.Create); err != nil {
			r.FailAt(k.Line, "%v", err)
		}
		for _, replica := range k.Replicas {
			if !slices.Contains(regions, replica.Region) {
				r.FailAt(replica.Line, "the cluster has no Region %q", replica.Region)
			}
			if replica.Region == k.Region {
				r.FailAt(replica.Line, "a replica cannot be in its primary's Region, %s", k.Region)
			}
		}
	}
	return r.Err()
}

// AssignAnyRegion is like AssignRegions for a cluster that starts AWS Regions on demand.
func (f *File) AssignAnyRegion(regions []string) error {
	return f.AssignRegions(slices.Concat(regions, awsregion.Names()))
}

// Regions returns the Regions of all keys and replicas, in order of first use. Call it after
// AssignRegions. A nil File has none.
func (f *File) Regions() (names []string) {
	if f == nil {
		return nil
	}
	add := func(name string) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for i := range f.Keys {
		add(f.Keys[i].Region)
		for _, replica := range f.Keys[i].Replicas {
			add(replica.Region)
		}
	}
	return names
}

// reader builds a File from YAML nodes and accumulates validation errors.
type reader struct {
	strictyaml.Reader
	primitives primitive.Set
	file       *File
	seen       map[string]int // line of each key, by "account/keyID"
}

// document detects the native or local-kms format and parses the root node.
func (r *reader) document(n *yaml.Node) {
	n = strictyaml.Resolve(n)
	if n.Kind == yaml.MappingNode {
		for i := 0; i+1 < len(n.Content); i += 2 {
			if name := n.Content[i].Value; name == "Keys" || name == "Aliases" {
				r.localKMS(n)
				return
			}
		}
	}
	r.Fields(n, "the file", strictyaml.Members{"keys": func(n *yaml.Node) { r.List(n, "keys", maxKeys, r.key) }})
}
