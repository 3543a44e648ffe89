package lagprofile

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/truncate"
)

// Class is a category of update that has its own delay distribution.
type Class string

// Classes of cross-Region messages.
const (
	Appearance Class = "appearance" // a new replica's key record; the key is not found until it arrives
	Creation   Class = "creation"   // a new replica's key material, timed from ReplicateKey; it is Creating until then
	Properties Class = "properties" // a key record with changed shared properties
	Primary    Class = "primary"    // a key record that is part of a primary handoff
	Material   Class = "material"   // rotated or imported key material for an existing replica
	Status     Class = "status"     // a replica's status report to the primary
)

// Categories of updates whose visibility is delayed within a single Region, to simulate eventual
// consistency.
const (
	Grants  Class = "grants"  // a new grant, for requests without its grant token
	Aliases Class = "aliases" // a new or retargeted alias
)

// Durations of operations that a key's primary Region runs in the background.
const (
	rotation            Class = "rotation"
	mrkRotation         Class = "mrk-rotation"
	importedMRKRotation Class = "imported-mrk-rotation"
	deletion            Class = "deletion"
)

// LocalClasses returns the categories of updates that are delayed within a Region instead of
// between Regions.
func LocalClasses() []Class {
	return []Class{Grants, Aliases, rotation, mrkRotation, importedMRKRotation, deletion}
}

// Classes returns all classes of cross-Region messages, in display order.
func Classes() []Class {
	return []Class{Appearance, Creation, Properties, Primary, Material, Status}
}

// Limits on a lag profile.
const (
	MaxDelay = 7 * 24 * time.Hour
	MaxLinks = 512
	maxName  = 64
)

// Any is the wildcard that matches every Region in a [Rule].
const Any = "*"

// Link is one direction of replication between two Regions.
type Link struct{ From, To string }

// Profile is a set of delay distributions. The zero value has no delays.
type Profile struct {
	Name    string         `json:"name"`
	Seed    uint64         `json:"seed"`
	Classes map[Class]Dist `json:"classes,omitempty"` // defaults for all links; a missing class is not delayed
	Links   []Rule         `json:"links,omitempty"`   // per-link overrides; the last match wins
	Grants  Dist           `json:"grants,omitzero"`
	Aliases Dist           `json:"aliases,omitzero"`

	// Announcement is the delay of the key records that announce the start and the end of a primary handoff, if
	// it is shorter than that of [Primary]. A delay of [Appearance] takes its place.
	Announcement Dist `json:"announcement,omitzero"`

	Rotation            Dist `json:"rotation,omitzero"`            // duration of an on-demand rotation
	MRKRotation         Dist `json:"mrkRotation,omitzero"`         // replaces Rotation for multi-Region keys, if set
	ImportedMRKRotation Dist `json:"importedMrkRotation,omitzero"` // replaces MRKRotation for imported material, if set
	// Deletion is the delay from the last replica's deletion to the primary's waiting period.
	Deletion Dist `json:"deletion,omitzero"`
}

// local returns the fields for the classes in LocalClasses.
func (p *Profile) local() map[Class]*Dist {
	return map[Class]*Dist{
		Grants:              &p.Grants,
		Aliases:             &p.Aliases,
		rotation:            &p.Rotation,
		mrkRotation:         &p.MRKRotation,
		importedMRKRotation: &p.ImportedMRKRotation,
		deletion:            &p.Deletion,
	}
}

// Rule overrides the delays of some categories of updates between the pairs of Regions that it
// matches.
type Rule struct {
	From    string         `json:"from"` // a Region name, or Any
	To      string         `json:"to"`
	Both    bool           `json:"both,omitempty"` // also match the reverse direction
	Classes map[Class]Dist `json:"classes"`
}

func (r *Rule) matches(l Link) bool {
	one := func(rule, name string) bool { return rule == Any || rule == name }
	return (one(r.From, l.From) && one(r.To, l.To)) || (r.Both && one(r.From, l.To) && one(r.To, l.From))
}

// Instant reports whether the profile has no cross-Region delays.
func (p *Profile) Instant() bool { return p.Longest() == 0 }

// Dist returns the delay distribution for class c on link l.
func (p *Profile) Dist(l Link, c Class) Dist {
	d := p.Classes[c]
	for i := range p.Links {
		if r := &p.Links[i]; r.matches(l) {
			if other, ok := r.Classes[c]; ok {
				d = other
			}
		}
	}
	return d
}

// Delay returns the delay for a message of class c on link l. The key ID and change identify the
// message; the same arguments always give the same delay.
func (p *Profile) Delay(l Link, c Class, key, change string) time.Duration {
	d := p.Dist(l, c)
	if d.Longest() == 0 {
		return 0
	}
	return d.At(hashUniform(p.Seed, l.From, l.To, string(c), key, change))
}

// AnnouncementDelay is like [Profile.Delay] for a key record that announces the start or the end of a primary
// handoff. At AWS, both keys show their new roles almost at once and then stay Updating for seconds, so these
// records can be faster than the offer of the role.
func (p *Profile) AnnouncementDelay(l Link, key, change string) time.Duration {
	d := p.Dist(l, Appearance)
	if d.Longest() == 0 {
		d = p.Announcement
	}
	if d.Longest() == 0 || d.Longest() >= p.Dist(l, Primary).Longest() {
		return p.Delay(l, Primary, key, change)
	}
	return d.At(hashUniform(p.Seed, l.From, l.To, string(Appearance), key, change))
}

// LocalDelays returns the nonzero delay distributions that apply within a Region.
func (p *Profile) LocalDelays() map[Class]Dist {
	delays := map[Class]Dist{}
	for c, d := range p.local() {
		if d.Longest() > 0 {
			delays[c] = *d
		}
	}
	return delays
}

// RotationDuration returns how long an on-demand rotation takes. The key ID and change identify the
// rotation.
func (p *Profile) RotationDuration(key, change string, multiRegion, imported bool) time.Duration {
	d := p.Rotation
	if multiRegion && p.MRKRotation.Shape != "" {
		d = p.MRKRotation
	}
	if multiRegion && imported && p.ImportedMRKRotation.Shape != "" {
		d = p.ImportedMRKRotation
	}
	return d.At(hashUniform(p.Seed, string(rotation), key, change))
}

// DeletionDelay returns how long after the deletion of its last replica the waiting period of a
// primary key in region starts.
func (p *Profile) DeletionDelay(region string) time.Duration {
	if p.Deletion.Longest() == 0 {
		return 0
	}
	return p.Deletion.At(hashUniform(p.Seed, region, string(deletion)))
}

// GrantDelay returns how long a new grant takes to become effective without its grant token.
func (p *Profile) GrantDelay(region, key, grant string) time.Duration {
	return p.Grants.At(hashUniform(p.Seed, region, "grants", key, grant))
}

// AliasDelay returns how long a new or retargeted alias takes to become visible.
func (p *Profile) AliasDelay(region, account, name string) time.Duration {
	return p.Aliases.At(hashUniform(p.Seed, region, "aliases", account, name))
}

// hashUniform hashes its arguments to a uniformly distributed number in [0, 1).
func hashUniform(seed uint64, words ...string) float64 {
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, seed) // writes to a hash never fail
	for _, w := range words {
		_ = binary.Write(h, binary.BigEndian, uint32(len(w)))
		h.Write([]byte(w))
	}
	return float64(binary.BigEndian.Uint64(h.Sum(nil))>>11) / (1 << 53)
}

// Longest returns the maximum cross-Region delay that the profile can produce.
func (p *Profile) Longest() (longest time.Duration) {
	for _, d := range p.Classes {
		longest = max(longest, d.Longest())
	}
	for i := range p.Links {
		for _, d := range p.Links[i].Classes {
			longest = max(longest, d.Longest())
		}
	}
	return longest
}

// HandoffTimeout returns the timeout for moving a key's primary under this profile: the default
// timeout, usual, or four times the longest delay if that is greater.
func (p *Profile) HandoffTimeout(usual time.Duration) time.Duration { return max(usual, 4*p.Longest()) }

// With returns a copy of the profile in which updates of class c, such as replica creations, are delayed by
// the distribution d on the link l between two Regions, and on the reverse link if both is set. The copy's
// name is marked as changed.
//
// An empty c means all cross-Region classes, and an empty Region name in l means any Region. The link is
// ignored for [LocalClasses], which are delays within one Region. The class "rotation" applies to every kind
// of key.
func (p *Profile) With(l Link, both bool, c Class, d Dist) Profile {
	classes := Classes()
	if c != "" {
		classes = []Class{c}
	}
	given := make(map[Class]Dist)
	for _, c := range classes {
		given[c] = d
	}
	out := *p
	out.Name = changedName(p.Name)
	if c == rotation { // clear the specific delays for multi-Region keys (MRKs), which would override d
		out.MRKRotation, out.ImportedMRKRotation = Dist{}, Dist{}
	}
	if field, ok := out.local()[c]; ok { // a delay within one Region is a field, not a link rule
		*field = d
		return out
	}
	rule := Rule{From: orAny(l.From), To: orAny(l.To), Both: both, Classes: given}
	// Drop the rules that the new one overrides completely, so that repeated changes do not pile up.
	out.Links = slices.DeleteFunc(slices.Clone(p.Links), func(r Rule) bool {
		return r.From == rule.From && r.To == rule.To && r.Both == rule.Both && covered(r.Classes, given)
	})
	out.Links = append(out.Links, rule)
	return out
}

// changedName returns a profile's name with changedSuffix, once, and truncated to fit in maxName bytes.
func changedName(name string) string {
	base := cmp.Or(strings.TrimSuffix(name, changedSuffix), "instant")
	return truncate.Bytes(base, maxName-len(changedSuffix), "") + changedSuffix
}

// changedSuffix is appended to the name of a profile modified by With.
const changedSuffix = " (changed)"

func orAny(name string) string {
	if name == "" {
		return Any
	}
	return name
}

// covered reports whether every class in a is also in b.
func covered(a, b map[Class]Dist) bool {
	for c := range a {
		if _, ok := b[c]; !ok {
			return false
		}
	}
	return true
}

// Validate returns an error if the profile exceeds a limit or has an invalid class, link or
// distribution.
func (p *Profile) Validate() error {
	if len(p.Name) > maxName {
		return fmt.Errorf("profile name is %d bytes long; the limit is %d", len(p.Name), maxName)
	}
	if len(p.Links) > MaxLinks {
		return fmt.Errorf("profile has %d links; the limit is %d", len(p.Links), MaxLinks)
	}
	errs := []error{checkClasses(p.Classes), p.Announcement.Validate()}
	for _, c := range LocalClasses() {
		errs = append(errs, p.local()[c].Validate())
	}
	for i := range p.Links {
		r := &p.Links[i]
		if r.From == "" || r.To == "" {
			errs = append(errs, errors.New("a link needs both from and to in a lag profile"))
		}
		errs = append(errs, checkClasses(r.Classes))
	}
	return errors.Join(errs...)
}

func checkClasses(classes map[Class]Dist) error {
	for c, d := range classes {
		if !slices.Contains(Classes(), c) {
			return fmt.Errorf("there is no class %.40q: use one of %s", c, classNames())
		}
		if err := d.Validate(); err != nil {
			return fmt.Errorf("%s: %w", c, err)
		}
	}
	return nil
}

func classNames() string {
	var names []string
	for _, c := range Classes() {
		names = append(names, string(c))
	}
	return strings.Join(names, ", ")
}
