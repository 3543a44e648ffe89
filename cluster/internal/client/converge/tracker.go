package converge

import (
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxSteps bounds the chain of messages and scheduled tasks that earlier writes to a key can cause.
// A single write causes at most four: the key record, the replicas' status reports, the record that
// the primary writes in response, and the reports on that one. The longest chain combines three such
// exchanges, when a rotation waits for a handoff that waits for a new replica.
const maxSteps = 12

// Round holds one report per Region. A Region that has not reported is present, with a nil report.
type Round map[string]*relay.Backlog

// tracker decides from successive rounds which keys have converged. The zero value is ready to use.
type tracker struct {
	previous Round // nil unless the previous round counted
	// unconverged is nil until two successive rounds have counted. Until then it stands for all keys.
	unconverged map[keyengine.Ref]*waves
}

// task is one Region's work for a key: an update for a peer, or local work if to is empty.
type task struct{ from, to string }

// waves is the progress of one unconverged key.
type waves struct {
	done int
	open map[task]uint64 // the rest of the current wave, with the marks of the reports that began it
}

// isComplete reports whether every Region has reported all of its pending work.
func (round Round) isComplete() bool {
	if len(round.Silent()) > 0 {
		return false
	}
	for _, report := range round {
		if !report.PendingAll {
			return false
		}
	}
	return true
}

// DropHalted removes the work for keys that are halted in any Region, because it may never end.
func (round Round) DropHalted() {
	reports := slices.DeleteFunc(slices.Collect(maps.Values(round)), func(b *relay.Backlog) bool { return b == nil })
	halted := map[keyengine.Ref]bool{}
	for _, report := range reports {
		for _, key := range report.Halted {
			halted[key.Ref()] = true
		}
	}
	for _, report := range reports {
		report.Pending = slices.DeleteFunc(report.Pending, func(key relay.PendingKey) bool { return halted[key.Ref] })
	}
}

// tasks returns each key's pending work, with the value of [relay.PendingKey.Delivered].
func (round Round) tasks() map[keyengine.Ref]map[task]uint64 {
	all := map[keyengine.Ref]map[task]uint64{}
	for region, report := range round {
		for _, key := range report.Pending {
			if all[key.Ref] == nil {
				all[key.Ref] = map[task]uint64{}
			}
			all[key.Ref][task{region, key.To}] = key.Delivered
		}
	}
	return all
}

// hasDownLink reports whether any Region reports a link as down.
func (round Round) hasDownLink() bool {
	for _, report := range round {
		if report != nil && slices.ContainsFunc(report.Links, func(l relay.Lag) bool { return !l.LinkUp }) {
			return true
		}
	}
	return false
}

// showsUpdates reports whether a Region has applied an update since the previous round that may bring the wait
// closer to its end. ready is the result of [Poll].
func (t *tracker) showsUpdates(round, previous Round, ready bool) bool {
	blocked := len(round.Silent()) > 0 || (!ready && round.hasDownLink())
	if blocked { // no update that other Regions exchange can end the wait
		return false
	}
	isUnconverged := func(ref keyengine.Ref) bool { return t.unconverged == nil || t.unconverged[ref] != nil }
	for region, report := range round {
		if report.AwaitingLog { // a leader that cannot write lists the same updates in every round
			continue
		}
		tooManyToList := previous[region] != nil && !report.ReceivedAll
		if tooManyToList || slices.ContainsFunc(report.Received, isUnconverged) {
			return true
		}
	}
	return false
}

// skip notes a round that does not count.
func (t *tracker) skip() { t.previous = nil }

// observe processes a round in which every Region reported its replication backlog, and removes the keys
// that have converged from t.unconverged.
//
// A key has converged if no Region had work for it in the previous round and none has received an update
// to it since. A key that clients keep writing may never be that quiet, so observe also counts waves: a
// wave ends when all the work that was pending at its start is done. After maxSteps waves, the writes
// from before the wait have had all their effects. The package comment has the proof.
func (t *tracker) observe(round Round) {
	previous := t.previous
	t.previous = round
	if !followsWithoutGap(round, previous) {
		// The round may omit updates that arrived since the previous one, and a leader may have changed.
		// Different leaders' progress counters are not comparable, so restart the current waves.
		for _, w := range t.unconverged {
			w.open = nil // the work that the current wave waits for
		}
		return
	}
	active := activeKeys(previous, round)
	if t.unconverged == nil { // the first two successive rounds determine the keys to wait for
		t.unconverged = map[keyengine.Ref]*waves{}
		for ref := range active {
			t.unconverged[ref] = new(waves)
		}
	}
	pending := round.tasks()
	for ref, w := range t.unconverged {
		w.advance(round, pending[ref]) // increments w.done if the key's current wave has ended
		if !active[ref] || w.done == maxSteps {
			delete(t.unconverged, ref)
		}
	}
}

// activeKeys returns the keys for which a Region had work in previous, or has since received an update.
func activeKeys(previous, round Round) map[keyengine.Ref]bool {
	active := map[keyengine.Ref]bool{}
	for ref := range previous.tasks() {
		active[ref] = true
	}
	for _, report := range round {
		for _, ref := range report.Received {
			active[ref] = true
		}
	}
	return active
}

// followsWithoutGap reports whether round lists every key that was received since previous.
func followsWithoutGap(round, previous Round) bool {
	for region, report := range round {
		if previous[region] == nil || !report.ReceivedAll {
			return false
		}
	}
	return true
}

// advance starts a wave or continues the current one, given the key's pending work in round.
func (w *waves) advance(round Round, pending map[task]uint64) {
	if len(w.open) == 0 {
		w.open = map[task]uint64{}
		for work := range pending {
			w.open[work] = round[work.from].Mark
		}
	}
	maps.DeleteFunc(w.open, func(work task, mark uint64) bool {
		delivered, isPending := pending[work]
		return !isPending || delivered > mark
	})
	if len(w.open) == 0 {
		w.done++
	}
}

func (t *tracker) converged() bool { return t.unconverged != nil && len(t.unconverged) == 0 }

// waitsForRegions reports whether the Regions have work to do before more keys can settle. If not,
// the next round can follow at once.
func (t *tracker) waitsForRegions() bool {
	for _, w := range t.unconverged {
		if len(w.open) > 0 {
			return true
		}
	}
	return false
}
