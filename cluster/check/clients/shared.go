package clients

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file derives the steps of the properties that the Regions of a multi-Region key share.
//
// Only the primary writes them, so each is one register for all Regions. What the acting primary shows
// is linearizable. A replica shows a lagging view: some earlier value, never older than what it has
// shown before, and the current one after the mark "quiet". A single-Region key is its own primary.

func (a *analysis) addSharedSteps(f *family) {
	if f.multi {
		a.addPrimarySteps(f)
		a.addMemberSteps(f)
	}
	for _, r := range f.requests {
		if r.ok() || r.mayWrite() {
			a.addRotationSteps(f, r)
			a.addMaterialRead(f, r)
		}
	}
}

func (a *analysis) sharedObject(f *family, name, property string) *object {
	initial := anyValue
	if f.creation != nil {
		initial = unset
	}
	name += " of key " + f.id
	if !f.multi {
		name += " in " + f.region
	}
	return a.newObject(object{name: name, property: property, initial: initial, shared: f.multi, gaps: f.gaps})
}

// quietBefore returns the time of the last mark "quiet" before t that applies to the key.
func (f *family) quietBefore(t int64) int64 {
	n := countWhile(f.quietMarks, func(quiet history.Mark) bool { return quiet.At <= t })
	if n == 0 {
		return always
	}
	return f.quietMarks[n-1].At
}

// convergedBefore returns the last time before t at which the Regions are known to have agreed about the key.
func (f *family) convergedBefore(t int64) int64 {
	if f.start == nil {
		return f.quietBefore(t)
	}
	return max(f.quietBefore(t), f.start.End+1)
}

// provesPrimary reports whether r itself shows that its Region acted as the primary. The roles that a
// Region shows while it is Updating may be those of a handoff that is later aborted.
func (f *family) provesPrimary(r *request) bool {
	if r.op.primaryOnly {
		return r.ok()
	}
	return r.Response.Primary == r.Region && !f.mayBeHandingOff(r)
}

// mayBeHandingOff reports whether r may show the roles of an unfinished handoff.
func (f *family) mayBeHandingOff(r *request) bool {
	return r.Response.State == keystate.Updating || (f.mayImport && r.Response.State == keystate.PendingImport)
}

// atPrimary reports whether r was served by the acting primary.
func (f *family) atPrimary(r *request) bool {
	if !f.multi || f.provesPrimary(r) {
		return true
	}
	tenure, known := f.primaryPeriods[r.Region]
	if known && tenure.start < r.Start && r.End < tenure.end {
		return true
	}
	region, ok := f.primary.onlyValue(r.interval())
	return ok && region == r.Region
}

// isSurelyPrimary reports whether the Region of r must have accepted a request that only the primary does.
func (f *family) isSurelyPrimary(r *request) bool {
	isStale := r.freshFrom < r.Start
	return !f.multi || (!isStale && !f.mayBeSuspended(r.End) && f.atPrimary(r))
}

// Values of readStep's parameter atPrimary.
const (
	servedByPrimary = true
	mayBeByReplica  = false
)

// readStep returns the step of a response that shows a shared property.
func (f *family) readStep(r *request, atPrimary bool) step {
	s := stepOf(r)
	if !f.multi {
		return s
	}
	s.monotonicInRegion = r.strong()
	if !atPrimary || !r.strong() {
		s.lagging = true
		s.freshFrom = always
		if r.strong() {
			s.freshFrom = min(f.convergedBefore(r.Start), r.Start-1)
		}
	}
	return s
}

func (a *analysis) addPrimarySteps(f *family) {
	f.primary = a.sharedObject(f, "the primary", "the primary")
	a.addHandoffs(f)
	for _, r := range f.requests {
		switch {
		case !r.ok():
		case r.Operation == "CreateKey":
			f.primary.add(stepOf(r).writing(r.Region))
		case f.provesPrimary(r):
			f.primary.add(f.readStep(r, servedByPrimary).reading(is(r.Region)))
		case r.Response.Primary != "":
			s := f.readStep(r, mayBeByReplica)
			s.monotonicInRegion = s.monotonicInRegion && !f.mayBeHandingOff(r)
			f.primary.add(s.reading(is(r.Response.Primary)))
		}
	}
	if f.origin() == nil {
		a.ignorePrimaryUntilConverged(f)
		f.findPrimaryPeriods()
	}
}

// findPrimaryPeriods finds when each Region must have been the primary of a key with an unknown starting state, so that
// its reads of the other shared properties must be current.
//
// A handoff from before the history can take the role away, but only a later request can return it. Until the first
// such request, a Region is therefore the primary between any two responses that prove it. If DescribeKey proves it,
// no handoff is in progress, so the Region also stays the primary.
func (f *family) findPrimaryPeriods() {
	limit := min(f.firstHandoff, f.firstGap())
	f.primaryPeriods = map[string]interval{}
	for _, r := range f.requests {
		if r.End >= limit || !r.strong() || !f.provesPrimary(r) {
			continue
		}
		tenure, known := f.primaryPeriods[r.Region]
		if !known {
			tenure = interval{r.End, r.End}
		}
		tenure.end = max(tenure.end, r.Start)
		if r.Operation == "DescribeKey" {
			tenure.end = limit
		}
		f.primaryPeriods[r.Region] = tenure
	}
}

// ignorePrimaryUntilConverged leaves the primary of a key with an unknown starting state unjudged until the Regions
// first converge. Before that, requests from before the history can move it, and no response needs to show them.
func (a *analysis) ignorePrimaryUntilConverged(f *family) {
	converged := never
	if len(f.quietMarks) > 0 {
		converged = f.quietMarks[0].At
	}

	var checked []*step
	shown := map[string]bool{} // the Regions that were, or were to become, the primary
	for _, s := range f.primary.steps {
		if s.read != nil {
			shown[s.read.value] = true
		}
		switch {
		case s.gap || s.start >= converged || !s.req.ok(): // a write without a response can take effect later
			checked = append(checked, s)
		case s.write != nil:
			shown[*s.write] = true
			s.req.excuse("the key's primary is unknown until the Regions converge")
		}
	}
	if len(shown) > 1 && len(checked) < len(f.primary.steps) {
		a.noteUnknownStart(f, "which Region is its primary is unknown until the Regions converge")
	}
	f.primary.steps = checked
}

// addHandoffs models each UpdatePrimaryRegion as a write to f.primary, the register that holds the key's
// primary Region.
//
// The move, called a handoff, continues after the response, so the write lasts until the handoff is known
// to be over. The write is optional (it happens at any later time, or never) if the handoff may have been
// aborted, or if the request may only have joined a handoff that another request began.
func (a *analysis) addHandoffs(f *family) {
	// By old primary, its responses that rule out the state Updating, and so show that a handoff is over.
	notUpdating := map[*member]witnessList{}
	rulesOutUpdating := func(s *step) bool { return s.need&updating == 0 }
	busyUntil := map[string]int64{} // by target Region, the latest end of the handoffs so far
	mayAwait := map[string]bool{}   // the Regions that may still await a handoff that was aborted
	requests := slices.Clone(f.writes["UpdatePrimaryRegion"])
	slices.SortStableFunc(requests, byStart)
	for i, r := range requests {
		oldPrimary, target := r.key, r.Request.ToRegion
		if target == "" {
			continue
		}
		earlierEnd, hasEarlier := busyUntil[target]
		hasNext := i+1 < len(requests)
		overlapsEarlier := hasEarlier && earlierEnd >= r.Start
		overlapsNext := hasNext && requests[i+1].Start <= r.End
		// r may have joined the handoff of an overlapping request, or one that no request of the history began.
		mayJoin := overlapsEarlier || overlapsNext || f.mayJoinUnseen(r)
		if target == r.Region { // the primary does not move, and a replica accepts this only during a handoff to it
			if r.ok() && !mayJoin && !mayAwait[target] {
				f.primary.add(stepOf(r).reading(is(r.Region)))
			}
			continue
		}
		if _, ok := notUpdating[oldPrimary]; !ok {
			notUpdating[oldPrimary] = oldPrimary.witnesses(rulesOutUpdating)
		}
		write := stepOf(r).writing(target)
		write.end = f.handoffEnd(r, notUpdating[oldPrimary])
		busyUntil[target] = max(earlierEnd, write.end)

		// Only the primary can begin a handoff, so a request that began one also reads the register. With
		// imported key material that is never certain: the state PendingImport can hide a handoff in progress.
		beganHandoff := r.ok() && !mayJoin && !f.mayImport
		if beganHandoff {
			f.primary.add(stepOf(r).reading(is(r.Region)))
		}
		if mayJoin || a.mayAbort(f, r, write.interval) {
			beforeNext := interval{write.end, never}
			if hasNext {
				beforeNext.end = requests[i+1].Start
			}
			if f.showsPrimaryIn(r.Region, beforeNext) { // so would a wrong refusal
				r.excuse("UpdatePrimaryRegion did not move the primary, but the handoff may have been aborted")
			}
			mayAwait[target] = true
			write.optional = true
			write.end = r.End // an optional write can still take effect after its end
		}
		f.primary.add(write)

		// The first response that shows a successful handoff to be over must not show the old primary in its role.
		// That is checked by a read at over.end+1, just after it, unless the next handoff may have begun by then.
		over := notUpdating[oldPrimary].after(r.End)
		overBeforeNext := over != nil && (!hasNext || requests[i+1].Start > over.end+1)
		if !write.optional && overBeforeNext {
			f.addPrimaryAfterHandoff(r.Region, over)
		}
	}
}

// showsPrimaryIn reports whether a linearizable response that ended during iv shows region acting as the primary.
func (f *family) showsPrimaryIn(region string, iv interval) bool {
	first := countWhile(f.requests, func(r *request) bool { return r.End < iv.start })
	for _, r := range f.requests[first:] {
		if r.End > iv.end {
			break
		}
		if r.Region == region && r.strong() && f.provesPrimary(r) {
			return true
		}
	}
	return false
}

// addPrimaryAfterHandoff exposes a violation in which the old primary still acts as the primary in over,
// the response that shows the end of a handoff that must have succeeded. That response overlaps the
// handoff's write and could be linearized before it, so it is repeated as a linearizable read just after.
func (f *family) addPrimaryAfterHandoff(oldPrimary string, over *step) {
	if !f.provesPrimary(over.req) {
		return
	}
	t := over.end + 1
	repeated := step{req: over.req, interval: interval{t, t}, freshFrom: t}
	f.primary.add(repeated.reading(is(oldPrimary)))
}

// mayJoinUnseen reports whether r may have joined a handoff that no request of the history began. One
// from before the history is over once r's Region has shown itself as the primary, and Enabled.
func (f *family) mayJoinUnseen(r *request) bool {
	if !f.unseenHandoffs(r.End) {
		return false
	}
	hasGaps := len(f.gaps)+len(r.key.gaps)+len(f.members[r.Request.ToRegion].gaps) > 0
	showsIdlePrimary := func(read *request) bool {
		isEarlier := read.key == r.key && read.strong() && read.End < r.Start
		return isEarlier && read.Response.Primary == r.Region && read.Response.State == keystate.Enabled
	}
	return hasGaps || f.mayImport || !slices.ContainsFunc(f.requests, showsIdlePrimary)
}

// handoffEnd returns a time by which the handoff that r began has been completed or aborted.
func (f *family) handoffEnd(r *request, notUpdating witnessList) int64 {
	end := never
	if !r.ok() {
		return end
	}
	if witness := notUpdating.after(r.End); witness != nil {
		end = witness.end
	}
	for _, quiet := range f.quietMarks {
		if quiet.Since > r.End {
			end = min(end, quiet.At-1)
		}
	}
	return end
}

// mayAbort reports whether the handoff that r began can have been aborted during iv.
func (a *analysis) mayAbort(f *family, r *request, iv interval) bool {
	const handoffTimeout = 29 * time.Second
	target := f.members[r.Request.ToRegion]
	if iv.end == never || time.Duration(iv.end-iv.start) > handoffTimeout || a.mayJump(iv) {
		return true
	}
	mayChangePolicy := firstStart(target.writesIn("PutKeyPolicy")) <= iv.end
	mayBeDenied := a.mayLackPrecheck(r) || mayChangePolicy || anyOverlaps(a.identity, iv)
	return mayBeDenied || f.mayBeSuspended(iv.end) || target.mayBe(disabled|pendingImport|deleting, iv)
}

// addMemberSteps models the list of Regions of multi-Region key f, with one register per Region that is
// either present or unset. CreateKey and ReplicateKey write one register, and a response with a
// MultiRegionConfiguration reads all the others.
func (a *analysis) addMemberSteps(f *family) {
	names := sortedKeys(f.members)
	listed := map[string]*object{} // the registers, by Region
	for _, region := range names {
		m := f.members[region]
		const noProperty = "" // messages need no name for the value, which is only present or unset
		listed[region] = a.sharedObject(f, "the member in "+region, noProperty)
		// A Region can leave the list without a request, from the time at which its key may be deleted
		// (deletable) or it may decline to create the replica (refusable).
		listed[region].vanishes = func(string) int64 { return min(m.deletable, m.rejectableFrom) }
		listed[region].excuseForLoss = func(t int64) string {
			if t < m.deletable {
				return "a Region that did not respond to ReplicateKey may have declined the replica"
			}
			return ""
		}
	}
	for _, r := range f.requests {
		added := "" // the Region that r adds to the list
		switch {
		case r.Operation == "CreateKey":
			added = r.Region
		case r.Operation == "ReplicateKey" && r.mayWrite():
			added = r.Request.ToRegion
		case r.Operation == "ReplicateKey" && r.Code == kmsapi.AlreadyExistsException:
			a.checkReplicaExisted(f, r)
		case a.isMissingAfterQuiet(f, r):
			// A NotFoundException after the Regions have converged shows that r's Region is not in the list. It
			// does not come from that Region's copy of the list, so it need not be as new as earlier reads there.
			s := f.readStep(r, mayBeByReplica)
			s.monotonicInRegion = false
			listed[r.Region].add(s.reading(is(unset)))
		}
		if listed[added] != nil {
			listed[added].add(stepOf(r).writing(present))
		}
		if !r.ok() || r.Response.Primary == "" { // the response has no MultiRegionConfiguration
			continue
		}
		atPrimary := f.provesPrimary(r) // a replica's list may lag
		s := f.readStep(r, atPrimary)
		for _, region := range names {
			switch {
			case region == added: // written above
			case lists(r, region):
				listed[region].add(s.reading(is(present)))
			default:
				listed[region].add(s.reading(is(unset)))
			}
		}
	}
}

// checkReplicaExisted checks that some request may have created the replica which made ReplicateKey r fail.
func (a *analysis) checkReplicaExisted(f *family, r *request) {
	if !a.extended || f.creation == nil || r.End >= min(f.knownUntil, f.guaranteedUntil) || f.creation.Request.Chosen {
		return
	}
	target := f.members[r.Request.ToRegion]
	if target == nil || (target != f.creation.key && firstStart(target.replications()) > r.End) {
		const text = "ReplicateKey failed with AlreadyExistsException, but no request had created key %s in %s"
		a.report(replicated, fmt.Sprintf(text, f.id, r.Request.ToRegion), f.creation, r)
	}
}

// lists reports whether a response names region as the key's primary or as a replica.
func lists(r *request, region string) bool {
	return r.Response.Primary == region || slices.Contains(r.Response.Replicas, region)
}

// isMissingAfterQuiet reports whether r shows that its Region lacks the key although no replica can
// be in flight.
func (a *analysis) isMissingAfterQuiet(f *family, r *request) bool {
	if r.Code != kmsapi.NotFoundException || !r.strong() || !a.isConclusiveNotFound(r, r.key) {
		return false
	}
	quiet := f.quietBefore(r.Start)
	isLater := func(other *request) bool { return other.End >= quiet }
	return quiet != always && !slices.ContainsFunc(r.key.replications(), isLater)
}

// defaultRotationDays is the default of RotationPeriodInDays.
const defaultRotationDays = 365

// Values of the register for automatic rotation.
const (
	rotationOn  = "on"
	rotationOff = "off"
)

// addRotationSteps records what r writes to or reads from the key's automatic rotation settings, which are
// modeled as two registers: f.rotation (on or off) and f.period. A history from an earlier release is not
// detailed enough to have them.
func (a *analysis) addRotationSteps(f *family, r *request) {
	status := r.Response.Rotation // set by GetKeyRotationStatus
	if !a.detailed || (status == nil && !r.op.changes(rotationSettings)) {
		return
	}
	if f.rotation == nil {
		a.addRotationObjects(f)
	}
	s := stepOf(r)
	switch {
	case r.Operation == "DisableKeyRotation":
		f.rotation.add(s.writing(rotationOff))
	case r.Operation == "EnableKeyRotation" && r.Request.Days == 0:
		f.rotation.add(s.writing(rotationOn))
		// The default applies only if the key has no period yet, so this write may or may not happen.
		f.period.add(s.writing(showDays(defaultRotationDays)).asOptional())
	case r.Operation == "EnableKeyRotation":
		f.rotation.add(s.writing(rotationOn))
		f.period.add(s.writing(showDays(r.Request.Days)))
	case status.Enabled:
		s = f.readStep(r, f.atPrimary(r)) // may be stale unless the primary served it
		f.rotation.add(s.reading(is(rotationOn)))
		f.period.add(s.reading(is(showDays(status.Days))))
	case showsRotation(r): // some keys, such as those pending deletion, show "off" whatever the setting
		f.rotation.add(f.readStep(r, f.atPrimary(r)).reading(is(rotationOff)))
	}
}

// showsRotation reports whether r shows the key's rotation setting. A key that is pending deletion
// shows rotation as off, and so does an AWS managed key for its first day.
func showsRotation(r *request) bool {
	status, f := r.Response.Rotation, r.key.family
	if status == nil || status.Enabled {
		return status != nil
	}
	mayBeManaged := f.mayBeManaged() && len(f.writes["EnableKeyRotation"])+len(f.writes["DisableKeyRotation"]) == 0
	return !mayBeManaged && !r.key.mayBe(pendingDeletion, interval{r.freshFrom, r.End})
}

func (a *analysis) addRotationObjects(f *family) {
	f.rotation = a.sharedObject(f, "the automatic rotation", "rotation")
	f.period = a.sharedObject(f, "the rotation period", "the period")
	if f.creation != nil {
		f.rotation.initial = rotationOff
	}
}

func showDays(days int) string { return strconv.Itoa(days) + " days" }
