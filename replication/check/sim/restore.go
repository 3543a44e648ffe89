package sim

import "github.com/meridian-kms/meridian/keyengine/family"

// A backup is a snapshot of a simulated Region's state.
type backup struct {
	seen [regionCount]uint64
	keys [keyCount]family.MemberState
}

// restoreOrBackUp randomly either backs up Region r or restores it from its latest backup.
func (w *simulation) restoreOrBackUp(r int) {
	if w.regions[r].backup == nil || w.rng.IntN(3) == 0 {
		w.backUp(r)
		return
	}
	w.restore(r)
}

func (w *simulation) backUp(r int) {
	g := &w.regions[r]
	g.backup = &backup{seen: g.seen}
	for k := range g.keys {
		g.backup.keys[k] = g.keys[k].local
	}
	w.options.Watch.BackedUp(regionNames[r])
	w.tracef("%s is backed up", regionNames[r])
}

// restore rolls Region r back to its backup, increments its life and suspends its
// multi-Region keys until they have recovered from their peers.
func (w *simulation) restore(r int) {
	g := &w.regions[r]
	w.count("fault: Region restored")
	g.up, g.seen = true, g.backup.seen
	g.life++
	w.options.Watch.Restored(regionNames[r], g.life)
	w.tracef("%s is restored from its backup; life %d", regionNames[r], g.life)
	for k := range g.keys {
		m := &g.keys[k]
		*m = member{local: g.backup.keys[k]}
		w.checkers[k].Restored(regionNames[r], &m.local, regionNames[:], true)
		if m.local.Shared.Multi { // as keyengine.LifeBegun does
			e := family.FamilySuspended{Awaits: family.UnfencedPeers(regionNames[r], regionNames[:], &m.local.Shared)}
			w.coverage["FamilySuspended"]++
			family.Evolve(regionNames[r], &m.local, e)
		}
		if events, _ := w.decide(r, &m.local, family.BeginRecovery{}); len(events) > 0 { // never rejected
			w.commit(r, k, family.BeginRecovery{}, events)
		}
	}
	w.elect(r)
}
