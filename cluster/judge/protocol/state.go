package protocol

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// state judges what a decision made of a member.
func (j *Judge) state(m *member, before *family.Local, fromMessage bool) {
	l := &m.local
	if l.Shared.Version.Less(before.Shared.Version) || l.Inc.Less(before.Inc) || l.SV < before.SV {
		j.fail(VersionMonotone, m, "goes from %v, %v, %d to %v, %v, %d",
			before.Shared.Version, before.Inc, before.SV, l.Shared.Version, l.Inc, l.SV)
	}
	j.onePrimary(m)
	enabled := l.State == family.Enabled
	if enabled && !l.Complete {
		j.fail(EnabledIsComplete, m, "is enabled and lacks what it was made with")
	}
	if l.Updating && !enabled {
		j.fail(UpdatingIsFrozen, m, "is updating and %v", l.State)
	}
	if enabled && !l.Suspended && !m.holds(l.Encrypts()) && !j.split() && l.Shared.Origin != keyengine.StoreHSM { // a key store's HSMs encrypt by themselves
		j.fail(CryptoContinuity, m, "is enabled and has nothing to encrypt with, not even %s", short(l.Encrypts()))
	}
	if m.local.Shared.External() {
		j.imported(m)
	} else {
		j.kept(m, before, fromMessage)
	}
	m.lost = slices.DeleteFunc(m.lost, m.holds)
	m.back = m.back && (!l.Shared.Lists(m.region, l.Inc) || len(family.Lacks(l)) > 0)
	j.numbered(m)
}

// onePrimary judges that at most one Region is primary.
func (j *Judge) onePrimary(m *member) {
	if j.forced || j.blind() || !family.IsPrimary(m.region, &m.local) {
		return
	}
	for _, o := range j.members {
		if o != m && family.IsPrimary(o.region, &o.local) {
			j.fail(AtMostOnePrimary, m, "is primary, and so is %s", o.region)
		}
	}
}

// imported judges a member whose material callers bring.
func (j *Judge) imported(m *member) {
	l := &m.local
	if !l.Live() {
		return
	}
	listed := func(id family.MaterialID) bool {
		return slices.ContainsFunc(l.Shared.Materials, func(m family.Material) bool { return m.ID == id })
	}
	for _, id := range l.Held {
		if !listed(id) {
			j.fail(SameBytesOnly, m, "holds %s, which its record does not list", short(id))
		}
	}
	for i := range l.Shared.Materials {
		if id := l.Shared.Materials[i].ID; l.State == family.Enabled && id != l.Shared.Pending && !m.holds(id) {
			j.fail(EnabledIsComplete, m, "is enabled without %s", short(id))
		}
	}
}

// decrypts judges that a member, as the newest record lists it, can decrypt all there is.
func (j *Judge) decrypts(m *member) {
	l := &m.local
	if !l.Live() || !l.Complete || l.Suspended || m.back || m.local.Shared.External() || j.split() || j.unheard() || j.blind() {
		return
	}
	for _, id := range j.used {
		if !m.holds(id) && slices.ContainsFunc(j.best.Members, func(o family.Member) bool { return o.Region == m.region && o.Inc == l.Inc && !o.Gone }) {
			j.fail(DecryptAnywhere, m, "lacks %s, which was used", short(id))
		}
	}
}

// kept judges materials that a member erased: another member must have them, unless callers deleted the key. Two losses are
// allowed. If both sides of a split act, one side's key ends, with the materials that only it used. And if a Region forgot a
// material with its history, callers may delete the other copies before the Region gets it back. Once no member has a material,
// it is not judged again, not even in a Region that was given up and returns.
func (j *Judge) kept(m *member, before *family.Local, fromMessage bool) {
	if len(m.local.Held) >= len(before.Held) || j.blind() {
		return
	}
	if !m.local.Shared.Ended && j.someLive(fromMessage) && (fromMessage || !j.split()) {
		for _, id := range before.Held {
			if slices.Contains(j.used, id) && !j.someHold(id) && (fromMessage || !j.wasLost(id)) {
				j.fail(NoSilentMaterialLoss, m, "erased %s, the last copy", short(id))
			}
		}
	}
	j.strike()
}

// wasLost reports whether a Region held a material and forgot it with its history.
func (j *Judge) wasLost(id family.MaterialID) bool {
	return slices.ContainsFunc(j.members, func(m *member) bool { return slices.Contains(m.lost, id) })
}

// someLive reports whether any member lives. If callers deleted the others, a fenced one does not count: it may have been cut
// off before it had any material, and it ends when it hears of the deletion. So does one that a fenced primary began to make.
func (j *Judge) someLive(evenFenced bool) bool {
	return slices.ContainsFunc(j.members, func(m *member) bool {
		counts := !m.fenced && (m.local.Complete || !j.forced || j.best.Lists(m.region, m.local.Inc))
		return m.local.Live() && (evenFenced || counts)
	})
}

// numbered judges and notes what a member says about itself from now on.
func (j *Judge) numbered(m *member) {
	if family.SendsStatusTo(m.region, &m.local) == "" {
		return
	}
	is := family.StatusOf(m.region, &m.local)
	if said := m.status(is.Inc, is.SV); said == nil {
		m.said = append(m.said, is)
	} else if !same(said, &is) {
		j.fail(StatusIsNumbered, m, "changes status %d", is.SV)
	}
}
