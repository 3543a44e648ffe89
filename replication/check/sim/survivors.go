package sim

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// convergeWithoutPrimary takes down the primary Region of a random key and promotes a replica. It fails the run unless
// the survivors converge while that Region stays lost. Its return would hide a replica that only it knew.
func (w *simulation) convergeWithoutPrimary() {
	k := w.rng.IntN(keyCount)
	order := w.rng.Perm(regionCount)
	i := slices.IndexFunc(order, func(r int) bool { return w.local(r, k).Live() && !w.isPrimary(r, k) })
	if i < 0 {
		return
	}
	promoted := order[i]

	w.startConverging()
	w.outage(indexOf(w.local(promoted, k).Shared.Primary))
	w.count("fault: Region stays lost")
	w.submit(promoted, k, "ForcePromote", family.ForcePromote{})
	if w.rng.IntN(2) == 0 { // the next leader must derive its work from the stored state
		w.elect(promoted)
		w.regions[promoted].leaders[deposedLeader] = nil
	}

	w.runUntil(func() bool { return w.survivorBehind(k) == "" })
	if text := w.survivorBehind(k); text != "" {
		w.fail(protocol.SharedPropertiesConverge, "key %d, while a Region stays lost: %s", k, text)
	}
}

// survivorBehind describes a running Region whose replica of key k has not caught up with a running primary, or
// returns "" if there is none. It skips keys that are recovering from log loss, which may wait for the lost Region.
func (w *simulation) survivorBehind(k int) string {
	var survivors []int
	for r := range w.regions {
		if l := w.local(r, k); w.regions[r].up && l.Live() && !l.Suspended {
			survivors = append(survivors, r)
		}
	}
	for _, p := range survivors {
		if !w.isPrimary(p, k) {
			continue
		}
		record := &w.local(p, k).Shared
		for _, r := range survivors {
			l := w.local(r, k)
			switch {
			case l.Shared.Version != record.Version:
				return fmt.Sprintf("%s has key record %v, but the primary in %s has %v",
					regionNames[r], l.Shared.Version, record.Primary, record.Version)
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
