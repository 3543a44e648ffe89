package sim

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// convergeWithoutPrimary takes down the primary Region of a random key and promotes a replica. It fails the run unless
// the survivors converge while that Region stays lost. Its return would hide a replica that only it knew.
func (s *simulation) convergeWithoutPrimary() {
	k := s.rng.IntN(keyCount)
	order := s.rng.Perm(regionCount)
	i := slices.IndexFunc(order, func(r int) bool { return s.local(r, k).Live() && !s.isPrimary(r, k) })
	if i < 0 {
		return
	}
	promoted := order[i]

	s.startConverging()
	s.outage(indexOf(s.local(promoted, k).Record.Primary))
	s.count("fault: Region stays lost")
	s.submit(promoted, k, "ForcePromote", family.ForcePromote{})
	if s.rng.IntN(2) == 0 { // the next leader must derive its work from the stored state
		s.elect(promoted)
		s.regions[promoted].leaders[deposedLeader] = nil
	}

	s.runUntil(func() bool { return s.survivorBehind(k) == "" })
	if text := s.survivorBehind(k); text != "" {
		s.fail(protocol.SharedPropertiesConverge, "key %d, while a Region stays lost: %s", k, text)
	}
}

// survivorBehind describes a running Region whose replica of key k has not caught up with a running primary, or
// returns "" if there is none. It skips keys that are recovering from log loss, which may wait for the lost Region.
func (s *simulation) survivorBehind(k int) string {
	var survivors []int
	for r := range s.regions {
		if l := s.local(r, k); s.regions[r].up && l.Live() && !l.Suspended {
			survivors = append(survivors, r)
		}
	}
	for _, p := range survivors {
		if !s.isPrimary(p, k) {
			continue
		}
		record := &s.local(p, k).Record
		for _, r := range survivors {
			l := s.local(r, k)
			switch {
			case l.Record.Version != record.Version:
				return fmt.Sprintf("%s has key record %v, but the primary in %s has %v",
					regionNames[r], l.Record.Version, record.Primary, record.Version)
			case !record.Lists(regionNames[r], l.Inc):
				return fmt.Sprintf("the primary in %s omits the replica in %s", record.Primary, regionNames[r])
			case !record.External() && len(l.Held) != len(record.Materials):
				return fmt.Sprintf("%s holds %d materials, but the key record lists %d",
					regionNames[r], len(l.Held), len(record.Materials))
			}
		}
	}
	return ""
}
