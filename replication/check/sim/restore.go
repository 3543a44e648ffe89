package sim

import "github.com/meridian-kms/meridian/keyengine/family"

// A backup is a snapshot of a simulated Region's state.
type backup struct {
	seen [regionCount]uint64
	keys [keyCount]family.MemberState
}

// restoreOrBackUp randomly either backs up Region r or restores it from its latest backup.
func (s *simulation) restoreOrBackUp(r int) {
	if s.regions[r].backup == nil || s.rng.IntN(3) == 0 {
		s.backUp(r)
		return
	}
	s.restore(r)
}

func (s *simulation) backUp(r int) {
	g := &s.regions[r]
	g.backup = &backup{seen: g.seen}
	for k := range g.keys {
		g.backup.keys[k] = g.keys[k].local
	}
	s.options.Watch.BackedUp(regionNames[r])
	s.tracef("%s is backed up", regionNames[r])
}

// restore rolls Region r back to its backup, increments its life and suspends its
// multi-Region keys until they have recovered from their peers.
func (s *simulation) restore(r int) {
	g := &s.regions[r]
	s.count("fault: Region restored")
	g.up, g.seen = true, g.backup.seen
	g.life++
	s.options.Watch.Restored(regionNames[r], g.life)
	s.tracef("%s is restored from its backup; life %d", regionNames[r], g.life)
	for k := range g.keys {
		m := &g.keys[k]
		*m = member{local: g.backup.keys[k]}
		s.checkers[k].Restored(regionNames[r], &m.local, regionNames[:], true)
		if m.local.Record.Multi { // as keyengine.LifeBegun does
			e := family.FamilySuspended{Awaits: family.UnfencedPeers(regionNames[r], regionNames[:], &m.local.Record)}
			s.coverage["FamilySuspended"]++
			family.Evolve(regionNames[r], &m.local, e)
		}
		if events, _ := s.decide(r, &m.local, family.BeginRecovery{}); len(events) > 0 { // never rejected
			s.commit(r, k, family.BeginRecovery{}, events)
		}
	}
	s.elect(r)
}
