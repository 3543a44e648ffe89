package family

import (
	"slices"
	"strings"
)

// Sets of material IDs are sorted slices. Many values share one slice, so a set is never modified
// in place.

func has(set []MaterialID, id MaterialID) bool {
	// Sets are small enough that linear search is faster than binary search.
	return slices.Contains(set, id)
}

// union returns the sorted union of set and more, which need not be sorted. It returns set itself
// if more adds nothing.
func union(set, more []MaterialID) []MaterialID {
	fresh := 0
	for _, id := range more {
		if !has(set, id) {
			fresh++
		}
	}
	if fresh == 0 {
		return set
	}
	out := make([]MaterialID, 0, len(set)+fresh)
	out = append(append(out, set...), more...)
	slices.SortFunc(out, MaterialID.Compare)
	return slices.Compact(out)
}

// ids returns the sorted IDs of materials.
func ids(materials []Material) []MaterialID {
	out := make([]MaterialID, 0, len(materials))
	for i := range materials {
		out = append(out, materials[i].ID)
	}
	slices.SortFunc(out, MaterialID.Compare)
	return out
}

func lists(materials []Material, id MaterialID) bool {
	for i := range materials {
		if materials[i].ID == id {
			return true
		}
	}
	return false
}

// holdsAll reports whether held contains the ID of every material in materials.
func holdsAll(held []MaterialID, materials []Material) bool {
	for i := range materials {
		if !has(held, materials[i].ID) {
			return false
		}
	}
	return true
}

// listsAll reports whether every ID in held appears in materials.
func listsAll(materials []Material, held []MaterialID) bool {
	for _, id := range held {
		if !lists(materials, id) {
			return false
		}
	}
	return true
}

// importable returns the sorted IDs in offered that appear in materials but not in held.
func importable(offered, held []MaterialID, materials []Material) []MaterialID {
	var out []MaterialID
	for _, id := range offered {
		if lists(materials, id) && !has(held, id) && !has(out, id) {
			out = append(out, id)
		}
	}
	slices.SortFunc(out, MaterialID.Compare)
	return out
}

// member returns the record's entry for region, or nil. Callers must not modify the entry.
func (r *Record) member(region string) *Member {
	for i := range r.Members {
		if r.Members[i].Region == region {
			return &r.Members[i]
		}
	}
	return nil
}

// upsert returns a copy of the sorted list with x inserted, replacing any element that compares
// equal.
func upsert[T any](list []T, x T, compare func(a, b T) int) []T {
	i, found := slices.BinarySearchFunc(list, x, compare)
	list = slices.Clone(list)
	if !found {
		return slices.Insert(list, i, x)
	}
	list[i] = x
	return list
}

func withMember(members []Member, m Member) []Member {
	return upsert(members, m, func(a, b Member) int { return strings.Compare(a.Region, b.Region) })
}

func withStatus(view []Status, s Status) []Status {
	return upsert(view, s, func(a, b Status) int { return strings.Compare(a.From, b.From) })
}

func withImport(imports []Import, imp Import) []Import {
	return upsert(imports, imp, func(a, b Import) int { return a.ID.Compare(b.ID) })
}

// status returns the last status report received from the replica in Region from, or nil. Callers
// must not modify it.
func (s *MemberState) status(from string) *Status {
	for i := range s.Statuses {
		if s.Statuses[i].From == from {
			return &s.Statuses[i]
		}
	}
	return nil
}

// firstVersion returns the first record version of the primary's term that c certifies. It is the
// certificate's identity and sort key.
func (c Certificate) firstVersion() Version {
	return Version{Gen: c.Gen, GenBy: c.GenBy, Epoch: c.Epoch}
}

// withCertificates returns the sorted union of certificates and more, without modifying either. If
// both certify the same change of primary, the entry in certificates is kept.
func withCertificates(certificates, more []Certificate) []Certificate {
	if len(more) == 0 {
		return certificates
	}
	out := make([]Certificate, 0, len(certificates)+len(more))
	out = append(append(out, certificates...), more...)
	slices.SortStableFunc(out, func(a, b Certificate) int { return a.firstVersion().Compare(b.firstVersion()) })
	return slices.CompactFunc(out, func(a, b Certificate) bool { return a.firstVersion() == b.firstVersion() })
}

// missingCertificates returns the entries of offered that certify a change of primary for which
// certificates has no entry.
func missingCertificates(certificates, offered []Certificate) []Certificate {
	var out []Certificate
	for _, c := range offered {
		same := func(other Certificate) bool { return other.firstVersion() == c.firstVersion() }
		if !slices.ContainsFunc(certificates, same) && !slices.ContainsFunc(out, same) {
			out = append(out, c)
		}
	}
	return out
}
