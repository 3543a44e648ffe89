package protocol

import (
	"cmp"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// A familyID identifies a key across Regions. Its ID alone does not, because clients can choose that, and so create
// independent keys with the same one in several Regions.
type familyID struct {
	ref     keyengine.Ref
	creator string // the Region that created the key; empty for the first key with ref that was read
}

// familyOf returns the key that an event of Region r concerns. A Region stays with the key that it last joined, so
// that an update from an independent key is a violation.
func (a *Auditor) familyOf(r *region, e keyengine.FamilyEvent) familyID {
	if creator := creatorOfJoined(r.name, e.Event); creator != "" {
		first := a.auditFor(familyID{ref: e.Ref})
		first.creator = cmp.Or(first.creator, creator)
		delete(r.creators, e.Ref)
		if creator != first.creator {
			r.creators[e.Ref] = creator
		}
	}
	return familyID{ref: e.Ref, creator: r.creators[e.Ref]}
}

// creatorOfJoined returns the Region that created the key which region joins with e. It returns "" if e joins no key,
// or if a replica has since taken the place of the original.
func creatorOfJoined(region string, e family.Event) string {
	switch e.(type) {
	case family.FamilyCreated:
		return region
	case family.RecordAccepted:
		return ""
	}
	if record := accepted(e); record != nil {
		for _, m := range record.Members {
			if m.Inc == (family.Version{Epoch: 1}) {
				return m.Region
			}
		}
	}
	return ""
}
