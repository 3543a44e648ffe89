package explore

import (
	"cmp"
	"errors"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/region/api/stale"
)

func TestClassify(t *testing.T) {
	key, alias, tag := fact{kind: keyFact}, fact{kind: "alias"}, fact{kind: "tag"}
	good, leaked, lacking, tagged := state{key: 1, alias: 1}, state{key: 2, alias: 1}, state{key: 1}, state{key: 1, alias: 1, tag: 1}
	ok, failed := Exit{}, Exit{Code: 1}
	for _, c := range []struct {
		fault string
		exit  Exit
		rerun *Exit
		state state
		want  Verdict
	}{
		{"lost-response:CreateAlias", ok, nil, good, Passed},
		{"lost-response:CreateAlias", ok, nil, leaked, Leak},
		{"lost-response:CreateAlias", failed, nil, good, Failure},
		{"lost-response:CreateAlias", failed, &ok, leaked, Failure},
		{"lost-response:CreateAlias", failed, &failed, good, RerunFails},
		{"lost-response:CreateKey", ok, nil, leaked, Note},
		{"lost-response:CreateKey", ok, nil, lacking, WrongState},
		{"stale-read:ListResourceTags", ok, nil, tagged, WrongState},
		{"lasting-error:CreateAlias", Exit{Code: -1, TimedOut: true}, nil, good, Hang},
		{"lasting-error:CreateAlias", ok, nil, lacking, WrongState},
		{"lasting-error:CreateAlias", failed, nil, lacking, GaveUp},
		{"lasting-error:CreateAlias", failed, &ok, good, GaveUp},
		{"lasting-error:CreateAlias", failed, &ok, leaked, Leak},
		{"lasting-error:CreateAlias", failed, &failed, good, RerunFails},
		{"lasting-error:ScheduleKeyDeletion", failed, &ok, leaked, Note},
		{"outage:us-east-1", failed, &ok, leaked, Note},
	} {
		f, err := ParseFault(c.fault)
		must(t, err)
		o := &observation{recording: &recording{fault: f, hits: 1}, exit: c.exit, rerun: c.rerun, snapshot: snapshot{state: c.state}}
		if got, detail := classify(o, newExpectation(good, good), !f.Kind.lasting()); got != c.want {
			t.Errorf("%+v: verdict = %s (%s), want %s", c, got, detail, c.want)
		}
	}
}

func ids(list []candidate) (ids []string) {
	for _, c := range list {
		ids = append(ids, c.String())
	}
	return ids
}

func TestDeriveCountsTheRequestsThatARuleMatches(t *testing.T) {
	missing := stale.Alternative{Causes: []string{"CreateKey"}, Error: "NotFoundException"}
	older := stale.Alternative{Causes: []string{"RunDue", "DisableKey"}}
	all := derive([]Call{
		{Operation: "DescribeKey"},
		{Operation: "DescribeKey", alternatives: []stale.Alternative{missing}},
		{Operation: "DescribeKey", alternatives: []stale.Alternative{older, missing}},
	}, nil)
	got := ids(slices.DeleteFunc(all, func(c candidate) bool { return c.Kind != StaleRead }))
	want := []string{
		"stale-read:DescribeKey,after=CreateKey,error=NotFoundException",
		"stale-read:DescribeKey,after=DisableKey",
		"stale-read:DescribeKey,after=CreateKey,error=NotFoundException,skip=1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPruneKeepsOneCallPerSite(t *testing.T) {
	first, next, tag := Call{Operation: "ListKeys"}, Call{Operation: "ListKeys", fields: []string{"Marker"}}, Call{Operation: "TagResource"}
	kept := prune(derive([]Call{first, next, next, tag, tag, tag, first}, nil), nil)
	got := ids(slices.DeleteFunc(kept, func(c candidate) bool { return c.Kind != LastingError }))
	want := []string{
		"lasting-error:ListKeys", "lasting-error:ListKeys,skip=1",
		"lasting-error:TagResource", "lasting-error:TagResource,skip=1", "lasting-error:ListKeys,skip=3",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFollowUps(t *testing.T) {
	const region = "us-east-1"
	baseline := []Call{{Operation: "Encrypt", Region: region}, {Operation: "Decrypt", Region: region}}
	for _, c := range []struct {
		fault, retryID string
		want           []string
	}{
		{"stale-read:Encrypt", "2", []string{"stale-read:Encrypt,repeat"}},
		{"stale-read:Encrypt,repeat", "2", nil},
		{"lasting-error:Encrypt", "2", []string{"outage:us-east-1"}},
		{"transient-error:Encrypt,error=ThrottlingException", "1", nil},
		{"transient-error:Encrypt,error=ThrottlingException", "2", []string{
			"transient-error:Encrypt,region=us-east-1,error=ThrottlingException",
			"transient-error:Encrypt,region=us-east-1,error=KMSInternalException",
			"transient-error:Decrypt,region=us-east-1,error=ThrottlingException",
		}},
	} {
		f, err := ParseFault(c.fault)
		must(t, err)
		calls := []Call{
			{Operation: "Encrypt", Region: region, Faulted: true, invocationID: "1"},
			{Operation: "Encrypt", Region: region, invocationID: c.retryID},
		}
		if got := ids(followUps(candidate{Fault: f}, &Run{Verdict: Passed}, calls, baseline, derive(baseline, nil))); !slices.Equal(got, c.want) {
			t.Errorf("%+v: follow-ups = %q, want %q", c, got, c.want)
		}
	}
}

func TestAliasMovesOnlyWhereItCanBeNoticed(t *testing.T) {
	byAlias := func(operation string) Call { return Call{Operation: operation, aliases: []ref{{name: "alias/a"}}} }
	encrypt, decrypt, other := byAlias("Encrypt"), byAlias("Decrypt"), Call{Operation: "Sign"}
	for _, c := range []struct {
		calls []Call
		want  []string
	}{
		{[]Call{encrypt}, nil},
		{[]Call{decrypt}, []string{"alias-moved:Decrypt"}},
		{[]Call{other, encrypt}, []string{"alias-moved:Encrypt"}},
		{[]Call{other, encrypt, decrypt, encrypt, decrypt}, []string{"alias-moved:Decrypt", "alias-moved:Encrypt,skip=1"}},
	} {
		kept := prune(derive(c.calls, nil), nil)
		if got := ids(slices.DeleteFunc(kept, func(c candidate) bool { return c.Kind != AliasMoved })); !slices.Equal(got, c.want) {
			t.Errorf("%v: got %q, want %q", c.calls, got, c.want)
		}
	}
}

func TestRandomNamesStillCompareByKey(t *testing.T) {
	alias := func(name, owner string) state { return state{{"alias", name, owner}: 1} }
	want := newExpectation(alias("a", "new key"), alias("b", "new key"))
	if !want.compare(alias("c", "new key")).empty() || want.compare(alias("c", "existing key")).empty() {
		t.Error("a random alias must match exactly if it names the same key")
	}
}

func TestCommandMayFollowAMovedPrimary(t *testing.T) {
	tag := func(region string) state { return state{{kind: "tag", text: region}: 1} }
	tagged := Call{Operation: "TagResource"}
	for _, c := range []struct {
		call  Call
		state state
		want  Verdict
	}{
		{tagged, tag("eu-west-1"), Passed},
		{Call{Operation: "TagResource", Error: "Ignored"}, state{}, WrongState},
		{Call{Operation: "DescribeKey"}, state{{kind: "tag", text: "us-east-1"}: 1, {kind: roleFact}: 1}, Passed},
	} {
		o := &observation{recording: newRecording(Fault{Kind: PrimaryMoved}, []Call{tagged}), snapshot: snapshot{state: c.state}}
		o.calls, o.hits = []Call{c.call}, 1
		if got, detail := classify(o, newExpectation(tag("us-east-1"), tag("us-east-1")), true); got != c.want {
			t.Errorf("%+v: verdict = %s (%s), want %s", c, got, detail, c.want)
		}
	}
}

func TestVerdictsAreExplained(t *testing.T) {
	oldKey, newKey := fact{kind: keyFact, text: "old key"}, fact{kind: keyFact, text: "new key"}
	grant, rotation := fact{kind: grantFact, text: "a grant"}, fact{kind: "rotation", text: "a rotation"}
	ok, failed := Exit{}, Exit{Code: 1}
	const (
		surplus    = "The command succeeded, but the final state has a surplus: "
		exited     = "The command exited with code 1"
		afterRerun = exited + ". A rerun succeeded, but the final state has a surplus: "
	)
	with := func(facts ...fact) snapshot {
		s := snapshot{state: state{}}
		for _, f := range facts {
			s.state[f]++
		}
		return s
	}
	lostKey := snapshot{unaliased: []string{"new key"}}
	for _, c := range []struct {
		fault string
		o     observation // the fault has hit a request, unless this has a recording
		want  string
	}{
		{
			"lag",
			observation{recording: &recording{hits: 1, injectErr: errors.New("no quota")}},
			"not-reached: The fault could not be injected: no quota",
		},
		{"lag", observation{recording: &recording{}}, "not-reached: No request matched the fault."},
		{"lag", observation{recording: &recording{ruledOut: "It waited."}}, "passed: It waited."},
		{
			"lag",
			observation{recording: &recording{ruledOut: "It waited."}, exit: failed},
			"not-reached: " + exited + " before any request matched the fault.",
		},
		{
			"lag",
			observation{recording: &recording{hits: 1, ruledOut: "It waited."}, snapshot: with(grant)},
			"leak: " + surplus + "a grant.",
		},
		{"lag", observation{exit: Exit{TimedOut: true, Seconds: 2}}, "hang: The command was still running after 2.0 s."},
		{"lag", observation{exit: Exit{Code: -1}}, "failure: The command was killed by a signal."},
		{"lag", observation{check: &ok}, "passed: "},
		{"lag", observation{check: &failed}, "wrong-state: The command succeeded, but the check exited with code 1."},
		{
			"lag",
			observation{check: &Exit{TimedOut: true}},
			"wrong-state: The command succeeded, but the check was still running after 0.0 s.",
		},
		{"lag", observation{snapshot: with(grant, newKey, rotation)}, "leak: " + surplus + "new key."},
		{
			"lag",
			observation{exit: failed, rerun: &ok, snapshot: with(rotation)},
			"wrong-state: " + afterRerun + "a rotation.",
		},
		{"lag", observation{snapshot: with(oldKey)}, "leak: " + surplus + "old key."},
		{
			"outage:us-east-1",
			observation{snapshot: with(oldKey)},
			"wrong-state: The command succeeded, but the final state still has old key.",
		},
		{
			"outage:us-east-1",
			observation{exit: failed, rerun: &ok, snapshot: with(oldKey)},
			"note: " + afterRerun + "old key.",
		},
		{"outage:us-east-1", observation{snapshot: with(newKey)}, "note: " + surplus + "new key."},
		{"outage:us-east-1", observation{snapshot: with(rotation)}, "wrong-state: " + surplus + "a rotation."},
		{"lost-response:RotateKeyOnDemand", observation{snapshot: with(rotation)}, "note: " + surplus + "a rotation."},
		{
			"lasting-error:Sign",
			observation{exit: failed, snapshot: lostKey},
			"note: " + exited + ", and left a new key without an alias.",
		},
		{"lasting-error:Sign", observation{exit: failed, rerun: &ok, snapshot: lostKey}, "gave-up: " + exited + "."},
		{
			"alias-moved:Sign",
			observation{exit: failed, snapshot: lostKey},
			"failure: " + exited + ".", // the operator's key
		},
		{"alias-moved:Sign", observation{snapshot: with(newKey)}, "passed: "},
	} {
		o := c.o
		o.recording = cmp.Or(o.recording, &recording{hits: 1})
		o.fault = fault(c.fault)
		want := newExpectation(nil, nil) // the command deletes the only key
		want.initial = state{oldKey: 1}
		verdict, detail := classify(&o, want, !o.fault.Kind.lasting())
		if got := string(verdict) + ": " + detail; got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.fault, got, c.want)
		}
	}
}

func TestWritesCompareInAnyOrder(t *testing.T) {
	tag, grant, read := Call{Operation: "TagResource"}, Call{Operation: "CreateGrant"}, Call{Operation: "DescribeKey"}
	if a, b := writes([]Call{tag, grant}), writes([]Call{read, failing(grant), grant, tag}); !slices.Equal(a, b) {
		t.Errorf("%v differs from %v", a, b)
	}
}

func TestOnlyFindingsAndNotesKeepTheirCalls(t *testing.T) {
	s := &search{Options: &Options{Command: []string{"a b"}, Flags: []string{"--all"}}, want: newExpectation(nil, nil)}
	for _, c := range []struct {
		id        string
		exit      Exit
		wantCalls int
		wantCause Cause
	}{
		{"stale-read:Sign", Exit{}, 0, staleCause("")},
		{"stale-read:Sign", Exit{Code: 1}, 1, staleCause("")},
		{"lasting-error:Sign", Exit{Code: 1}, 1, abandonedKey},
	} {
		o := &observation{recording: newRecording(fault(c.id), nil), exit: c.exit, snapshot: snapshot{unaliased: []string{"key"}}}
		o.calls, o.hits = []Call{{}}, 1
		r := s.newRun(candidate{Fault: o.fault}, o)
		if len(r.Calls) != c.wantCalls || r.cause() != c.wantCause {
			t.Errorf("%s, %s: got %d calls and the cause %q", c.id, r.Verdict, len(r.Calls), r.cause().Title)
		}
		wantText(t, r.Reproduce, "meridian explore --all --fault "+c.id+" -- 'a b'")
	}
}
