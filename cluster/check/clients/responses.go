package clients

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file checks each response against its own request, its row in the table of operations, and the kind of its
// key. None of that depends on the order of the requests.

// checkResponse runs the checks of this file on r.
func (a *analysis) checkResponse(r *request) {
	if r.Outcome == history.Unknown || operations[r.Operation] == nil || a.mayBeInjected(r) {
		return
	}
	a.countOnce(responses, r)
	checks := []func(*request) string{a.wrongError, a.wrongKindError}
	if r.ok() {
		checks = []func(*request) string{wrongKey, a.wrongState, a.wrongEcho, a.wrongKind, a.wrongMaterial}
	}
	for _, check := range checks {
		if problem := check(r); problem != "" {
			a.report(responses, r.Operation+" "+problem, r)
		}
	}
}

// mayBeInjected reports whether r is an error that a fault rule may have returned, in a recording that does not show
// which requests the rules hit.
func (a *analysis) mayBeInjected(r *request) bool {
	return !r.ok() && !a.knowsHits && anyOverlaps(a.rules, r.interval())
}

// wrongKey checks that a response is about the key that its request names.
func wrongKey(r *request) string {
	named, shown := r.keyName(), r.Response.Key
	switch {
	case r.op.names == byID && r.Request.Alias != "" && !r.op.changes(aliases):
		return "succeeded, although it does not accept an alias in place of a key"
	case r.op.names == noKey || named == "":
		return ""
	case shown != "" && !mayName(named, shown):
		return fmt.Sprintf("of key %s returned key %s", named, shown)
	}
	for _, alias := range sortedKeys(r.Response.Aliases) {
		if target := r.Response.Aliases[alias]; !mayName(named, target) {
			return fmt.Sprintf("of key %s returned %s, which names key %s", named, alias, target)
		}
	}
	for _, id := range r.Response.Grants {
		if r.Request.Grant != "" && id != r.Request.Grant {
			return fmt.Sprintf("of grant %s returned grant %s", r.Request.Grant, id)
		}
	}
	return ""
}

// mayName reports whether name is a key's ID, or the chosen ID from which that was derived.
func mayName(name, id string) bool {
	return name == id || customkey.ID(name, false) == id || customkey.ID(name, true) == id
}

// wrongState checks that the key state in a response fits the operation and the rest of the response.
func (a *analysis) wrongState(r *request) string {
	name := r.Response.State
	shown := statesNamed(name)
	possible := existing
	if r.op.leaves != 0 {
		possible = r.op.leaves
	}
	if r.key != nil && !r.key.family.multi {
		possible &^= creating | updating | awaitingReplicas
	}
	showsKind := a.detailed && r.op.shows(keyKind)
	if showsKind && r.Response.Origin != external {
		possible &^= pendingImport
	} else if showsKind && r.op.effect == create {
		possible = pendingImport
	}
	switch {
	case name == "" && a.detailed && (r.op.leaves != 0 || showsKind):
		return "returned no key state"
	case name == "":
	case shown&possible == 0 && r.op.leaves != 0:
		return fmt.Sprintf("returned the key state %s, but it leaves this key %v", name, possible)
	case shown&possible == 0:
		return fmt.Sprintf("returned the key state %s, which this kind of key cannot have", name)
	case name == keystate.Unavailable && showsKind && new(kindOf(&r.Response)).isInKMS():
		return "returned the key state Unavailable, which only a key in a custom key store can have"
	case shown == awaitingReplicas && !a.mayHaveReplicas(r):
		return "returned the key state PendingReplicaDeletion, which only a primary key with replicas can have"
	}
	return ""
}

// mayHaveReplicas reports whether the key that r is about may be a primary with replicas.
func (a *analysis) mayHaveReplicas(r *request) bool {
	if r.key == nil || a.anyClient || r.End >= r.key.family.guaranteedUntil {
		return true
	}
	f := r.key.family
	isReplica := r.Response.Primary != "" && r.Response.Primary != r.Region
	return !isReplica && (r.End >= min(f.knownUntil, f.firstReplica()) || f.mayPrecedeStart(r))
}

// wrongEcho checks the fields of a response that follow from its request.
func (a *analysis) wrongEcho(r *request) string {
	createsKey := r.op.effect == create || r.Operation == "ReplicateKey"
	// Another AWS service stands in for a Decrypt with a dry run, which then succeeds without a plaintext.
	standsIn := r.Operation == "Decrypt" && r.Response.Plain == ""
	switch {
	case !a.detailed:
	case r.Request.DryRun && !standsIn:
		return "succeeded, although DryRun was set"
	case r.op.shows(keyID) && r.Response.Key == "":
		return "returned no key ID"
	case createsKey && r.Response.Description != r.Request.Description:
		return fmt.Sprintf("returned the description %q instead of %q", r.Response.Description, r.Request.Description)
	case r.op.effect == create && r.Response.MultiRegion != r.Request.MultiRegion:
		return fmt.Sprintf("with MultiRegion=%t returned MultiRegion=%t", r.Request.MultiRegion, r.Response.MultiRegion)
	case r.op.effect == create && a.identifiesWrites &&
		(r.Response.Spec != r.Request.Spec || r.Response.Usage != r.Request.Usage):
		return fmt.Sprintf("of a %s key for %s returned %v",
			cmp.Or(r.Request.Spec, "SYMMETRIC_DEFAULT"), cmp.Or(r.Request.Usage, encryption), new(kindOf(&r.Response)))
	case r.op.effect == create && r.Response.MultiRegion && r.Response.Primary != r.Region:
		return fmt.Sprintf("in %s returned a key whose primary is in %s", r.Region, r.Response.Primary)
	case r.Operation == "ReplicateKey" && !slices.Contains(r.Response.Replicas, r.Request.ToRegion):
		return "returned no replica in " + r.Request.ToRegion
	case r.op.changes(importedMaterials) && r.Request.Material != "" && r.Response.Material != r.Request.Material:
		return fmt.Sprintf("of material %.12s returned material %.12s", r.Request.Material, r.Response.Material)
	}
	return ""
}

// kindIn returns the kind of the key that r is about, or nil if that is unknown.
func kindIn(r *request) *kind {
	if r.key == nil {
		return nil
	}
	return r.key.family.kindAt(r)
}

// wrongKind checks that the key of a successful request supports the operation, and has not changed its kind.
func (a *analysis) wrongKind(r *request) string {
	k := kindIn(r)
	switch {
	case k == nil:
	case !k.hasUsage(r.op) || !k.supports(r.op):
		return fmt.Sprintf("succeeded, although %s is %v", r.key, k)
	case r.op.shows(keyKind) && kindOf(&r.Response) != *k:
		return fmt.Sprintf("showed %s to be %v, but it is %v", r.key, new(kindOf(&r.Response)), k)
	}
	return ""
}

// wrongMaterial checks that a key has the imported material that a successful request needs or shows.
func (a *analysis) wrongMaterial(r *request) string {
	if r.key == nil || !r.key.family.imported || !r.key.family.knowsImports(r.End) {
		return ""
	}
	f := r.key.family
	material := r.currentMaterial()
	mayBeCurrent := func(im *importedMaterial) bool {
		return (im.id == material || im.id == unseenMaterial) && im.permanent <= r.End
	}
	switch {
	case r.op.effect == importMaterial && !r.Request.NewMaterial && !f.mayReimport(r):
		return fmt.Sprintf("accepted material %.12s, which had not been added to %s", r.Response.Material, r.key)
	case r.op.changes(currentMaterial) && !f.mayNeedSeveral(r.End):
		return fmt.Sprintf("succeeded, although no new material had been imported into %s", r.key)
	case material != "" && !slices.ContainsFunc(f.imports, mayBeCurrent):
		return fmt.Sprintf("showed material %.12s as current, but no import and rotation made it so", material)
	}
	return ""
}

// wrongError checks that an operation can return an error at all.
func (a *analysis) wrongError(r *request) string {
	mayBeSuspended := len(a.restores)+len(a.takeovers) > 0
	if r.key != nil {
		mayBeSuspended = r.key.family.mayBeSuspended(r.End)
	}
	isStateError := r.Code == kmsapi.KMSInvalidStateException
	switch {
	case a.unmarked: // the errors of the earliest releases differ
	case isStateError && mayBeSuspended:
	case !r.mayFailWith():
		return fmt.Sprintf("failed with %s, which AWS declares neither for it nor for all operations", r.Code)
	case r.Code == kmsapi.DryRunOperationException && !r.Request.DryRun && a.detailed:
		return "failed with DryRunOperationException, although DryRun was not set"
	case isStateError && r.op.accepted() == existing:
		return "failed with KMSInvalidStateException, although every key state allows it"
	case r.Code == kmsapi.DisabledException && r.op.accepted()&disabled != 0:
		return "failed with DisabledException, although it accepts a disabled key"
	}
	return ""
}

// wrongKindError checks the errors that say that an operation does not apply to a key. It marks one as unjudged if it
// may have a cause that the recording does not show.
func (a *analysis) wrongKindError(r *request) string {
	k := kindIn(r)
	var applies, hasOtherCause bool
	switch r.Code {
	case kmsapi.InvalidKeyUsageException:
		applies = k != nil && k.hasUsage(r.op)
		hasOtherCause = k != nil && (!k.isSymmetric() || r.Request.Algorithm != "") // the algorithm may not fit
	case kmsapi.UnsupportedOperationException:
		applies = k != nil && k.supports(r.op)
		hasOtherCause = r.op.supports == nil
		if applies && r.op.primaryOnly && !r.key.family.isSurelyPrimary(r) {
			return ""
		}
	default:
		return ""
	}
	switch {
	case k != nil && !applies:
	case k == nil || hasOtherCause || r.isOpaque():
		r.excuse(unknownCause(r.Code))
	default:
		return fmt.Sprintf("failed with %s, although %s is %v", r.Code, r.key, k)
	}
	return ""
}

func unknownCause(code string) string {
	return code + " may have a cause that the recording does not show"
}
