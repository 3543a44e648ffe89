package effects

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

const noCause = ".* but no key state, policy, recovery or time limit explains that"

func denying(operation string) string {
	return strings.Replace(keyPolicy, "}]", `},{"Effect":"Deny","Principal":"*","Action":"kms:`+operation+`","Resource":"*"}]`, 1)
}

// endWith replaces the first event of type E in a Region's log, and drops all later events there. The Region's writes
// go too, so only the violation of the edited run is meaningful.
func endWith[E family.Event](e *editor, region string, replace func(E) family.Event) (*Record, keyengine.Ref) {
	var zero E
	record, c := e.scheduled(region, family.EventName(zero))
	e.Logs[region] = e.Logs[region][:record.Seq]
	e.Writes = slices.DeleteFunc(e.Writes, func(w Write) bool { return w.region == region })
	e.IgnoresInvocations = true
	e.Converged = time.Time{}
	for i, logged := range c.events {
		ofKey, _ := logged.(keyengine.FamilyEvent)
		if event, ok := ofKey.Event.(E); ok {
			c.events = append(c.events[:i], keyengine.FamilyEvent{Ref: ofKey.Ref, Event: replace(event)})
			last := slices.IndexFunc(record.commands, func(other command) bool {
				return len(other.events) > 0 && &other.events[0] == &c.events[0]
			})
			record.commands = record.commands[:last+1]
			return record, ofKey.Ref
		}
	}
	panic("unreachable")
}

// changeRequest changes the settings of the replica in a key record.
func changeRequest(r *family.Record, change func(*family.Init)) {
	r.Members = slices.Clone(r.Members)
	for i, m := range r.Members {
		if m.Init != nil {
			r.Members[i].Init = new(*m.Init)
			change(r.Members[i].Init)
		}
	}
}

func rejectReplica(e *editor, policy string) {
	endWith(e, west, func(created family.ReplicaCreated) family.Event {
		changeRequest(&created.Record, func(init *family.Init) { init.Policy = policy })
		return family.ReplicaRefused{Record: created.Record, Inc: created.Inc, Reason: "LimitExceededException"}
	})
}

// rejectMove makes the replica reject the move, after it has been given some policies at the given time since the request.
func rejectMove(e *editor, since time.Duration, policies ...string) {
	record, ref := endWith(e, west, func(frozen family.Frozen) family.Event {
		return family.HandoffRefused{Attempt: frozen.Attempt, Reason: "Disabled"}
	})
	request, _ := e.first("UpdatePrimaryRegion")
	request.Applied = request.Applied.Add(time.Minute)
	record.Applied = request.Applied.Add(time.Minute)

	puts := Record{Applied: request.Applied.Add(since)}
	for _, policy := range policies {
		put := keyengine.PolicyPut{Account: ref.Account, KeyID: ref.KeyID, Policy: policy}
		puts.commands = append(puts.commands, command{events: []keyengine.Event{put}})
	}
	e.Logs[west] = slices.Insert(e.Logs[west], len(e.Logs[west])-1, puts)
}

// abortMove makes the primary abort after the given time, when the target's status has arrived.
func abortMove(e *editor, after date, change func(*family.Status)) {
	_, c := e.scheduled(east, "PrimaryRelinquished")
	changeEvent(c, func(received *family.StatusReceived) { change(&received.Status) })
	record, _ := endWith(e, east, func(given family.PrimaryRelinquished) family.Event {
		return family.HandoffAborted{Record: given.Record, Reason: "time-out"}
	})
	record.at += after
}

// checkViolation edits a copy of run, and compares only the violation, because the edit may cut a log short.
func (tc testCase) checkViolation(t *testing.T, run Run) {
	e := newEditor(t, run)
	tc.edit(e)
	want := regexp.MustCompile(cmp.Or(tc.violation, "^$"))
	if got := Check(e.Run).Violation; !want.MatchString(got) {
		t.Errorf("got the violation %q, want a match for %q", got, want)
	}
}

func TestRejectionNeedsACause(t *testing.T) {
	consents := func(*family.Status) {}
	declines := func(s *family.Status) { s.Refused = s.Ready }
	deniesMove := denying("UpdatePrimaryRegion")
	run := recordRun(t)
	for name, tc := range map[string]testCase{
		"replica": {violation: "refuses a replica" + noCause, edit: func(e *editor) { rejectReplica(e, keyPolicy) }},
		"replica with a policy that the request lacks": {violation: noCause, edit: func(e *editor) {
			rejectReplica(e, denying("PutKeyPolicy"))
		}},
		"replica that would lock its owner out": {edit: func(e *editor) {
			rejectReplica(e, denying("PutKeyPolicy"))
			delete(e.Logs, east)
		}},
		"replica after a recovery": {edit: func(e *editor) {
			rejectReplica(e, keyPolicy)
			recovery := command{events: []keyengine.Event{keyengine.LifeBegun{Life: 2}}}
			e.Logs[west] = append(e.Logs[west], Record{commands: []command{recovery}})
		}},
		"replica that lost a setting in transit": {violation: `is "", want "replica"`, edit: func(e *editor) {
			_, c := e.scheduled(west, "ReplicaCreated")
			changeNewKey(c, func(key *keyengine.Key) { key.Description = "" })
			changeEvent(c, func(created *family.ReplicaCreated) {
				changeRequest(&created.Record, func(init *family.Init) { init.Description = "" })
			})
		}},

		"move":                          {violation: "become the primary" + noCause, edit: func(e *editor) { rejectMove(e, 0) }},
		"move under another denial":     {violation: noCause, edit: func(e *editor) { rejectMove(e, 0, denying("Sign")) }},
		"move that is denied":           {edit: func(e *editor) { rejectMove(e, -time.Second, deniesMove) }},
		"move denied since the request": {edit: func(e *editor) { rejectMove(e, time.Second, deniesMove, keyPolicy) }},
		"move denied before the request": {violation: noCause, edit: func(e *editor) {
			rejectMove(e, -time.Second, deniesMove, keyPolicy)
		}},

		"abort":                      {violation: "aborts a move" + noCause, edit: func(e *editor) { abortMove(e, 0, consents) }},
		"abort at the time limit":    {edit: func(e *editor) { abortMove(e, handoffLimit, consents) }},
		"abort after a false report": {violation: noCause, edit: func(e *editor) { abortMove(e, 0, declines) }},
		"abort after a refusal": {edit: func(e *editor) {
			rejectMove(e, 0, deniesMove)
			abortMove(e, 0, declines)
		}},
	} {
		t.Run(name, func(t *testing.T) { tc.checkViolation(t, run) })
	}
}

func TestOnlyALostKeyArrivesDisabled(t *testing.T) {
	arriveDisabled := func(e *editor, withSettings bool) {
		record, ref := endWith(e, west, func(created family.ReplicaCreated) family.Event {
			created.Record.Members = slices.Clone(created.Record.Members)
			for i := range created.Record.Members {
				if !withSettings {
					created.Record.Members[i].Init = nil
				}
			}
			return created
		})
		last := &record.commands[len(record.commands)-1]
		last.events = append(last.events, keyengine.FamilyEvent{Ref: ref, Event: family.KeyDisabled{}})
	}
	recoverWest := func(e *editor) {
		first := &e.Logs[west][0]
		first.commands = slices.Insert(first.commands, 0, command{events: []keyengine.Event{keyengine.LifeBegun{Life: 2}}})
	}
	const unexplained = "disables key .* but no request or recovery explains that"
	run := recordRun(t)
	for name, tc := range map[string]testCase{
		"without a recovery": {violation: unexplained, edit: func(e *editor) { arriveDisabled(e, false) }},
		"without its settings": {edit: func(e *editor) {
			arriveDisabled(e, false)
			recoverWest(e)
		}},
		"with its settings": {violation: unexplained, edit: func(e *editor) {
			arriveDisabled(e, true)
			recoverWest(e)
		}},
	} {
		t.Run(name, func(t *testing.T) { tc.checkViolation(t, run) })
	}
}
