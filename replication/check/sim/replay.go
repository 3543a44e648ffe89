package sim

import (
	"bytes"
	"reflect"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// decide calls family.Decide. For sampled seeds, it also checks that Decide does not modify its
// input state.
func (w *simulation) decide(r int, l *family.MemberState, c family.Command) ([]family.Event, error) {
	if !w.sampled() {
		return family.Decide(w.env(r), l, c)
	}
	before := canonical.Marshal(*l)
	events, err := family.Decide(w.env(r), l, c)
	if !bytes.Equal(before, canonical.Marshal(*l)) {
		w.fail(protocol.DecideIsPure, "deciding %T in %s modified the input state", c, regionNames[r])
	}
	return events, err
}

// check passes a command's events to key k's invariant checker. For sampled seeds, it first
// round-trips the events through their stored encoding and verifies that replaying them yields the
// same state.
func (w *simulation) check(r, k int, c family.Command, events []family.Event) {
	j, name := &w.checkers[k], regionNames[r]
	if w.sampled() {
		events = slices.Clone(events)
		for i, e := range events {
			fresh := reflect.New(reflect.TypeOf(e))
			if err := canonical.Unmarshal(canonical.Marshal(e), fresh.Interface()); err != nil {
				w.fail(protocol.EvolveIsReplay, "cannot decode event %s of %s: %v", family.EventName(e), name, err)
				return
			}
			events[i] = fresh.Elem().Interface().(family.Event)
		}
	}
	w.failOnFindings(k, j.Decided(name, reflect.TypeOf(c).Name(), events))
	if w.sampled() && !bytes.Equal(canonical.Marshal(j.State(name)), canonical.Marshal(w.local(r, k))) {
		w.fail(protocol.EvolveIsReplay, "key %d: the state of %s differs from a replay of its events", k, name)
	}
}
