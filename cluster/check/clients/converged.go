package clients

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// checkConverged checks that the Regions agree about a multi-Region key once replication has finished,
// which the history records with the mark "quiet". From each such mark until the key may change again,
// every linearizable read must match the first of its kind, and every listed Region must have the key.
func (a *analysis) checkConverged(f *family) {
	if !f.multi {
		return
	}
	for i, quiet := range f.quietMarks {
		stable := interval{quiet.At, a.nextChange(f, quiet.At)}
		if i+1 < len(f.quietMarks) {
			stable.end = min(stable.end, f.quietMarks[i+1].At)
		}
		var firstDescribe, firstRotationStatus *request
		var absences []*request
		for _, r := range f.requests {
			switch {
			case r.Start < stable.start || r.End >= stable.end || !r.strong():
				continue
			case r.Code == kmsapi.NotFoundException && a.isConclusiveNotFound(r, r.key):
				absences = append(absences, r)
			case r.ok() && r.Operation == "DescribeKey":
				firstDescribe = cmp.Or(firstDescribe, r)
				a.checkTransientState(f, r, stable)
				a.compareMetadata(f, firstDescribe, r, quiet.Since)
			case r.ok() && showsRotation(r):
				firstRotationStatus = cmp.Or(firstRotationStatus, r)
				a.compareRotation(f, firstRotationStatus, r)
			default:
				continue
			}
			r.checked = true
			a.countOnce(converged, r)
		}
		for _, r := range absences {
			if firstDescribe != nil && lists(firstDescribe, r.Region) {
				text := fmt.Sprintf("%s and %s disagree about key %s after the mark \"quiet\": "+
					"the first lists a key in the second, which has none", firstDescribe.Region, r.Region, f.id)
				a.reportConflict(converged, text, firstDescribe, r)
			}
		}
	}
}

// nextChange returns when the key may change again after the mark "quiet" at time t.
func (a *analysis) nextChange(f *family, t int64) int64 {
	next := never
	note := func(iv interval) {
		if iv.end >= t {
			next = min(next, iv.start)
		}
	}
	for _, writes := range f.writes {
		for _, r := range writes {
			note(r.interval())
		}
	}
	for _, mark := range slices.Concat(a.clocks, a.restores, a.takeovers, a.bypassed[""], a.bypassed[f.id]) {
		note(interval{mark.At, max(mark.Until, mark.At)})
	}
	return next
}

// checkTransientState checks that r, a DescribeKey in the stable interval, shows neither Updating nor Creating.
// The exception is a key whose only material was lost with a Region's log. It cannot finish its creation, but then
// no Region can use it.
func (a *analysis) checkTransientState(f *family, r *request, stable interval) {
	state := r.Response.State
	if state != keystate.Updating && state != keystate.Creating {
		return
	}
	text := fmt.Sprintf("key %s is still %s in %s after the mark \"quiet\"", f.id, state, r.Region)
	if state == keystate.Updating || r.End < f.restored {
		a.report(converged, text, r)
		return
	}
	for _, use := range f.requests {
		isCurrent := use.Start >= stable.start && use.End < stable.end && use.strong()
		usesMaterial := use.Operation == "Encrypt" || use.Operation == "Decrypt"
		showsUsable := usesMaterial || use.Response.State == keystate.Enabled
		if isCurrent && use.ok() && showsUsable {
			a.report(converged, text+", although "+use.Region+" can use it", use, r)
			return
		}
	}
	r.excuse("a key is still Creating, but a restore may have lost its only material")
	a.stillCreating[f.id] = true
}

func (a *analysis) compareMetadata(f *family, first, r *request, since int64) {
	x, y := first.Response, r.Response
	property := ""
	switch {
	case x.Primary != y.Primary:
		property = "primary"
	case !slices.Equal(x.Replicas, y.Replicas):
		property = "replicas"
	case x.Material != y.Material && !a.mayRotateAfter(f, since, x.Material, y.Material):
		property = "key material"
	default:
		return
	}
	a.reportDisagreement(f, property, first, r)
}

// mayRotateAfter reports whether one of two materials may have become current after time t. The wait
// for convergence does not include the duration that a lag profile gives a rotation.
func (a *analysis) mayRotateAfter(f *family, t int64, materials ...string) bool {
	if a.firstLag > t || (f.creation != nil && len(f.writes["RotateKeyOnDemand"]) == 0) {
		return false
	}
	return slices.ContainsFunc(materials, func(material string) bool {
		seenBefore := func(r materialRead) bool { return r.material == material && r.req.End < t }
		return !slices.ContainsFunc(f.materials, seenBefore)
	})
}

func (a *analysis) compareRotation(f *family, first, r *request) {
	x, y := first.Response.Rotation, r.Response.Rotation
	if x.Enabled != y.Enabled || x.Days != y.Days {
		a.reportDisagreement(f, "automatic rotation", first, r)
	}
}

func (a *analysis) reportDisagreement(f *family, property string, first, second *request) {
	text := fmt.Sprintf("%s and %s disagree about the %s of key %s after the mark \"quiet\"",
		first.Region, second.Region, property, f.id)
	a.reportConflict(converged, text, first, second)
}

// checkRole checks that the waiting period for the deletion of a primary key does not begin while it has
// replicas. A violation shows either in one response, as a primary that is PendingDeletion and lists
// replicas, or in two, as a replica that still responds after its primary was PendingDeletion or deleted.
func (a *analysis) checkRole(f *family) {
	// An old recording from the gateway (anyClient) omits forced promotions, which can break the rule.
	if !f.multi || a.anyClient {
		return
	}
	const guarantee = "the waiting period of a primary begins only after its last replica is deleted, but key "
	lastShown := map[string]*request{} // by Region, the linearizable success that started last
	for _, r := range f.requests {
		last := lastShown[r.Region]
		if r.ok() && r.strong() && r.End < f.firstGap() && (last == nil || r.Start > last.Start) {
			lastShown[r.Region] = r
		}
	}
	for _, r := range f.requests {
		primaryIsWaiting := r.Response.State == keystate.PendingDeletion && r.Response.Primary == r.Region
		guaranteed := r.End < f.guaranteedUntil // no restore or forced promotion has happened yet
		if primaryIsWaiting && len(r.Response.Replicas) > 0 && guaranteed {
			a.report(replicated, guarantee+f.id+" is PendingDeletion in "+r.Region+" and has replicas", r)
		}
		if !a.showsNoReplicas(f, r) {
			continue
		}
		// r shows that the primary is waiting or deleted, so no later request may find the key in another Region.
		for _, region := range sortedKeys(lastShown) {
			if later := lastShown[region]; region != r.Region && later.Start > r.End {
				text := fmt.Sprintf("%s%s is %s in %s, and then still exists in %s",
					guarantee, f.id, cmp.Or(r.Response.State, "deleted"), r.Region, region)
				a.reportConflict(replicated, text, r, later)
			}
		}
	}
}

// showsNoReplicas reports whether r shows that the primary is in its waiting period or deleted, and no
// replica can have been added afterwards.
func (a *analysis) showsNoReplicas(f *family, r *request) bool {
	deleted := r.Code == kmsapi.NotFoundException && a.isConclusiveNotFound(r, r.key)
	if !deleted && r.Response.State != keystate.PendingDeletion {
		return false
	}
	mayPrecedeKey := f.creation != nil && r.Start <= f.creation.End
	if mayPrecedeKey || !r.strong() || r.End >= f.firstGap() || !f.atPrimary(r) {
		return false
	}
	mayFollow := func(other *request) bool { return !other.ok() || other.End >= r.Start }
	return !slices.ContainsFunc(f.writes["ReplicateKey"], mayFollow)
}
