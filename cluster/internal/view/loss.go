package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Values of Lost.What: the parts of a multi-Region key that can be lost with a Region.
const (
	LostKey      = "key"      // the whole key: no other Region can use it
	LostMaterial = "material" // key material that no other Region holds
	LostVersions = "versions" // key record changes that have not been replicated
	LostHandoff  = "handoff"  // a handoff of the primary role that has not reached the new primary
)

// Loss reports which data would be lost if a Region were destroyed now, and which operations would
// still work.
type Loss struct {
	Region       string    `json:"region"`
	Responded    bool      `json:"asked"`        // if not, the Region's unreplicated data is unknown
	Silent       []string  `json:"silent"`       // peers that did not respond; they may hold data listed in Lost
	SingleRegion int       `json:"singleRegion"` // number of single-Region keys, which are never replicated
	Keys         int       `json:"keys"`         // number of multi-Region keys in the Region
	Lost         []Lost    `json:"lost"`
	Abilities    []Ability `json:"without"` // without the Region, per multi-Region key and surviving member

	// Reimport has the IDs of the keys with imported material that no other Region holds. That is not in Lost,
	// because the key's owner can import it into a replica again.
	Reimport []string `json:"reimport,omitempty"`
}

// Lost describes one part of a key that would be lost with a Region.
type Lost struct {
	Key         string `json:"key"` // key ID
	What        string `json:"what"`
	Description string `json:"says"`
}

// Losses is the result of `meridian loss`.
type Losses []Loss

// Text renders the output of `meridian loss`. A positive limit caps the rows of each table.
func (l Losses) Text(limit int) string {
	var texts []string
	for i := range l {
		texts = append(texts, l[i].text(limit))
	}
	return strings.Join(texts, "\n")
}

// text describes the effect of destroying l.Region now: the data that would be lost, then the
// operations that each surviving primary or replica could still perform. A positive limit caps the
// rows of each table.
func (l *Loss) text(limit int) string {
	var b strings.Builder
	switch keys := Count(l.Keys, "multi-Region key"); {
	case !l.Responded:
		fmt.Fprintf(&b, "%s is not responding, so its unreplicated data is unknown\n", l.Region)
	case len(l.Lost) == 0:
		fmt.Fprintf(&b, "%s: no data of its %s would be lost\n", l.Region, keys)
	default:
		unless := ""
		if len(l.Silent) > 0 {
			unless = ", unless it was replicated to " + strings.Join(l.Silent, " or ") + ", which did not respond"
		}
		fmt.Fprintf(&b, "%s: the following data of its %s would be lost%s\n", l.Region, keys, unless)
		list, more := limitRows(l.Lost, limit)
		b.WriteString(Table(func(row func(string, ...any)) {
			for _, lost := range list {
				row("  %s\t%s\t%s", lost.Key, lost.What, lost.Description)
			}
		}) + more)
	}
	if l.SingleRegion > 0 {
		verb := "are"
		if l.SingleRegion == 1 {
			verb = "is"
		}
		keys := Count(l.SingleRegion, "single-Region key")
		fmt.Fprintf(&b, "%s: %s %s not replicated and would be lost\n", l.Region, keys, verb)
	}
	if len(l.Abilities) == 0 { // no primary or replica would survive
		return b.String()
	}
	fmt.Fprintf(&b, "without %s:\n", l.Region)
	list, more := limitRows(l.Abilities, limit)
	b.WriteString(Table(func(row func(string, ...any)) {
		row("  KEY\tIN\tROLE\tSTATE\tENCRYPT\tDECRYPT\tSIGN\tREPLICATE\tROTATE\tPROMOTE\tWHY")
		for _, w := range list {
			row("  %s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s",
				w.Key, w.Region, w.Role, w.State, w.Encrypt, w.Decrypt, w.Sign, w.Replicate, w.Rotate, w.Promote, w.Why)
		}
	}) + more)
	fmt.Fprintf(&b, "This table covers only key material and state. To check aliases, grants and policies too, run:\n"+
		"  meridian loss %s --ready-in %s\n", l.Region, l.Abilities[0].Region)
	return b.String()
}

// LossesOf computes, for each Region in targets, which data would be lost if it were destroyed now,
// and which operations the other Regions could still perform. The all argument lists the cluster's
// Regions, silent lists those that did not respond, and single counts the single-Region keys per
// Region.
func LossesOf(targets, all, silent []string, states []adminapi.KeyState, single map[string]int) Losses {
	keys := families(states) // the states, grouped by key
	losses := Losses{}
	for _, region := range targets {
		responded := !slices.Contains(silent, region)
		otherSilent := slices.DeleteFunc(append([]string{}, silent...), func(r string) bool { return r == region })
		l := Loss{
			Region:       region,
			Responded:    responded,
			SingleRegion: single[region],
			Lost:         []Lost{},
			Abilities:    []Ability{},
			Silent:       otherSilent, // these may have a copy of data that appears lost
		}
		for i := range keys {
			key := &keys[i]
			if live(key.at(region)) { // the Region has the key and has not deleted it
				l.Keys++
			}
			for _, lost := range key.lost(region) {
				lost.Key = key.key
				l.Lost = append(l.Lost, lost)
			}
			if key.needsReimport(region) {
				l.Reimport = append(l.Reimport, key.key)
			}
			l.Abilities = append(l.Abilities, key.abilitiesWithout(region, all)...)
		}
		losses = append(losses, l)
	}
	return losses
}

// lost returns the parts of the key that would be lost if region were destroyed.
func (f *keyFamily) lost(region string) (list []Lost) {
	local := f.at(region)
	if !live(local) || (local.Own.Role == "ORPHAN" && len(local.Own.Held) == 0) {
		return nil
	}
	others := f.otherMembers(local)
	if !usableElsewhere(local, others) {
		const impact = "no other Region has a usable replica: the key could no longer decrypt or sign"
		return []Lost{{What: LostKey, Description: impact}}
	}
	list = append(list, lostMaterials(local, others)...)
	newest := f.newest(func(r string) bool { return r != region })
	if newest != nil && timeline.Older(newest.Shared.Version, local.Shared.Version) {
		impact := fmt.Sprintf("key record version %s has not been replicated (other Regions have up to %s): %s",
			local.Shared.Version, newest.Shared.Version, changes(local, newest))
		list = append(list, Lost{What: LostVersions, Description: impact})
	}
	return append(list, f.lostHandoff(local)...)
}

// otherMembers returns the key's states in the Regions that have it, except local.
func (f *keyFamily) otherMembers(local *adminapi.KeyState) []*adminapi.KeyState {
	return slices.DeleteFunc(slices.Clone(f.states), func(s *adminapi.KeyState) bool { return s == local || !live(s) })
}

// needsReimport reports whether the key would outlive region, but some of its imported material would not.
func (f *keyFamily) needsReimport(region string) bool {
	local := f.at(region)
	if !live(local) || local.Shared.Origin != external {
		return false
	}
	others := f.otherMembers(local)
	return len(others) > 0 && len(heldOnlyBy(local, others)) > 0
}

// heldOnlyBy returns the IDs of the key materials that local holds, and none of the others.
func heldOnlyBy(local *adminapi.KeyState, others []*adminapi.KeyState) []string {
	return slices.DeleteFunc(slices.Clone(local.Own.Held), func(id string) bool {
		return slices.ContainsFunc(others, func(s *adminapi.KeyState) bool { return slices.Contains(s.Own.Held, id) })
	})
}

// usableElsewhere reports whether the key could still be used in one of the other Regions.
func usableElsewhere(local *adminapi.KeyState, others []*adminapi.KeyState) bool {
	if local.Shared.Origin == external {
		return len(others) > 0 // the key's owner can import the material again
	}
	return slices.ContainsFunc(others, func(s *adminapi.KeyState) bool { return s.Own.Complete })
}

// lostMaterials returns one entry for each key material that only this Region holds.
func lostMaterials(local *adminapi.KeyState, others []*adminapi.KeyState) (list []Lost) {
	if local.Shared.Origin == external {
		return nil
	}
	for _, id := range heldOnlyBy(local, others) {
		impact := "data encrypted under it could no longer be decrypted"
		switch id {
		case local.Shared.Current:
			impact = "it is the current key material: " + impact
		case local.Shared.Pending:
			impact = "it belongs to an unfinished rotation: " +
				"nothing is encrypted under it yet, so only the rotation is lost"
		}
		text := fmt.Sprintf("key material %s exists in no other Region; %s", shortID(id), impact)
		list = append(list, Lost{What: LostMaterial, Description: text})
	}
	return list
}

// changes lists the shared properties that differ between two key states, as text.
func changes(a, b *adminapi.KeyState) string {
	var names []string
	for _, p := range properties() {
		if p.shared != nil && p.name != "version" && p.value(a) != p.value(b) {
			names = append(names, p.name)
		}
	}
	if len(names) == 0 {
		return "no property differs"
	}
	return "it changed " + strings.Join(names, ", ")
}

// lostHandoff reports a handoff of the primary role that would be lost with this Region, leaving
// the key without a primary.
func (f *keyFamily) lostHandoff(local *adminapi.KeyState) []Lost {
	to := local.Shared.Handoff
	switch {
	case local.Own.Role == "PRIMARY" && to != "":
		const impact = "that Region would stay a replica, and the key would have no primary"
		return []Lost{{What: LostHandoff, Description: "the handoff to " + to + " is not acknowledged: " + impact}}
	case local.Shared.Primary == local.Region || local.Shared.Writer != local.Region:
		return nil
	}
	for _, s := range f.states { // any Region that has the record naming the new primary will forward it
		if s != local && !timeline.Older(s.Shared.Version, local.Shared.Version) {
			return nil
		}
	}
	const text = "the primary role was handed to %s, which has not received the update: the key would have no primary"
	return []Lost{{What: LostHandoff, Description: fmt.Sprintf(text, local.Shared.Primary)}}
}
