package seed

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/region/layout"
)

// DefaultRetries is the default retry count of [From], enough for about a minute of throttling.
const DefaultRetries = 10

// Export is the result of [From].
type Export struct {
	File    []byte   // a seed file
	Keys    int      // the number of keys in File, not counting replicas
	Regions []string // the Regions that a cluster needs to load File
	Omitted []string // the keys and settings that File omits, each with the reason
	Changed []string // the settings that File has in a different form than the account
}

// From reads the keys of an account in the given Regions and returns them as a seed file, with the
// same key IDs and new key material. It sends only read requests, and retries them even if
// e.Retries is zero. A non-empty account replaces the account ID in account fields and ARNs.
//
// Keys and settings that cannot be read, or that a cluster would reject, are omitted and reported.
func From(
	ctx context.Context, e endpoint.Endpoint, regions []string, account string, primitives primitive.Set,
) (*Export, error) {
	if err := e.CheckRegions(regions); err != nil {
		return nil, err
	}
	e.Retries = cmp.Or(e.Retries, DefaultRetries)
	s := &scanner{
		Endpoint:       e,
		account:        account,
		found:          map[string][]*source{},
		primaryOmitted: map[string]bool{},
		listed:         map[location]bool{},
		managed:        map[location]string{},
		omitted:        report{},
		changed:        report{},
	}
	for _, region := range regions {
		if slices.Contains(s.regions, region) {
			continue
		}
		s.regions = append(s.regions, region)
		if err := s.scanRegion(ctx, region); err != nil {
			return nil, fmt.Errorf("%s: %w", region, err)
		}
	}
	return s.export(ctx, primitives)
}

// export converts the scanned keys to a seed file, with new key material.
func (s *scanner) export(ctx context.Context, primitives primitive.Set) (*Export, error) {
	var keys []Key
	used := map[string]bool{} // the Regions that have an exported key
	for _, id := range s.order {
		if err := ctx.Err(); err != nil { // generating RSA keys takes a while
			return nil, err
		}
		k := s.assemble(s.found[id])
		if k == nil {
			continue
		}
		if err := addMaterial(k, primitives); err != nil {
			return nil, fmt.Errorf("key %s: %w", id, err)
		}
		keys = append(keys, *k)
		used[k.Region] = true
		for _, x := range k.Replicas {
			used[x.Region] = true
		}
	}
	t := &Export{Keys: len(keys), Omitted: s.omitted.lines(), Changed: s.changed.lines()}
	t.Regions = slices.DeleteFunc(slices.Clone(s.regions), func(region string) bool { return !used[region] })
	body := encode(keys)
	t.File = append(t.header(s.URL, s.regions), body...)
	if err := t.verify(body, primitives); err != nil {
		return nil, err
	}
	return t, nil
}

func (export *Export) header(url string, regions []string) []byte {
	var e encoder
	e.line(0, "# The keys of an account, read from %s in %s.", printable(url), strings.Join(regions, ", "))
	e.line(0, "# The key IDs are the same, but the key material is new and cannot decrypt the account's ciphertexts.")
	e.line(0, "# IAM policies are not included, although most key policies delegate to them.")
	for _, line := range export.Omitted {
		e.line(0, "# left out: %s", line)
	}
	for _, line := range export.Changed {
		e.line(0, "# changed: %s", line)
	}
	return e.Bytes()
}

// verify checks that a cluster can load the generated file, and that parsing it yields the keys
// encoded in body.
func (export *Export) verify(body []byte, primitives primitive.Set) error {
	if len(export.File) > MaxFileBytes || export.Keys > maxKeys || len(export.Regions) > layout.MaxRegions {
		return fmt.Errorf("found %d keys in %d Regions (%d MiB), "+
			"but a seed file holds at most %d keys in %d Regions (%d MiB): read fewer Regions",
			export.Keys, len(export.Regions), len(export.File)>>20, maxKeys, layout.MaxRegions, MaxFileBytes>>20)
	}
	parsed, err := Parse(export.File, primitives)
	if err == nil {
		err = parsed.AssignRegions(export.Regions)
	}
	if err == nil && !bytes.Equal(encode(parsed.Keys), body) {
		err = errors.New("a value changes when it is read back from the generated YAML")
	}
	if err != nil {
		return fmt.Errorf("the generated seed file would not load: %w", err)
	}
	return nil
}

// assemble joins the primary and replicas of one key ID, as scanned in each Region, into one entry of
// the seed file. It returns nil if the key is omitted. Replicas that it drops or alters are reported
// in s.omitted and s.changed.
func (s *scanner) assemble(sources []*source) *Key {
	primary := s.choosePrimary(sources)
	if primary == nil {
		return nil
	}
	create := primary.create // the CreateKey request, so far with the key spec, usage and origin
	create.Description = primary.description
	create.Policy = primary.policy
	create.Tags = primary.tags
	k := &Key{
		Account:       primary.to,
		Region:        primary.region,
		ID:            primary.id,
		Create:        &create,
		RotationDays:  primary.rotationDays,
		Aliases:       primary.aliases,
		Grants:        primary.grants,
		Disabled:      primary.disabled,
		PendingImport: primary.pendingImport,

		pendingDeletion: primary.pendingDeletion,
		managedAlias:    primary.managedAlias,
	}
	for _, x := range sources {
		switch {
		case x == primary:
			continue
		case !arn.IsMultiRegion(x.id) || x.partition != primary.partition:
			// Some emulators serve the same keys in every Region.
			s.omitted.add(x.id, x.region, "a key with the same ID is in %s%s", primary.region, aliasSuffix(x.aliases))
			continue
		case !x.replica: // both Regions claim the role during UpdatePrimaryRegion
			s.changed.add(x.id, x.region, "this primary becomes a replica, because %s also reports a primary",
				primary.region)
		}
		k.Replicas = append(k.Replicas, x.asReplica())
	}
	// Report the replicas that the primary lists but the scan did not see.
	for _, region := range primary.replicaRegions {
		switch {
		case !slices.Contains(s.regions, region):
			s.omitted.add(primary.id, region, "this replica is in a Region that was not read")
		case !s.listed[location{primary.id, region}]:
			s.omitted.add(primary.id, region, "ListKeys does not list this replica yet")
		}
	}
	return k
}

// choosePrimary returns the source that becomes the primary in the seed file. If the real primary is in a
// Region that was not read, it reports all sources as omitted and returns nil.
func (s *scanner) choosePrimary(sources []*source) *source {
	for _, x := range sources {
		if !x.replica {
			return x
		}
	}
	first := sources[0]
	if !s.primaryOmitted[first.id] && !slices.Contains(s.regions, first.primaryRegion) {
		for _, x := range sources {
			s.omitted.add(x.id, x.region, "its primary is in a Region that was not read%s", aliasSuffix(x.aliases))
		}
		return nil
	}
	// The primary was left out. A seed file needs one, so promote a replica.
	s.changed.add(first.id, first.region,
		"this replica becomes the primary, because the account has no primary that can be copied")
	return first
}

func (s *source) asReplica() Replica {
	return Replica{
		Region:        s.region,
		Replicate:     &kmsapi.ReplicateKeyRequest{Description: s.description, Policy: s.policy, Tags: s.tags},
		Aliases:       s.aliases,
		Grants:        s.grants,
		Disabled:      s.disabled,
		PendingImport: s.pendingImport,

		pendingDeletion: s.pendingDeletion,
	}
}

// addMaterial generates material for an imported key. Even a key in the state PendingImport needs
// material while its grants and replicas are created.
func addMaterial(k *Key, primitives primitive.Set) error {
	if !k.External() || k.PendingImport && len(k.Grants)+len(k.Replicas) == 0 {
		k.PendingImport = false // implied by the absence of material
		return nil
	}
	material, err := primitives.Generate(spec(k), rand.Reader)
	if err != nil {
		return err
	}
	defer material.Destroy()
	k.Material = material.Bytes()
	return nil
}

// report counts the occurrences of each message about the exported keys, so that a message repeated
// for thousands of grants is printed once.
type report map[string]int

func (r report) add(name, region, format string, args ...any) {
	r[printable(name+" in "+region+": "+fmt.Sprintf(format, args...))]++
}

func (r report) lines() []string {
	lines := slices.Sorted(maps.Keys(r))
	for i, line := range lines {
		if r[line] > 1 {
			lines[i] = fmt.Sprintf("%s (%d times)", line, r[line])
		}
	}
	return lines
}

// aliasSuffix names the aliases that are omitted with a key.
func aliasSuffix(aliases []string) string {
	if len(aliases) == 0 {
		return ""
	}
	return " (" + strings.Join(aliases, ", ") + ")"
}
