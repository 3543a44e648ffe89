package clients

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// checkDecrypts checks each request that presents a ciphertext, signature or MAC that another request of
// the history, its origin, produced. If it goes to the right key and algorithm (mustAccept), it must not
// be rejected as invalid or yield another plaintext. Other errors prove nothing, and do not count as
// checked.
func (a *analysis) checkDecrypts() {
	for _, r := range a.requests {
		origin := a.origins[cmp.Or(r.Request.Blob, r.Request.Signature)]
		if origin == nil || origin == r {
			continue
		}
		want := a.plaintextOf(origin)
		plaintextDiffers := want != "" && r.Response.Plain != "" && r.Response.Plain != want // "" is unknown
		rejection := a.describeRejection(origin, r)
		switch {
		case r.ok() && plaintextDiffers && a.mustAccept(origin, r):
			a.report(decrypts, "a ciphertext decrypted to the wrong plaintext", origin, r)
		case r.ok(): // passes
		case rejection == "" || !a.mustAccept(origin, r):
			continue
		case a.mayAwaitMaterial(origin, r):
			r.excuse("after a takeover, a Region may lack another's key material until they have converged")
			continue
		case mayHaveErasedOnlyCopy(origin, r) && !a.materialSurvived(origin, r):
			r.excuse("a takeover may have erased the only copy of the key material")
			continue
		case mayHaveDeletedPending(origin, r):
			r.excuse("a client may have deleted the imported material before the Region learned of its rotation")
			continue
		default:
			a.report(decrypts, rejection, origin, r)
		}
		r.checked = true
		a.counts[decrypts]++
	}
}

// describeRejection returns the violation to report if r rejected the output of origin as invalid, and otherwise "".
func (a *analysis) describeRejection(origin, r *request) string {
	switch {
	case r.Code == kmsapi.InvalidCiphertextException:
		return "a ciphertext must decrypt wherever its key is usable, but " +
			r.Operation + " rejected a valid ciphertext as invalid"
	case r.Code == kmsapi.IncorrectKeyException && origin.key != nil && a.namesKeyOf(origin, r):
		return "a ciphertext must decrypt wherever its key is usable, but " +
			"Decrypt rejected one of the key that it named as that of another key"
	case r.Code == kmsapi.KMSInvalidSignatureException || r.Code == kmsapi.KMSInvalidMacException:
		return "a signature or MAC must be valid wherever its key is usable, but " +
			r.Operation + " rejected one that the key had produced"
	}
	return ""
}

// mayAwaitMaterial reports whether a takeover may have kept the material of origin from reaching the Region of r.
func (a *analysis) mayAwaitMaterial(origin, r *request) bool {
	f := origin.key.family
	return r.Region != origin.Region && r.End >= f.guaranteedUntil && r.freshFrom < a.rejoinedAt(f, r.End)
}

// rejoinedAt returns when the Regions had converged after all takeovers of the key that began by time t, or never.
func (a *analysis) rejoinedAt(f *family, t int64) int64 {
	lastTakeover := always
	for _, mark := range a.takeovers {
		if mark.At <= t && (mark.Key == "" || mark.Key == f.id) {
			lastTakeover = max(lastTakeover, mark.Until)
		}
	}
	for _, quiet := range f.quietMarks {
		// A Region that was declared lost cannot rejoin while it is stopped or cut off.
		if quiet.Since >= lastTakeover && !anyOverlaps(a.disruptions, interval{quiet.At, quiet.At}) {
			return quiet.At
		}
	}
	return never
}

// materialSurvived reports whether the history shows that the material of origin outlasted the takeovers before r.
func (a *analysis) materialSurvived(origin, r *request) bool {
	f := origin.key.family
	rejoined := a.rejoinedAt(f, r.End)
	if r.freshFrom < rejoined {
		return false
	}
	if !f.mayImport && origin.End < f.guaranteedUntil { // every Region had it before the first takeover
		return true
	}
	return slices.ContainsFunc(f.requests, func(use *request) bool {
		usesMaterial := use == origin || a.origins[cmp.Or(use.Request.Blob, use.Request.Signature)] == origin
		mayBeReimported := f.mayImport && use.End >= r.freshFrom
		return usesMaterial && use.ok() && use.freshFrom >= rejoined && use.End < f.restored && !mayBeReimported
	})
}

// mayHaveErasedOnlyCopy reports whether the Region that served origin may have erased the material before r. After a
// takeover, no other Region need have had it. A Region erases imported material when it rejoins under a key record
// that lacks it, and any material when its key is deleted, which can then be replicated again.
func mayHaveErasedOnlyCopy(origin, r *request) bool {
	m := origin.key
	switch {
	case r.End < m.family.guaranteedUntil:
		return false
	case m.family.mayImport && !m.family.sharedOnlyImport(origin.End):
		return true
	case r.End < m.deletionDue:
		return false
	case r.Region != origin.Region:
		return true
	}
	// In a split brain, the other primary can replicate the key even before it is deleted here.
	recreates := func(other *request) bool {
		return other.Start <= r.End && other.lastEffect() >= m.family.guaranteedUntil
	}
	return r.End >= m.family.knownUntil || slices.ContainsFunc(m.replications(), recreates)
}

// sharedOnlyImport reports whether the key had only one imported material until time t, and every Region had it before
// the first takeover. Every key record then lists that material.
func (f *family) sharedOnlyImport(t int64) bool {
	addsMaterial := func(r *request) bool { return r.Request.NewMaterial && r.Start <= t }
	if len(f.imports) == 0 || t >= f.knownUntil || slices.ContainsFunc(f.writes["ImportKeyMaterial"], addsMaterial) {
		return false
	}
	if len(f.start.storedMaterials()) > 1 {
		return false
	}
	precedesTakeover := func(r *request) bool { return r.ok() && r.End < f.guaranteedUntil }
	for _, m := range f.members {
		if !slices.ContainsFunc(m.writesIn("ImportKeyMaterial"), precedesTakeover) {
			return false
		}
	}
	return true
}

// mayHaveDeletedPending reports whether a client may have deleted the imported material of origin in the Region of r,
// and not imported it again. Until that Region learns of the rotation, the material is only pending there, so the key
// stays usable without it.
func mayHaveDeletedPending(origin, r *request) bool {
	f := origin.key.family
	if r.Region == origin.Region || !f.mayNeedSeveral(origin.End) {
		return false
	}
	for _, deletion := range f.writes["DeleteImportedKeyMaterial"] {
		if deletion.Region != r.Region || deletion.Start > r.End {
			continue
		}
		undoes := func(other *request) bool {
			sameCopy := other.Region == r.Region && other.Response.Material == deletion.Response.Material
			return other.ok() && sameCopy && deletion.End < other.Start && other.End < r.Start
		}
		if !deletion.ok() || !slices.ContainsFunc(f.writes["ImportKeyMaterial"], undoes) {
			return true
		}
	}
	return false
}

// namesKeyOf reports whether r is a Decrypt that names, by ID or ARN, the key that served origin.
func (a *analysis) namesKeyOf(origin, r *request) bool {
	f := origin.key.family
	account, local := r.scope()
	return a.detailed && r.Operation == "Decrypt" && local && account == f.owner && r.Request.Key == f.id
}

// plaintextOf returns the hash of the plaintext that r encrypted, or "" if it is unknown.
func (a *analysis) plaintextOf(r *request) string {
	for r != nil && r.Operation == "ReEncrypt" {
		source := a.origins[r.Request.Blob]
		if source != nil && source.End >= r.End { // only in an edited history
			return ""
		}
		r = source
	}
	if r == nil {
		return ""
	}
	return cmp.Or(r.Request.Plain, r.Response.Plain)
}

// mustAccept reports whether r presents the output of origin to the key and the algorithm that
// produced it, and the key must still have that material.
func (a *analysis) mustAccept(origin, r *request) bool {
	if origin.key == nil {
		return false
	}
	f := origin.key.family
	switch {
	case r.End >= f.restored:
		return false
	case r.Region != origin.Region && (f.guaranteedUntil == always || (!f.multi && a.detailed)):
		return false // the Region may have another key with a chosen ID
	case r.Request.Signature != "" || r.Request.Algorithm != "":
		sameKey := r.key != nil && r.key.family == f && r.Operation != "ReEncrypt"
		// The algorithm of a ReEncrypt is that of its source, so that of its output is unknown.
		return sameKey && r.Request.Algorithm == origin.Request.Algorithm && origin.Operation != "ReEncrypt"
	case a.unmarked: // the algorithms were not recorded, and only an asymmetric one needs a KeyId
		return r.Operation == "Decrypt" && r.Request.Key+r.Request.Alias == "" && f.symmetric
	case origin.Operation == "ReEncrypt": // its algorithm is that of the source
		return origin.Response.Material != ""
	}
	return origin.Request.Algorithm == ""
}
