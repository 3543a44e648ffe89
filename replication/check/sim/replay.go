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
func (s *simulation) decide(r int, m *family.MemberState, c family.Command) ([]family.Event, error) {
	if !s.sampled() {
		return family.Decide(s.env(r), m, c)
	}
	before := canonical.Marshal(*m)
	events, err := family.Decide(s.env(r), m, c)
	if !bytes.Equal(before, canonical.Marshal(*m)) {
		s.fail(protocol.DecideIsPure, "deciding %T in %s modified the input state", c, regionNames[r])
	}
	return events, err
}

// check passes a command's events to key k's invariant checker. For sampled seeds, it first
// round-trips the events through their stored encoding and verifies that replaying them yields the
// same state.
func (s *simulation) check(r, k int, c family.Command, events []family.Event) {
	j, name := &s.checkers[k], regionNames[r]
	if s.sampled() {
		events = slices.Clone(events)
		for i, e := range events {
			fresh := reflect.New(reflect.TypeOf(e))
			if err := canonical.Unmarshal(canonical.Marshal(e), fresh.Interface()); err != nil {
				s.fail(protocol.EvolveIsReplay, "cannot decode event %s of %s: %v", family.EventName(e), name, err)
				return
			}
			events[i] = fresh.Elem().Interface().(family.Event)
		}
	}
	s.failOnFindings(k, j.Decided(name, reflect.TypeOf(c).Name(), events))
	if s.sampled() && !bytes.Equal(canonical.Marshal(j.State(name)), canonical.Marshal(s.local(r, k))) {
		s.fail(protocol.EvolveIsReplay, "key %d: the state of %s differs from a replay of its events", k, name)
	}
}
