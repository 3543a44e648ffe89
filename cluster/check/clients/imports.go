package clients

import (
	"cmp"
	"slices"
)

// This file models imported key material. Each Region's copy of each material is a register: it is nil while the Region
// lacks the material, and otherwise holds the date of its expiry. A key is usable if its Region has every permanent
// material, that is, the first one and those to which the key has been rotated.

// An importedMaterial is one key material that clients import into a key.
type importedMaterial struct {
	id        string // empty for a key that cannot rotate, and so has only one
	first     bool   // it is certainly the key's first material
	permanent int64  // from when it may be permanent

	copies map[*member]*timeline[*deadline]
}

// unseenMaterial is the ID of any material that only requests without a response have imported.
const unseenMaterial = "\x00unseen"

// findImports builds the registers of the key's imported materials. They are valid before f.importsKnownUntil.
func (a *analysis) findImports(f *family) {
	f.importsKnownUntil = min(f.knownUntil, f.guaranteedUntil)
	if !a.detailed { // the history lacks the expiry dates and the types of imports
		f.importsKnownUntil = always
	}
	if !f.mayImport || f.importsKnownUntil == always {
		return
	}
	imports := f.writes["ImportKeyMaterial"]
	first := firstImport(imports)
	earlier := f.start.storedMaterials()
	var ids []string
	for _, material := range earlier {
		ids = append(ids, material.ID)
	}
	for _, r := range imports {
		switch {
		case r.ok():
			ids = append(ids, r.Response.Material)
		case r.Request.NewMaterial, first == nil && len(earlier) == 0:
			ids = append(ids, unseenMaterial)
		}
	}
	slices.Sort(ids)
	expiries := map[*request]*deadline{}
	for _, r := range imports {
		expiries[r] = a.expiryDate(r.Request.ValidTo, r, f.origin())
	}
	for _, id := range slices.Compact(ids) {
		x := &importedMaterial{id: id, copies: map[*member]*timeline[*deadline]{}}
		x.first = first != nil && first.Response.Material == id
		if len(earlier) > 0 {
			x.first = earlier[0].ID == id
		}
		x.permanent = a.permanentFrom(f, id)
		for _, m := range f.members {
			var initial *deadline
			if stored, _ := m.start.storedMaterial(id); stored.Held {
				initial = a.expiryDate(stored.ValidTo, m.start, m.start)
			}
			x.copies[m] = newDeadlines(initial, nil, nil, x.settingsIn(m, expiries))
		}
		f.imports = append(f.imports, x)
	}
}

// firstImport returns an import of the material that is certainly the key's first, or nil. imports are in order of
// completion.
func firstImport(imports []*request) *request {
	i := slices.IndexFunc(imports, (*request).ok)
	if i < 0 {
		return nil
	}
	first := imports[i]
	mayImportOtherBefore := func(r *request) bool {
		if r.ok() {
			return r.Start <= first.End && r.Response.Material != first.Response.Material
		}
		return r.Start <= first.End && (r.Request.NewMaterial || first.Request.NewMaterial)
	}
	if slices.ContainsFunc(imports, mayImportOtherBefore) {
		return nil
	}
	return first
}

// permanentFrom returns the time from which key f may need a material.
func (a *analysis) permanentFrom(f *family, id string) int64 {
	imports := f.writes["ImportKeyMaterial"]
	introduced := never
	if stored, ok := f.start.storedMaterial(id); ok {
		if !stored.Pending {
			return always
		}
		introduced = always
	}
	for _, r := range imports {
		if !r.ok() || r.Response.Material == id {
			introduced = min(introduced, r.Start)
		}
	}
	precedes := func(r *request) bool { return r.ok() && r.End < introduced }
	if len(f.start.storedMaterials()) == 0 && !slices.ContainsFunc(imports, precedes) { // it may be the first
		return always
	}
	from := never
	for _, r := range f.writes["RotateKeyOnDemand"] {
		// Under a lag profile, a rotation takes the material that is pending when it ends.
		if r.lastEffect() >= introduced || r.End >= a.firstLag {
			from = min(from, max(r.Start, introduced))
		}
	}
	return from
}

// expiryDate returns the deadline of material that expires at validTo, or never if that is 0.
func (a *analysis) expiryDate(validTo int64, cause, from *request) *deadline {
	if validTo == 0 {
		return &deadline{earliest: never}
	}
	return a.deadlineOn(validTo, cause, from)
}

// settingsIn returns the writes to the copy of material im in the Region of m.
func (im *importedMaterial) settingsIn(m *member, expiries map[*request]*deadline) []setting {
	var settings []setting
	mayConcern := func(r *request) bool { return !r.ok() || r.Response.Material == im.id }
	for _, r := range m.writesIn("ImportKeyMaterial") {
		if mayConcern(r) {
			settings = append(settings, setting{stepOf(r), expiries[r]})
		}
	}
	for _, r := range m.family.writes["DeleteImportedKeyMaterial"] {
		switch {
		case !mayConcern(r):
		case r.key == m:
			settings = append(settings, setting{step: stepOf(r)})
		case !im.first: // the primary's deletion of pending material reaches the replicas at some later time
			s := stepOf(r).asOptional()
			s.expires = 0
			settings = append(settings, setting{step: s})
		}
	}
	for _, r := range m.replications() { // a new replica has no material
		settings = append(settings, setting{step: stepOf(r)})
	}
	return settings
}

// knowsImports reports whether the registers of the key's imported material are valid at time t.
func (f *family) knowsImports(t int64) bool { return t < f.importsKnownUntil }

// mayNeedSeveral reports whether the key may have been rotated to a second imported material by time t.
func (f *family) mayNeedSeveral(t int64) bool {
	isSecond := func(im *importedMaterial) bool { return !im.first && im.permanent <= t }
	return f.mayImport && (!f.knowsImports(t) || slices.ContainsFunc(f.imports, isSecond))
}

// needs reports whether the key is known to be unusable without a material during iv. That is so of its first
// one, and of any that has been current, unless a restore or takeover has undone its rotation.
func (m *member) needs(material string, iv interval) bool {
	f := m.family
	isFirst := func(im *importedMaterial) bool { return im.first && im.id == material }
	if f.knowsImports(iv.end) && slices.ContainsFunc(f.imports, isFirst) {
		return true
	}
	since, wasCurrent := m.currentSince[material]
	return wasCurrent && since < iv.start && iv.end < min(f.restored, f.guaranteedUntil)
}

// mayNeed reports whether a material may be permanent by time t.
func (f *family) mayNeed(material string, t int64) bool {
	i := slices.IndexFunc(f.imports, func(im *importedMaterial) bool { return im.id == material })
	return !f.knowsImports(t) || i < 0 || f.imports[i].permanent <= t
}

// mayReimport reports whether the key may accept the material of r without the import type NEW_KEY_MATERIAL. That
// needs it to be the first material, or one that another request has added.
func (f *family) mayReimport(r *request) bool {
	mayAdd := func(other *request) bool {
		mayBeSame := !other.ok() || other.Response.Material == r.Response.Material
		return other.Request.NewMaterial && other.Start <= r.End && mayBeSame
	}
	_, addedEarlier := f.start.storedMaterial(r.Response.Material)
	mayBeAdded := addedEarlier || slices.ContainsFunc(f.writes["ImportKeyMaterial"], mayAdd)
	return mayBeAdded || f.mayNeed(r.Response.Material, always)
}

// noMaterial is an ID that no material has.
const noMaterial = "\x00none"

// lacks reports whether, during iv, the key's Region may lack a permanent material other than except, and whether it
// certainly does.
func (m *member) lacks(except string, iv interval) (may, must bool) {
	f := m.family
	if !f.knowsImports(iv.end) {
		return true, false
	}
	if len(f.imports) == 0 {
		return true, true
	}
	for _, x := range f.imports {
		if x.id == except || x.permanent > iv.end {
			continue
		}
		_, mayLack := x.copies[m].mayHold(iv, func(d *deadline) bool { return d == nil || d.mayBeDue(iv.end) })
		_, mayHave := x.copies[m].mayHold(iv, func(d *deadline) bool { return d != nil })
		may = may || mayLack
		must = must || (!mayHave && m.needs(x.id, iv))
	}
	return may, must
}

// mayLoseMaterial reports whether a usable key may come to need an import during iv, without a request in its Region.
// Either a material expires, or the primary rotates to one that this Region lacks.
func (m *member) mayLoseMaterial(iv interval) bool {
	f := m.family
	if !f.knowsImports(iv.end) {
		return f.mayImport
	}
	return slices.ContainsFunc(f.imports, func(im *importedMaterial) bool {
		isLost := func(d *deadline) bool { return d.mayBeDue(iv.end) || (d == nil && !im.first) }
		_, found := im.copies[m].mayHold(iv, isLost)
		return found && im.permanent <= iv.end
	})
}

const expiredUnseen = "imported key material may have expired before the key state showed it"

// addExpirySteps checks that material which has expired stays unusable until the next import. The key state cannot
// show that, because requests fail from the date of the expiry, and the state changes only later. So the first
// error counts as a write to a register of its own.
func (a *analysis) addExpirySteps(m *member) {
	const expired = "expired"
	f := m.family
	if !f.imported {
		return
	}
	o := a.newObject(object{name: m.String(), property: "its material", initial: anyValue, gaps: m.gaps})
	for _, r := range f.requests {
		switch {
		case r.key != m:
		case r.mayWrite() && (r.op.effect == importMaterial || r.op.effect == create):
			o.add(stepOf(r).writing(anyValue))
		case r.op.usage == "" || !r.strong() || r.End >= min(a.firstSkew, f.guaranteedUntil):
		case r.ok():
			o.add(stepOf(r).reading(isNot(expired)))
		case m.showsExpiry(r):
			o.add(stepOf(r).writing(expired))
		}
	}
}

// showsExpiry reports whether only the loss of the key's material explains the error of r.
func (m *member) showsExpiry(r *request) bool {
	s := m.errorStep(r)
	return s.excuse == expiredUnseen && !m.mayBe(s.needWithoutExcuse&^pendingImport, r.interval())
}

// nextExpiry returns the earliest expiry date that a material may have during iv, or nil.
func (m *member) nextExpiry(iv interval) (next *deadline) {
	for _, x := range m.family.imports {
		d, ok := x.copies[m].mayHold(iv, func(d *deadline) bool { return d != nil && d.cause != nil })
		if ok && x.permanent <= iv.end && (next == nil || d.after < next.after) {
			next = d
		}
	}
	return next
}

// overdueExpiry returns the expiry date of a permanent material if that had certainly passed before iv, and otherwise
// nil. Material does not expire while it is pending rotation, or while the primary is moving.
func (m *member) overdueExpiry(iv interval) *deadline {
	f := m.family
	if !f.knowsImports(iv.end) || f.firstHandoff <= iv.end {
		return nil
	}
	for _, x := range f.imports {
		mayRemain := func(d *deadline) bool {
			return !d.isOverdue(iv.start) || !m.needs(x.id, interval{d.advance.At, iv.end})
		}
		if _, found := x.copies[m].mayHold(iv, mayRemain); !found {
			d, _ := x.copies[m].mayHold(iv, func(*deadline) bool { return true })
			return d
		}
	}
	return nil
}

// statesAfter returns the states in which acknowledged write r may leave the key, as far as its material decides that.
// It does not know the state before r, so [member.apply] narrows the result further.
//
// An incomplete replica stays Disabled, whatever material it has.
func (a *analysis) statesAfter(m *member, r *request) states {
	f := m.family
	v := r.interval()
	material := r.Response.Material
	mayStayDisabled := onlyIf(r.End >= m.lacksMaterialFrom, disabled)
	switch {
	case !f.mayImport:
	case r.op.effect == cancel:
		may, must := m.lacks(noMaterial, v)
		return onlyIf(may, pendingImport) | onlyIf(!must, disabled) | mayStayDisabled
	case r.op.effect == importMaterial:
		may, must := m.lacks(material, v)
		mayBePending := !m.needs(material, v) // the import of pending material does not enable a disabled key
		stays := onlyIf(may, pendingImport|disabled) | onlyIf(mayBePending, disabled) | mayStayDisabled
		return onlyIf(!must, enabled) | stays
	case r.op.effect == deleteMaterial:
		deletesCurrent := a.detailed && r.Request.Material == ""
		material = cmp.Or(material, r.Request.Material)
		if deletesCurrent || m.needs(material, v) {
			return pendingImport | mayStayDisabled
		}
		return enabled | disabled | onlyIf(f.mayNeed(material, r.End), pendingImport)
	}
	return anyState
}
