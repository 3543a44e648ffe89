package effects

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

type testCase struct {
	edit      func(*editor)
	violation string // a regular expression; empty if the run must pass
	skipped   string // the reason for one write of a run that passes
}

func runCases(t *testing.T, cases map[string]testCase) {
	run := recordRun(t)
	if v := Check(run); v.Violation != "" {
		t.Fatalf("the unedited run has a violation: %s", v.Violation)
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			e := newEditor(t, run)
			tc.edit(e)
			v := Check(e.Run)
			if tc.violation != "" {
				if !regexp.MustCompile(tc.violation).MatchString(v.Violation) {
					t.Errorf("got the violation %q, want a match for %q", v.Violation, tc.violation)
				}
				return
			}

			if v.Violation != "" {
				t.Errorf("got the violation %q, want none", v.Violation)
			}
			checked, notes := len(run.Writes), ""
			if tc.skipped != "" {
				checked, notes = checked-1, "1 unjudged: "+tc.skipped
			}
			if v.Checked != checked {
				t.Errorf("checked %d writes, want %d", v.Checked, checked)
			}
			if got := strings.Join(v.Notes, "\n"); got != notes {
				t.Errorf("got the notes %q, want %q", got, notes)
			}
		})
	}
}

func TestIgnoredWrite(t *testing.T) {
	cases := map[string]testCase{}
	for operation := range expectations {
		cases[operation] = testCase{violation: "after " + operation + " .*in log record", edit: func(e *editor) {
			_, c := e.first(operation)
			c.events = nil
		}}
	}
	cases["the description of a replica"] = testCase{violation: `is "", want "replica"`, edit: func(e *editor) {
		_, c := e.scheduled(west, "ReplicaCreated")
		changeNewKey(c, func(key *keyengine.Key) { key.Description = "" })
	}}
	cases["the policy of a replica"] = testCase{violation: "the policy is", edit: func(e *editor) {
		_, c := e.scheduled(west, "ReplicaCreated")
		changeNewKey(c, func(key *keyengine.Key) { key.Policy = "{}" })
	}}
	cases["the policy of a new key"] = testCase{violation: "the policy is", edit: func(e *editor) {
		_, c := e.first("CreateKey")
		changeNewKey(c, func(key *keyengine.Key) { key.Policy = "{}" })
	}}
	runCases(t, cases)
}

func TestResponseDiffersFromLog(t *testing.T) {
	const differs = `response to CreateKey of key another\S+ differs`
	changeResponse := func(e *editor) {
		a := &e.write("CreateKey").attempts[0]
		a.response = bytes.Replace(a.response, []byte(`"KeyId":"`), []byte(`"KeyId":"another`), 1)
	}
	// recovery also begins a life at the given distance from the write's log record.
	recovery := func(life, distance uint64) func(*editor) {
		return func(e *editor) {
			changeResponse(e)
			record, _ := e.first("CreateKey")
			begin := &e.Logs[east][record.Seq-1+distance]
			begin.commands = append(begin.commands, command{events: []keyengine.Event{keyengine.LifeBegun{Life: life}}})
		}
	}
	runCases(t, map[string]testCase{
		"without a recovery":             {violation: differs, edit: changeResponse},
		"that a recovery discarded":      {skipped: lostRecord, edit: recovery(2, 0)},
		"before the discarded records":   {violation: differs, edit: recovery(2, 1)},
		"in the life after the recovery": {violation: differs, edit: recovery(1, 0)},
	})
}

func TestSessionTokenCoversWrite(t *testing.T) {
	const precedes = `DisableKey of key \S+ has the session token us-east-1.1.\d+, which precedes its log record`
	shift := func(by int) func(*editor) {
		return func(e *editor) {
			record, _ := e.first("DisableKey")
			e.write("DisableKey").attempts[0].position.Seq = uint64(int(record.Seq) + by)
		}
	}
	// retry adds a second attempt, and shifts the token of one of the two.
	retry := func(shifted int) func(*editor) {
		return func(e *editor) {
			w := e.write("DisableKey")
			w.attempts = append(w.attempts, w.attempts[0])
			w.attempts[shifted].position.Seq = 1
		}
	}
	runCases(t, map[string]testCase{
		"before the record":   {violation: precedes, edit: shift(-1)},
		"at the record":       {edit: shift(0)},
		"after the record":    {edit: shift(1)},
		"of a retry":          {violation: precedes, edit: retry(1)},
		"from before a reset": {edit: retry(0)},
		"without a response":  {edit: func(e *editor) { e.write("DisableKey").attempts[0] = attempt{} }},
		"of a rejected retry": {edit: func(e *editor) {
			retry(1)(e)
			e.write("DisableKey").attempts[1].status = http.StatusBadRequest
		}},
		"from before a recovery": {edit: func(e *editor) {
			shift(-1)(e)
			record, _ := e.first("DisableKey")
			begin := &e.Logs[east][record.Seq-2]
			begin.commands = append(begin.commands, command{events: []keyengine.Event{keyengine.LifeBegun{Life: 2}}})
		}},
	})
}

// A node that drops an invocation ID does not recognize the retry. If an attempt also got no response, nothing links
// its log record to the write.
func TestUnidentifiedWrite(t *testing.T) {
	forget := func(e *editor) {
		e.Writes = slices.DeleteFunc(e.Writes, func(w Write) bool { return w.operation == "DisableKey" })
	}
	runCases(t, map[string]testCase{
		"without a cause": {violation: "has DisableKey .* matches no client's request", edit: forget},
		"under the rule lost-response": {skipped: unidentified, edit: func(e *editor) {
			forget(e)
			e.IgnoresInvocations = true
		}},
		"on real processes": {skipped: otherClient, edit: func(e *editor) {
			forget(e)
			e.RealProcesses = true
		}},
		"before the load, and applied again by a restore": {edit: func(e *editor) {
			record, _ := e.first("DisableKey")
			record.commands = append(record.commands, command{operation: "DisableKey", dedupKey: "unknown"})
			e.LoadBegan = time.UnixMilli(int64(record.at))
		}},
	})
}

func TestWronglyDatedWrite(t *testing.T) {
	shift := func(operation string) func(*editor) {
		return func(e *editor) {
			record, _ := e.first(operation)
			record.at++
		}
	}
	runCases(t, map[string]testCase{
		"creation": {violation: "creation date is", edit: shift("CreateKey")},
		"deletion": {violation: "the deletion date is", edit: shift("ScheduleKeyDeletion")},
		"rotation": {violation: "the next rotation date is", edit: shift("EnableKeyRotation")},
		"handoff":  {violation: "the handoff's start date is", edit: shift("UpdatePrimaryRegion")},
		"expiry": {violation: "the expiry date is", edit: func(e *editor) {
			_, c := e.first("ImportKeyMaterial")
			changeEvent(c, func(placed *family.MaterialPlaced) { placed.Import.ValidTo += 1000 })
		}},
		"a rotation on demand that moves the schedule": {violation: "automatic rotation is", edit: func(e *editor) {
			_, c := e.first("RotateKeyOnDemand")
			changeEvent(c, func(started *family.RotationStarted) { started.Record.Rotation.NextAt++ })
		}},
	})
}

func TestScheduledWork(t *testing.T) {
	moveWaitingPeriod := func(by date, lags bool) func(*editor) {
		return func(e *editor) {
			e.DelaysDeletion = lags
			record, _ := e.scheduled(west, "DeletionScheduled")
			record.at -= by
		}
	}
	cases := map[string]testCase{
		"a primary's period is short":   {violation: "the deletion date is", edit: moveWaitingPeriod(-1, true)},
		"a primary's period is long":    {violation: "the deletion date is", edit: moveWaitingPeriod(1, false)},
		"a lag profile delays a period": {edit: moveWaitingPeriod(1, true)},
	}
	for _, event := range []string{"KeyDeleted", "MaterialErased", "RotationStarted"} {
		omit := func(e *editor) {
			_, c := e.scheduled(east, event)
			c.events = nil
		}
		cases[event+" is early"] = testCase{violation: event + ".* is early", edit: func(e *editor) {
			record, _ := e.scheduled(east, event)
			record.at -= minute
		}}
		cases[event+" is overdue"] = testCase{violation: "is overdue since", edit: omit}
		cases[event+" becomes due after convergence"] = testCase{edit: func(e *editor) {
			omit(e)
			for i := range e.Logs[east] {
				e.Logs[east][i].Applied = e.Converged.Add(time.Millisecond)
			}
		}}
		cases[event+" is overdue after a record that seems late"] = testCase{violation: "is overdue since", edit: func(e *editor) {
			omit(e)
			e.Logs[east][0].Applied = e.Converged.Add(time.Millisecond)
		}}
		cases[event+" is late before convergence"] = testCase{edit: func(e *editor) {
			omit(e)
			e.Converged = time.Time{}
		}}
	}
	runCases(t, cases)
}
