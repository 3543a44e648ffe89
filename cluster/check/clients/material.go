package clients

import (
	"cmp"
	"fmt"
	"slices"
)

// This file checks a key's current material. Only the server chooses its values, so they cannot be
// matched with writes. They can be counted and ordered instead.

// A materialRead is a response that shows which key material is current.
type materialRead struct {
	req       *request
	material  string
	atPrimary bool
}

// firstMaterial stands for the material of a key that has never been rotated.
const firstMaterial = "of the key's creation"

func (a *analysis) addMaterialRead(f *family, r *request) {
	if !r.ok() || r.End >= f.firstGap() {
		return
	}
	material := r.currentMaterial()
	if r.op.shows(rotationList) && a.detailed {
		material = f.listedMaterial(r)
	}
	if material != "" {
		r.checked = true
		f.materials = append(f.materials, materialRead{r, material, r.strong() && f.atPrimary(r)})
	}
}

// currentMaterial returns the material that the response names as the current one, or "".
func (r *request) currentMaterial() string {
	if !r.op.shows(currentMaterial) { // others, such as Decrypt, may name any material
		return ""
	}
	return r.Response.Material
}

// listedMaterial returns the current material according to ListKeyRotations, or "".
func (f *family) listedMaterial(r *request) string {
	switch rotations := r.Response.Rotations; {
	case r.Response.More:
		return ""
	case len(rotations) > 0:
		return rotations[len(rotations)-1]
	case r.laterPage:
		return ""
	case f.creation != nil && f.creation.Response.Material != "":
		return f.creation.Response.Material
	}
	return firstMaterial
}

// A lifetime holds the earliest and the latest evidence that a material was current.
type lifetime struct {
	material string
	first    *request            // the response that ended first
	firstIn  map[string]*request // the same, by Region
	lastIn   map[string]*request // the response with the latest freshFrom, by Region; "" is the acting primary
}

// lifetimes returns the key's materials in the order in which they were first shown.
func (f *family) lifetimes() []*lifetime {
	var all []*lifetime
	byMaterial := map[string]*lifetime{}
	for _, s := range f.materials {
		l := byMaterial[s.material]
		if l == nil {
			l = &lifetime{material: s.material, first: s.req, lastIn: map[string]*request{}}
			l.firstIn = map[string]*request{"": s.req}
			byMaterial[s.material] = l
			all = append(all, l)
		}
		l.firstIn[s.req.Region] = cmp.Or(l.firstIn[s.req.Region], s.req)
		places := []string{s.req.Region}
		if s.atPrimary {
			places = append(places, "")
		}
		for _, place := range places {
			if last := l.lastIn[place]; last == nil || s.req.freshFrom > last.freshFrom {
				l.lastIn[place] = s.req
			}
		}
	}
	return slices.DeleteFunc(all, func(l *lifetime) bool { return l.material == firstMaterial })
}

// precedes returns two responses that show that material l was current before other, or nil.
func (l *lifetime) precedes(other *lifetime) []*request {
	for _, place := range sortedKeys(other.lastIn) {
		earlier, later := l.firstIn[place], other.lastIn[place]
		if earlier != nil && (earlier.End < later.freshFrom || earlier.Operation == "CreateKey") {
			return []*request{earlier, later}
		}
	}
	return nil
}

// checkMaterial checks the rotations of key f: the key never returns to earlier material, a request or a
// schedule explains every rotation that a response shows, and no acknowledged rotation is lost.
func (a *analysis) checkMaterial(f *family) {
	checker := linearizable // the name under which violations are reported
	if f.multi {
		checker = replicated
	}
	materials := f.lifetimes() // when each key material was seen to be current, in order of first appearance
	for i, later := range materials {
		for _, earlier := range materials[:i] {
			// precedes returns two responses that prove that order, or nil. Both orders mean a reversal.
			forward, backward := earlier.precedes(later), later.precedes(earlier)
			if forward != nil && backward != nil {
				text := fmt.Sprintf("a rotation cannot be undone, but key %s went from %.12s to %.12s and back",
					f.id, earlier.material, later.material)
				a.reportConflict(checker, text, slices.Concat(forward, backward)...)
			}
		}
		// It takes at least i rotations to reach this material. Zero are always possible, so i-1 is in range.
		if !a.mayHaveRotated(f, i, later.first) {
			text := fmt.Sprintf("key material changes only by rotation, but none explains material %.12s of key %s",
				later.material, f.id)
			schedule, enable := a.explainNextRotation(f, later.first)
			a.report(checker, text+schedule, materials[i-1].first, enable, later.first)
		}
	}
	for _, r := range f.requests {
		if !a.explainsListedRotations(f, r) {
			schedule, enable := a.explainNextRotation(f, r)
			text := "key " + f.id + " shows a rotation that no request or schedule explains" + schedule
			a.report(checker, text, f.origin(), enable, r)
		}
	}
	a.checkRotationsEnd(f, checker)
	a.checkRotatesInTime(f, materials, checker)
}

// explainsListedRotations reports whether the rotations that r lists, or shows to be in progress, may
// have been started.
func (a *analysis) explainsListedRotations(f *family, r *request) bool {
	if r.End >= min(f.knownUntil, f.firstGap()) || f.mayPrecedeStart(r) {
		return true
	}
	if status := r.Response.Rotation; status != nil && status.InProgress {
		return firstStart(f.writes["RotateKeyOnDemand"]) <= r.End
	}
	return len(r.Response.Rotations) == 0 || a.mayHaveRotated(f, len(r.Response.Rotations)-f.earlierRotations(), r)
}

// checkRotationsEnd checks that no acknowledged RotateKeyOnDemand of key f is lost: reads must stop showing
// the old key material, and a rotation that ends with its acknowledgment must appear in ListKeyRotations.
// checker is the name under which violations are reported.
func (a *analysis) checkRotationsEnd(f *family, checker string) {
	firstShown := map[string]*request{} // the first response that shows each material as current
	for _, s := range f.materials {
		firstShown[s.material] = cmp.Or(firstShown[s.material], s.req)
	}
	var immediate []*request // the rotations that ended with their acknowledgment
	for _, rotation := range f.writes["RotateKeyOnDemand"] {
		if !rotation.ok() || a.mayAbandon(f, rotation) { // it need not have produced new material
			continue
		}
		if a.endsAtOnce(f, rotation) {
			immediate = append(immediate, rotation)
		}
		a.checkOldMaterialReplaced(f, rotation, firstShown, checker)
	}
	a.checkRotationsListed(f, immediate)
}

// checkOldMaterialReplaced checks that, once a rotation of key f has ended, no linearizable read shows key
// material from before it as current. That holds at once at the primary. In other Regions it holds after the
// next mark "quiet", which records that the Regions have converged.
//
// firstShown has the first response that shows each material. checker is the name under which a violation is
// reported, unless only convergence proves it.
func (a *analysis) checkOldMaterialReplaced(
	f *family, rotation *request, firstShown map[string]*request, checker string,
) {
	const lost = "an acknowledged rotation of key %s is lost: %s shows the old material after %s"
	ended := a.rotationEnd(f, rotation) // the first response that shows that it has ended, or nil
	// Convergence also implies the end, unless a configured delay or an unrecorded write may interfere.
	mayBeDelayed := rotation.End >= a.firstLag
	for _, s := range f.materials { // each response that shows which material is current
		read := s.req
		showsNeverRotated := s.material == firstMaterial
		seenBeforeRotation := firstShown[s.material].End < rotation.Start
		showsOld := showsNeverRotated || seenBeforeRotation
		if !showsOld || !read.strong() {
			continue
		}
		lastQuiet := f.quietBefore(read.Start)
		endedBeforeRead := ended != nil && ended.End < read.Start
		switch {
		case endedBeforeRead && (s.atPrimary || ended.End < lastQuiet):
			text := fmt.Sprintf(lost, f.id, read.Operation, "the rotation has ended")
			a.report(checker, text, firstShown[s.material], rotation, ended, read)
		case !mayBeDelayed && read.End < f.knownUntil && rotation.End < lastQuiet:
			text := fmt.Sprintf(lost, f.id, read.Operation, `the mark "quiet"`)
			a.report(converged, text, firstShown[s.material], rotation, read)
		}
	}
}

// endsAtOnce reports whether a rotation has ended when it is acknowledged. That is so if it has no
// replica to wait for, and no lag profile has given it, or an earlier one that it joins, a duration.
func (a *analysis) endsAtOnce(f *family, rotation *request) bool {
	return a.detailed && rotation.End < min(f.knownUntil, a.firstLag, f.firstReplica())
}

// rotationEnd returns the first response that shows that a rotation has ended, or nil.
func (a *analysis) rotationEnd(f *family, rotation *request) *request {
	if a.endsAtOnce(f, rotation) {
		return rotation
	}
	for _, r := range f.requests {
		idle := r.Response.Rotation != nil && !r.Response.Rotation.InProgress
		if idle && r.Start > rotation.End && r.strong() && f.atPrimary(r) {
			return r
		}
	}
	return nil
}

// checkRotationsListed checks that ListKeyRotations has an item for each earlier one of rotations, which
// are in order of completion and have all ended at once.
func (a *analysis) checkRotationsListed(f *family, rotations []*request) {
	for _, r := range f.requests {
		if !r.op.shows(rotationList) || !r.ok() || r.laterPage || r.Response.More || r.End >= f.knownUntil {
			continue
		}
		due := countWhile(rotations, func(rotation *request) bool { return rotation.End < r.freshFrom })
		if listed := max(0, len(r.Response.Rotations)-f.earlierRotations()); listed < due {
			const lost = "an acknowledged rotation of key %s is lost: ListKeyRotations shows %d of %d"
			a.report(linearizable, fmt.Sprintf(lost, f.id, listed, due), append(rotations[:due:due], r)...)
		}
	}
}

// mayAbandon reports whether the rotation that r began can end without new material. That happens if a lag profile
// gives it a duration, in which pending imported material is deleted, or a new replica comes to lack it.
func (a *analysis) mayAbandon(f *family, r *request) bool {
	if !f.mayImport || r.End < min(a.firstLag, f.knownUntil) {
		return false
	}
	mayFollow := func(other *request) bool { return other.lastEffect() >= r.Start }
	addsReplica := slices.ContainsFunc(f.writes["ReplicateKey"], mayFollow)
	return f.knownUntil != never || addsReplica || len(f.writes["DeleteImportedKeyMaterial"]) > 0
}
