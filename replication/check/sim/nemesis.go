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
func (s *simulation) randomStep() {
	s.stepLinks()
	if s.restores && s.rng.IntN(60) == 0 {
		s.restoreOrBackUp(s.rng.IntN(regionCount))
	}
	if s.failovers && s.rng.IntN(80) == 0 {
		s.failOver(s.rng.IntN(regionCount))
	}
	switch x := s.rng.IntN(100); { // the ranges are percentages
	case x < 22:
		if r := s.rng.IntN(regionCount); s.regions[r].up {
			s.command(r)
		}
	case x < 70:
		s.next(s.clock + time.Minute) // deliver the next packet or fire the next timer
	case x < 92:
		s.tick() // advance the clock of key rotations and deletions
	case x < 94:
		s.outage(s.rng.IntN(regionCount)) // takes the Region down, or brings it back
	case x < 95 && s.options.Hostile && s.rng.IntN(8) == 0: // an operator error; otherwise the next case applies
		s.splitBrain(s.rng.IntN(keyCount))
	case x < 97:
		from, to := s.rng.IntN(regionCount), s.rng.IntN(regionCount)
		s.partitioned[from][to] = !s.partitioned[from][to] // partition or heal one direction of a link
		s.count("fault: one-way cut")
		s.tracef("link %s to %s cut: %v", regionNames[from], regionNames[to], s.partitioned[from][to])
	case x < 98:
		s.injectRareFault()
	default:
		s.heal()
	}
}

func (s *simulation) outage(r int) {
	s.regions[r].up = !s.regions[r].up
	if !s.regions[r].up {
		s.count("fault: Region outage")
		s.regions[r].leaders = [2]*leader{}
	} else {
		s.elect(r)
	}
	s.tracef("%s up: %v", regionNames[r], s.regions[r].up)
}

// failOver takes Region r down and has operators declare it lost (fence it) or force-promote a
// replica in another Region. A later step brings r back or restores it from a backup.
func (s *simulation) failOver(r int) {
	if s.regions[r].up {
		s.outage(r)
	}
	s.count("fault: Region replaced")
	s.fenceRecoveringKeys(r)
	first := s.rng.IntN(regionCount)
	for k := range keyCount {
		for i := range regionCount {
			other := (first + i) % regionCount
			switch l := s.local(other, k); {
			case !s.regions[other].up || !l.Live() || l.Suspended:
				continue
			case s.isPrimary(other, k):
				s.submit(other, k, "FenceLost", family.FenceLost{Region: regionNames[r]})
			case l.Record.Primary == regionNames[r]:
				s.submit(other, k, "ForcePromote", family.ForcePromote{})
			}
			break
		}
	}
}

// fenceRecoveringKeys ends every recovery's wait for Region lost, as `meridian fence --accept-data-loss` does.
func (s *simulation) fenceRecoveringKeys(lost int) {
	for k := range keyCount {
		for r := range regionCount {
			if s.regions[r].up && s.local(r, k).Suspended {
				s.submit(r, k, "FenceLost (recovering)", family.FenceLost{Region: regionNames[lost]})
			}
		}
	}
}

func (s *simulation) heal() {
	s.busyLeader = nil
	for r := range s.regions {
		g := &s.regions[r]
		g.leaders[deposedLeader] = nil
		if !g.up {
			g.up = true
			s.elect(r)
		}
	}
	s.partitioned, s.linkChanges = [regionCount][regionCount]bool{}, s.linkChanges[:0]
	if s.paused != s.partitioned {
		s.paused = s.partitioned
		s.notifySettingsChanged()
	}
	s.tracef("all Regions and links are up")
}

func (s *simulation) create(r, k int) {
	origin := "AWS_KMS"
	if k > 0 && s.rng.IntN(3) == 0 {
		origin = family.OriginExternal
	}
	c := family.Create{
		Record: family.Record{
			Partition: "meridian",
			Account:   "111122223333",
			KeyID:     string(rune('0' + k)),
			Multi:     k == 0 || s.rng.IntN(16) > 0,
			Spec:      "SYMMETRIC_DEFAULT",
			Usage:     "ENCRYPT_DECRYPT",
			Origin:    origin,
		},
	}
	if origin != family.OriginExternal {
		c.Material = s.newMaterial(k)
	}
	for errors.Is(s.apply(r, k, c), errLost) && s.local(r, k).Record.Version.IsZero() {
		s.tracef("the client retries")
	}
}

// command issues a random client or operator command for a random key. It usually targets the key's
// primary Region instead of Region r, because replicas reject most commands. Only hostile runs, which
// simulate operator errors, declare a Region lost or force a promotion here.
func (s *simulation) command(r int) {
	k := s.rng.IntN(keyCount)
	if s.rng.IntN(3) > 0 {
		for candidate := range s.regions {
			if s.regions[candidate].up && s.isPrimary(candidate, k) {
				r = candidate
			}
		}
	}
	to := regionNames[s.rng.IntN(regionCount)] // for the commands that name a second Region
	if s.external(r, k) && s.rng.IntN(3) == 0 {
		s.handleMaterial(r, k) // import or delete key material
		return
	}
	// The width of each case's range of x is its relative frequency. From 18 on, no command is issued.
	switch x := s.rng.IntN(26); {
	case x < 4:
		s.submit(r, k, "Replicate", family.Replicate{To: to, Init: family.Init{Description: "a replica"}})
	case x < 8:
		s.submit(r, k, "UpdatePrimary", family.UpdatePrimary{To: to})
	case x < 11:
		// The rotation takes zero, two or four ticks, in turn: s.materials counts the materials generated.
		duration := int64(s.materialCount%3) * 2 * tickMillis
		s.submit(r, k, "Rotate", family.Rotate{Material: s.newMaterial(k), Type: family.OnDemand, Duration: duration})
	case x < 12:
		s.setRotation(r, k)
	case x < 14:
		if s.rng.IntN(3) > 0 {
			s.submit(r, k, "Enable", family.Enable{})
		} else {
			s.submit(r, k, "Disable", family.Disable{})
		}
	case x < 15:
		s.submit(r, k, "ScheduleDeletion", family.ScheduleDeletion{WindowDays: windowDays})
	case x < 16:
		s.submit(r, k, "CancelDeletion", family.CancelDeletion{})
	case x < 17:
		if s.options.Hostile && s.rng.IntN(4) == 0 {
			s.submit(r, k, "FenceLost", family.FenceLost{Region: to})
		}
	case x < 18:
		if s.options.Hostile && s.rng.IntN(6) == 0 {
			s.submit(r, k, "ForcePromote", family.ForcePromote{})
		}
	}
}

// setRotation configures automatic rotation with a shorter period than the API allows, so that
// rotations occur within a run.
func (s *simulation) setRotation(r, k int) {
	var n family.Rotation
	if s.rng.IntN(3) > 0 {
		days := 1 + s.rng.IntN(40)
		n = family.Rotation{Enabled: true, PeriodDays: uint16(days), NextAt: s.now + int64(days)*86_400_000}
	}
	s.submit(r, k, "SetRotation", family.SetRotation{Rotation: n})
}

// splitBrain simulates the worst operator error: two Regions are partitioned, and each is told that
// the other has been lost.
func (s *simulation) splitBrain(k int) {
	other := s.rng.IntN(regionCount)
	for r := range s.regions {
		if r == other || !s.regions[r].up || !s.regions[other].up || !s.isPrimary(r, k) {
			continue
		}
		s.partitioned[r][other], s.partitioned[other][r] = true, true
		s.count("fault: misjudgement")
		s.tracef("operators declare %s and %s lost to each other", regionNames[r], regionNames[other])
		s.submit(r, k, "FenceLost", family.FenceLost{Region: regionNames[other]})
		s.submit(other, k, "ForcePromote", family.ForcePromote{})
		return
	}
}

// submit applies a client command to key k in Region r and counts the outcome under name. If the
// leader fails meanwhile, the client may retry once. An outcome that the client never learns is not
// counted. Any error other than a rejection fails the run.
func (s *simulation) submit(r, k int, name string, c family.Command) {
	if s.trace != nil {
		s.tracef("%s key %d: %s %+v", regionNames[r], k, name, c)
	}
	version := s.local(r, k).Record.Version
	state := s.local(r, k).State
	err := s.apply(r, k, c)
	if errors.Is(err, errLost) { // the leader was lost, and the command may or may not have been applied
		givesUp := s.rng.IntN(2) == 0
		applied := s.local(r, k).Record.Version != version || s.local(r, k).State != state
		if givesUp || applied { // a retry of an applied command would be deduplicated
			return
		}
		s.count("retried after a lost leader")
		err = s.apply(r, k, c)
		if errors.Is(err, errLost) {
			return
		}
	}
	if err != nil {
		if _, ok := errors.AsType[*family.Rejection](err); !ok {
			s.fail(protocol.NoBrokenPromise, "%s failed with an unexpected error type: %v", name, err)
		}
		s.count("refused: " + name)
		if s.trace != nil {
			s.tracef("%s key %d: rejected: %v", regionNames[r], k, err)
		}
		return
	}
	s.count("done: " + name)
}

// tick advances the key lifecycle clock by tickMillis and runs due work in every Region that is up.
func (s *simulation) tick() {
	s.now += tickMillis
	s.ticks++
	for r := range s.regions {
		if !s.regions[r].up {
			continue
		}
		for k := range keyCount {
			s.tickKey(r, k)
		}
	}
	if s.lag > 0 {
		s.notifySettingsChanged()
	}
}

// notifySettingsChanged tells every leader's replication relay that the clock behind key dates
// jumped or a replication setting changed.
func (s *simulation) notifySettingsChanged() {
	for r := range s.regions {
		if l := s.regions[r].leaders[currentLeader]; l != nil {
			s.stepRelay(l, relay.SettingsChanged{})
		}
	}
}

// tickKey runs the timed work that is due for key k in Region r.
func (s *simulation) tickKey(r, k int) {
	l := s.local(r, k)
	if l.Record.Version.IsZero() {
		return
	}
	at, expires := family.Expiry(l)
	expired := expires && s.now >= at
	inHandoff := l.Record.Handoff != nil || l.Ready > 0
	mayHaveWork := l.State == family.PendingDeletion || expired || inHandoff ||
		s.rotationDue(r, k) || family.CanResume(regionNames[r], l)
	if mayHaveWork {
		err := s.apply(r, k, family.Tick{})
		if err == nil && s.rotationDue(r, k) {
			s.fail(protocol.RotationCompletes, "%s key %d: the rotation outlasts its duration", regionNames[r], k)
		}
	}
	schedule := l.Record.Rotation
	scheduled := schedule.Enabled && schedule.NextAt > 0 && s.now >= schedule.NextAt
	if scheduled && s.isPrimary(r, k) && l.State == family.Enabled {
		s.submit(r, k, "Rotate (automatic)", family.Rotate{Material: s.newMaterial(k), Type: family.Automatic})
	}
}

func (s *simulation) rotationDue(r, k int) bool {
	at, ok := family.RotationEnd(regionNames[r], s.local(r, k))
	return ok && s.now >= at
}
