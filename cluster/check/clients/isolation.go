package clients

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file checks that accounts, Regions and resets keep their keys apart, and that a ciphertext is bound to its key
// and its encryption context.

// checkScope checks that a request stayed in the account and the Region that it named.
func (a *analysis) checkScope(r *request) {
	if r.Outcome == history.Unknown || !a.detailed || a.mayBeInjected(r) {
		return
	}
	named, err := arn.Parse(r.Request.SentID)
	isARN := err == nil && named.Form.IsARN()
	var problem string
	switch {
	case isARN && named.Region != r.Region:
		problem = a.wrongForOtherRegion(r, named.Region)
	case isARN && named.Account != r.account() && r.Code == kmsapi.NotFoundException:
		problem = a.revealsAbsence(r, named.Account)
	case r.wasAuthorized() && (r.key != nil || r.op.shows(keyList|aliases|grants)):
		problem = a.wrongOwner(r)
	default:
		return
	}
	a.countOnce(isolation, r)
	if problem != "" {
		a.report(isolation, r.Operation+" "+problem, r)
	}
}

// wrongForOtherRegion checks a request with the ARN of another Region's key or alias, which its own Region cannot find.
func (a *analysis) wrongForOtherRegion(r *request, region string) string {
	// These may fail because of their ciphertext's key, or their alias's old target, before they look at the ARN.
	hasOtherKey := r.Request.Blob != "" || r.Operation == "UpdateAlias"
	isNeverDenied := r.Caller == history.Root && a.fixedPrincipals
	switch {
	case r.Code == kmsapi.NotFoundException:
		r.checked = true
	case r.ok():
		return fmt.Sprintf("in %s succeeded, although it named a resource of %s", r.Region, region)
	case hasOtherKey:
	case r.wasAuthorized(), r.Code == kmsapi.AccessDeniedException && isNeverDenied:
		return fmt.Sprintf("in %s failed with %s, although it named a resource of %s", r.Region, r.Code, region)
	}
	return ""
}

// revealsAbsence checks a NotFoundException for an ARN of another account. KMS denies such a request instead, so that
// the caller cannot learn which keys exist.
func (a *analysis) revealsAbsence(r *request, account string) string {
	mayBeAboutOther := r.Request.Blob != "" || (r.isOpaque() && (r.op.crossAccount || r.op.changes(aliases)))
	mayBeJustDeleted := anyOverlaps(a.advances, r.interval())
	if r.Caller == "" || r.SoftAuth || r.isService() || mayBeAboutOther || mayBeJustDeleted {
		return ""
	}
	return fmt.Sprintf("told account %s that a key or alias of account %s does not exist", r.account(), account)
}

// wrongOwner checks that an authorized request shows only what belongs to the account and the Region that it named.
func (a *analysis) wrongOwner(r *request) string {
	for _, id := range r.Response.Grants {
		if m := a.grantKeys[id]; m != nil && m.region != r.Region {
			return fmt.Sprintf("in %s showed a grant of %s", r.Region, m)
		}
	}
	isEnforced := r.Caller != "" && !r.SoftAuth && !r.isService()
	retiring, err := arn.ParsePrincipal(r.Request.Retiring)
	if r.op.shows(grants) && err == nil && retiring.Account != r.account() && isEnforced {
		return fmt.Sprintf("showed account %s the grants that %s may retire", r.account(), r.Request.Retiring)
	}
	if r.key == nil {
		return ""
	}
	account, _ := r.scope()
	owner := r.key.family.owner
	// A symmetric ciphertext names its own key, in whichever account. A bare key ID only confirms it.
	namesAccount := r.Request.SentID != "" || r.Request.Alias != "" || r.Operation != "Decrypt"
	switch {
	case r.Response.Key != "" && namesAccount && account != "" && owner != account:
		name := cmp.Or(r.Request.Alias, r.Request.Key, "a new key")
		return fmt.Sprintf("looked for %s in account %s, but returned key %s of account %s",
			name, account, r.Response.Key, owner)
	case owner != r.account() && !r.op.crossAccount && isEnforced:
		return fmt.Sprintf("does not work across accounts, but account %s used it on %s of account %s",
			r.account(), r.key, owner)
	}
	return ""
}

// checkUniqueKeys checks that a key whose ID the server generated exists only where it was created: in that account,
// in that Region unless it is a multi-Region key, and until the next reset. generated holds the CreateKey requests
// from before the last reset, by key ID, and gets the later ones.
func (a *analysis) checkUniqueKeys(generated map[string]*request) {
	if !a.extended { // the history does not say which IDs clients chose
		return
	}
	mayHaveChosen := map[string]bool{} // by account
	mayHaveCreated := map[string]bool{}
	current := map[string]bool{}        // the keys that were generated since the last reset
	firstShown := map[string]*request{} // by key ID
	for _, r := range a.requests {
		if r.Response.Key != "" {
			firstShown[r.Response.Key] = cmp.Or(firstShown[r.Response.Key], r)
		}
		switch {
		case strings.HasPrefix(r.Request.Alias, arn.AWSAliasPrefix), r.Operation == "ReEncrypt" && !r.ok():
			// The first use of an AWS managed key creates it. A recording omits the SourceKeyId of a ReEncrypt.
			mayHaveCreated[r.account()] = true
		case r.op.effect != create:
		case r.Outcome == history.Unknown:
			mayHaveCreated[r.account()] = true
			mayHaveChosen[r.account()] = mayHaveChosen[r.account()] || r.Request.Chosen
		case r.ok() && !r.Request.Chosen:
			a.checkNewID(r, firstShown[r.Response.Key])
			generated[r.Response.Key] = r
			current[r.Response.Key] = true
		}
	}
	for _, m := range a.members {
		f := m.family
		creation := generated[f.id]
		if creation == nil || len(f.writes["CreateKey"]) > 0 || len(m.gaps)+len(f.gaps) > 0 {
			continue
		}
		// A server with fixed IDs generates the same ones again after a reset.
		if mayHaveChosen[f.owner] || (!current[f.id] && mayHaveCreated[f.owner]) {
			continue
		}
		m.neverExists = true
		a.checkNeverSeen(m, creation, current[f.id])
	}
}

// checkNewID checks that the ID which CreateKey r generated was not in use. first is the first response with that ID.
func (a *analysis) checkNewID(r, first *request) {
	if first == nil || len(a.restores) > 0 {
		return
	}
	isRetry := r.Invocation != "" && r.Invocation == first.Invocation
	if first.End < r.Start && !isRetry {
		text := fmt.Sprintf("CreateKey returned key %s, which %s had already shown", r.Response.Key, first.Operation)
		a.report(isolation, text, first, r)
	}
}

// checkNeverSeen checks that no response shows key m, which creation has created elsewhere or before a reset.
func (a *analysis) checkNeverSeen(m *member, creation *request, sinceReset bool) {
	for _, s := range m.object.steps {
		if s.need == 0 || s.need&missing != 0 {
			continue
		}
		text := fmt.Sprintf("key %s was created in account %s in %s, but %s found it in account %s in %s",
			m.family.id, creation.account(), creation.Region, s.req.Operation, m.family.owner, m.region)
		if !sinceReset {
			text = fmt.Sprintf("a reset deleted key %s, but then %s found it in %s",
				m.family.id, s.req.Operation, m.region)
		}
		a.report(isolation, text, creation, s.req)
	}
}

// checkBinding checks a request that presents a ciphertext, signature or MAC. It may succeed only with the key, and
// with the encryption context or message, that produced it.
func (a *analysis) checkBinding(r *request) {
	presented := cmp.Or(r.Request.Blob, r.Request.Signature)
	if presented == "" || r.Request.DryRun || r.Outcome == history.Unknown {
		return
	}
	origin, similar := a.origins[presented], a.bareOrigins[r.Request.Bare]
	isRejected := r.Code == kmsapi.InvalidCiphertextException || r.Code == kmsapi.KMSInvalidSignatureException ||
		r.Code == kmsapi.KMSInvalidMacException
	switch {
	case origin != nil && r.ok():
		a.checkSameKey(origin, r)
	case origin != nil:
		return
	case similar != nil && r.ok():
		bound := "ciphertext with another encryption context"
		if r.Request.Signature != "" {
			bound = "signature or MAC for another message"
		}
		a.report(isolation, fmt.Sprintf("%s accepted a %s than that of %s", r.Operation, bound, similar.Operation),
			similar, r)
	case similar != nil && isRejected:
		r.checked = true
	case r.ok() || isRejected:
		r.excuse("the ciphertext, signature or MAC is not from this recording")
		return
	default:
		return
	}
	a.countOnce(isolation, r)
}

// checkSameKey checks that successful request r used the key and the material that produced the output of origin.
func (a *analysis) checkSameKey(origin, r *request) {
	used := r.key
	if r.Operation == "ReEncrypt" {
		used = a.sourceKey(r)
	}
	if origin.key == nil || used == nil || !a.detailed {
		return
	}
	f, other := origin.key.family, used.family
	// A symmetric ciphertext names its key. Any other output fits each key with the same material.
	mustBeSame := a.isSymmetric(r) || (a.hasOwnMaterial(f) && a.hasOwnMaterial(other))
	encrypted, decrypted := origin.Response.Material, r.Response.Material
	sameMaterial := encrypted == "" || decrypted == "" || encrypted == decrypted
	switch {
	case mustBeSame && (f.id != other.id || f.owner != other.owner):
		const text = "%s with %s accepted the output of %s"
		a.report(isolation, fmt.Sprintf(text, r.Operation, used, origin.key), origin, r)
	case r.Operation == "Decrypt" && f == other && r.End < f.knownUntil && !sameMaterial:
		const text = "Decrypt returned material %.12s for a ciphertext under material %.12s"
		a.report(decrypts, fmt.Sprintf(text, decrypted, encrypted), origin, r)
	}
}

// hasOwnMaterial reports whether the server generated the key's material, so that no other key has it.
func (a *analysis) hasOwnMaterial(f *family) bool {
	return a.extended && f.creation != nil && !f.creation.Request.Chosen && f.creation.Response.Origin == ""
}
