package sim

import (
	"errors"
	"time"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
	"github.com/meridian-kms/meridian/replication/relay"
)

// randomStep performs one random action: a client command, a message delivery, a clock tick or a
// fault. Before that, it may apply a queued partition or heal and, if the run's fault profile allows,
// back up, restore or fail over a Region.
func (w *simulation) randomStep() {
	w.stepLinks()
	if w.restores && w.rng.IntN(60) == 0 {
		w.restoreOrBackUp(w.rng.IntN(regionCount))
	}
	if w.failovers && w.rng.IntN(80) == 0 {
		w.failOver(w.rng.IntN(regionCount))
	}
	switch x := w.rng.IntN(100); { // the ranges are percentages
	case x < 22:
		if r := w.rng.IntN(regionCount); w.regions[r].up {
			w.command(r)
		}
	case x < 70:
		w.next(w.clock + time.Minute) // deliver the next packet or fire the next timer
	case x < 92:
		w.tick() // advance the clock of key rotations and deletions
	case x < 94:
		w.outage(w.rng.IntN(regionCount)) // takes the Region down, or brings it back
	case x < 95 && w.options.Hostile && w.rng.IntN(8) == 0: // an operator error; otherwise the next case applies
		w.splitBrain(w.rng.IntN(keyCount))
	case x < 97:
		from, to := w.rng.IntN(regionCount), w.rng.IntN(regionCount)
		w.partitioned[from][to] = !w.partitioned[from][to] // partition or heal one direction of a link
		w.count("fault: one-way cut")
		w.tracef("link %s to %s cut: %v", regionNames[from], regionNames[to], w.partitioned[from][to])
	case x < 98:
		w.injectRareFault()
	default:
		w.heal()
	}
}

func (w *simulation) outage(r int) {
	w.regions[r].up = !w.regions[r].up
	if !w.regions[r].up {
		w.count("fault: Region outage")
		w.regions[r].leaders = [2]*leader{}
	} else {
		w.elect(r)
	}
	w.tracef("%s up: %v", regionNames[r], w.regions[r].up)
}

// failOver takes Region r down and has operators declare it lost (fence it) or force-promote a
// replica in another Region. A later step brings r back or restores it from a backup.
func (w *simulation) failOver(r int) {
	if w.regions[r].up {
		w.outage(r)
	}
	w.count("fault: Region replaced")
	w.fenceRecoveringKeys(r)
	first := w.rng.IntN(regionCount)
	for k := range keyCount {
		for i := range regionCount {
			other := (first + i) % regionCount
			switch l := w.local(other, k); {
			case !w.regions[other].up || !l.Live() || l.Suspended:
				continue
			case w.isPrimary(other, k):
				w.submit(other, k, "FenceLost", family.FenceLost{Region: regionNames[r]})
			case l.Shared.Primary == regionNames[r]:
				w.submit(other, k, "ForcePromote", family.ForcePromote{})
			}
			break
		}
	}
}

// fenceRecoveringKeys ends every recovery's wait for Region lost, as `meridian fence --accept-data-loss` does.
func (w *simulation) fenceRecoveringKeys(lost int) {
	for k := range keyCount {
		for r := range regionCount {
			if w.regions[r].up && w.local(r, k).Suspended {
				w.submit(r, k, "FenceLost (recovering)", family.FenceLost{Region: regionNames[lost]})
			}
		}
	}
}

func (w *simulation) heal() {
	w.busyLeader = nil
	for r := range w.regions {
		g := &w.regions[r]
		g.leaders[deposedLeader] = nil
		if !g.up {
			g.up = true
			w.elect(r)
		}
	}
	w.partitioned, w.linkChanges = [regionCount][regionCount]bool{}, w.linkChanges[:0]
	if w.paused != w.partitioned {
		w.paused = w.partitioned
		w.notifySettingsChanged()
	}
	w.tracef("all Regions and links are up")
}

func (w *simulation) create(r, k int) {
	origin := "AWS_KMS"
	if k > 0 && w.rng.IntN(3) == 0 {
		origin = family.OriginExternal
	}
	c := family.Create{
		Record: family.Record{
			Partition: "meridian",
			Account:   "111122223333",
			KeyID:     string(rune('0' + k)),
			Multi:     k == 0 || w.rng.IntN(16) > 0,
			Spec:      "SYMMETRIC_DEFAULT",
			Usage:     "ENCRYPT_DECRYPT",
			Origin:    origin,
		},
	}
	if origin != family.OriginExternal {
		c.Material = w.newMaterial(k)
	}
	for errors.Is(w.apply(r, k, c), errLost) && w.local(r, k).Shared.Version.IsZero() {
		w.tracef("the client retries")
	}
}

// command issues a random client or operator command for a random key. It usually targets the key's
// primary Region instead of Region r, because replicas reject most commands. Only hostile runs, which
// simulate operator errors, declare a Region lost or force a promotion here.
func (w *simulation) command(r int) {
	k := w.rng.IntN(keyCount)
	if w.rng.IntN(3) > 0 {
		for candidate := range w.regions {
			if w.regions[candidate].up && w.isPrimary(candidate, k) {
				r = candidate
			}
		}
	}
	to := regionNames[w.rng.IntN(regionCount)] // for the commands that name a second Region
	if w.external(r, k) && w.rng.IntN(3) == 0 {
		w.handleMaterial(r, k) // import or delete key material
		return
	}
	// The width of each case's range of x is its relative frequency. From 18 on, no command is issued.
	switch x := w.rng.IntN(26); {
	case x < 4:
		w.submit(r, k, "Replicate", family.Replicate{To: to, Init: family.Init{Description: "a replica"}})
	case x < 8:
		w.submit(r, k, "UpdatePrimary", family.UpdatePrimary{To: to})
	case x < 11:
		// The rotation takes zero, two or four ticks, in turn: w.materials counts the materials generated.
		duration := int64(w.materialCount%3) * 2 * tickMillis
		w.submit(r, k, "Rotate", family.Rotate{Material: w.newMaterial(k), Type: family.OnDemand, Duration: duration})
	case x < 12:
		w.setRotation(r, k)
	case x < 14:
		if w.rng.IntN(3) > 0 {
			w.submit(r, k, "Enable", family.Enable{})
		} else {
			w.submit(r, k, "Disable", family.Disable{})
		}
	case x < 15:
		w.submit(r, k, "ScheduleDeletion", family.ScheduleDeletion{WindowDays: windowDays})
	case x < 16:
		w.submit(r, k, "CancelDeletion", family.CancelDeletion{})
	case x < 17:
		if w.options.Hostile && w.rng.IntN(4) == 0 {
			w.submit(r, k, "FenceLost", family.FenceLost{Region: to})
		}
	case x < 18:
		if w.options.Hostile && w.rng.IntN(6) == 0 {
			w.submit(r, k, "ForcePromote", family.ForcePromote{})
		}
	}
}

// setRotation configures automatic rotation with a shorter period than the API allows, so that
// rotations occur within a run.
func (w *simulation) setRotation(r, k int) {
	var n family.Rotation
	if w.rng.IntN(3) > 0 {
		days := 1 + w.rng.IntN(40)
		n = family.Rotation{Enabled: true, PeriodDays: uint16(days), NextAt: w.now + int64(days)*86_400_000}
	}
	w.submit(r, k, "SetRotation", family.SetRotation{Rotation: n})
}

// splitBrain simulates the worst operator error: two Regions are partitioned, and each is told that
// the other has been lost.
func (w *simulation) splitBrain(k int) {
	other := w.rng.IntN(regionCount)
	for r := range w.regions {
		if r == other || !w.regions[r].up || !w.regions[other].up || !w.isPrimary(r, k) {
			continue
		}
		w.partitioned[r][other], w.partitioned[other][r] = true, true
		w.count("fault: misjudgement")
		w.tracef("operators declare %s and %s lost to each other", regionNames[r], regionNames[other])
		w.submit(r, k, "FenceLost", family.FenceLost{Region: regionNames[other]})
		w.submit(other, k, "ForcePromote", family.ForcePromote{})
		return
	}
}

// submit applies a client command to key k in Region r and counts the outcome under name. If the
// leader fails meanwhile, the client may retry once. An outcome that the client never learns is not
// counted. Any error other than a rejection fails the run.
func (w *simulation) submit(r, k int, name string, c family.Command) {
	if w.trace != nil {
		w.tracef("%s key %d: %s %+v", regionNames[r], k, name, c)
	}
	version := w.local(r, k).Shared.Version
	state := w.local(r, k).State
	err := w.apply(r, k, c)
	if errors.Is(err, errLost) { // the leader was lost, and the command may or may not have been applied
		givesUp := w.rng.IntN(2) == 0
		applied := w.local(r, k).Shared.Version != version || w.local(r, k).State != state
		if givesUp || applied { // a retry of an applied command would be deduplicated
			return
		}
		w.count("retried after a lost leader")
		err = w.apply(r, k, c)
		if errors.Is(err, errLost) {
			return
		}
	}
	if err != nil {
		if _, ok := errors.AsType[*family.Rejection](err); !ok {
			w.fail(protocol.NoBrokenPromise, "%s failed with an unexpected error type: %v", name, err)
		}
		w.count("refused: " + name)
		if w.trace != nil {
			w.tracef("%s key %d: rejected: %v", regionNames[r], k, err)
		}
		return
	}
	w.count("done: " + name)
}

// tick advances the key lifecycle clock by tickMillis and runs due work in every Region that is up.
func (w *simulation) tick() {
	w.now += tickMillis
	w.ticks++
	for r := range w.regions {
		if !w.regions[r].up {
			continue
		}
		for k := range keyCount {
			w.tickKey(r, k)
		}
	}
	if w.lag > 0 {
		w.notifySettingsChanged()
	}
}

// notifySettingsChanged tells every leader's replication relay that the clock behind key dates
// jumped or a replication setting changed.
func (w *simulation) notifySettingsChanged() {
	for r := range w.regions {
		if l := w.regions[r].leaders[currentLeader]; l != nil {
			w.stepRelay(l, relay.SettingsChanged{})
		}
	}
}

// tickKey runs the timed work that is due for key k in Region r.
func (w *simulation) tickKey(r, k int) {
	l := w.local(r, k)
	if l.Shared.Version.IsZero() {
		return
	}
	at, expires := family.Expiry(l)
	expired := expires && w.now >= at
	inHandoff := l.Shared.Handoff != nil || l.Ready > 0
	mayHaveWork := l.State == family.PendingDeletion || expired || inHandoff ||
		w.rotationDue(r, k) || family.CanResume(regionNames[r], l)
	if mayHaveWork {
		err := w.apply(r, k, family.Tick{})
		if err == nil && w.rotationDue(r, k) {
			w.fail(protocol.RotationCompletes, "%s key %d: the rotation outlasts its duration", regionNames[r], k)
		}
	}
	schedule := l.Shared.Rotation
	scheduled := schedule.Enabled && schedule.NextAt > 0 && w.now >= schedule.NextAt
	if scheduled && w.isPrimary(r, k) && l.State == family.Enabled {
		w.submit(r, k, "Rotate (automatic)", family.Rotate{Material: w.newMaterial(k), Type: family.Automatic})
	}
}

func (w *simulation) rotationDue(r, k int) bool {
	at, ok := family.RotationEnd(regionNames[r], w.local(r, k))
	return ok && w.now >= at
}
