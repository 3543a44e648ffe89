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
		origin := a.origins[cmp.Or(r.Ask.Blob, r.Ask.Signature)]
		if origin == nil || origin == r {
			continue
		}
		want := a.plaintextOf(origin)
		plaintextDiffers := want != "" && r.Answer.Plain != "" && r.Answer.Plain != want // "" is unknown
		switch {
		case r.ok() && plaintextDiffers && a.mustAccept(origin, r):
			a.report(decrypts, "a ciphertext decrypted to the wrong plaintext", origin, r)
		case r.ok(): // passes
		case !a.mustAccept(origin, r) || mayHaveErasedOnlyCopy(origin, r):
			continue
		case r.Code == kmsapi.InvalidCiphertextException:
			a.report(decrypts, "a ciphertext must decrypt wherever its key is usable, but "+
				r.Operation+" rejected a valid ciphertext as invalid", origin, r)
		case r.Code == kmsapi.IncorrectKeyException && a.namesKeyOf(origin, r):
			a.report(decrypts, "a ciphertext must decrypt wherever its key is usable, but "+
				"Decrypt rejected one of the key that it named as that of another key", origin, r)
		case r.Code == kmsapi.KMSInvalidSignatureException || r.Code == kmsapi.KMSInvalidMacException:
			a.report(decrypts, "a signature or MAC must be valid wherever its key is usable, but "+
				r.Operation+" rejected one that the key had produced", origin, r)
		default:
			continue
		}
		r.judged = true
		a.counts[decrypts]++
	}
}

// mayHaveErasedOnlyCopy reports whether the Region that served origin may have erased the material before r. After a
// takeover, no other Region need have had it. A Region erases imported material when it rejoins under a key record
// that lacks it, and any material when its key is deleted, which can then be replicated again.
func mayHaveErasedOnlyCopy(origin, r *request) bool {
	m := origin.key
	switch {
	case r.End < m.family.guaranteedUntil:
		return false
	case m.family.mayImport:
		return true
	case r.End < m.deletionDue:
		return false
	}
	// In a split brain, the other primary can replicate the key even before it is deleted here.
	recreates := func(w *request) bool { return w.Start <= r.End && w.lastEffect() >= m.family.guaranteedUntil }
	return r.End >= m.family.knownUntil || slices.ContainsFunc(m.replications(), recreates)
}

// namesKeyOf reports whether r is a Decrypt that names, by ID or ARN, the key that served origin.
func (a *analysis) namesKeyOf(origin, r *request) bool {
	f := origin.key.family
	account, local := r.scope()
	return a.detailed && r.Operation == "Decrypt" && local && account == f.owner && r.Ask.Key == f.id
}

// plaintextOf returns the hash of the plaintext that r encrypted, or "" if it is unknown.
func (a *analysis) plaintextOf(r *request) string {
	for r != nil && r.Operation == "ReEncrypt" {
		source := a.origins[r.Ask.Blob]
		if source != nil && source.End >= r.End { // only in an edited history
			return ""
		}
		r = source
	}
	if r == nil {
		return ""
	}
	return cmp.Or(r.Ask.Plain, r.Answer.Plain)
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
	case r.Region != origin.Region && (r.End >= f.guaranteedUntil || (!f.multi && a.detailed)):
		return false // the Region may lack the material, or have another key with a chosen ID
	case r.Ask.Signature != "" || r.Ask.Algorithm != "":
		sameKey := r.key != nil && r.key.family == f && r.Operation != "ReEncrypt"
		// The algorithm of a ReEncrypt is that of its source, so that of its output is unknown.
		return sameKey && r.Ask.Algorithm == origin.Ask.Algorithm && origin.Operation != "ReEncrypt"
	case a.unmarked: // the algorithms were not recorded, and only an asymmetric one needs a KeyId
		return r.Operation == "Decrypt" && r.Ask.Key+r.Ask.Alias == "" && f.symmetric
	case origin.Operation == "ReEncrypt": // its algorithm is that of the source
		return origin.Answer.Material != ""
	}
	return origin.Ask.Algorithm == ""
}
