package explore

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/stale"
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
			t.Errorf("%+v: got %s: %s", c, got, detail)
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

func TestRetryLoopGetsMoreTime(t *testing.T) {
	s := &search{Options: &Options{Timeout: DefaultTimeout, SurviveOutage: []string{"eu-west-1"}}, timeout: time.Minute}
	for id, want := range map[string]time.Duration{
		"outage:us-east-1": time.Minute, "outage:us-east-1,skip=1": 3 * time.Minute, "outage:eu-west-1,skip=1": time.Minute,
	} {
		f, err := ParseFault(id)
		must(t, err)
		if got := s.limit(f); got != want {
			t.Errorf("%s: got %v, want %v", id, got, want)
		}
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
		calls := []Call{{Operation: "Encrypt", Region: region, Faulted: true, invocationID: "1"}, {Operation: "Encrypt", Region: region, invocationID: c.retryID}}
		if got := ids(followUps(candidate{Fault: f}, &Run{Verdict: Passed}, calls, baseline, derive(baseline, nil))); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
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
			t.Errorf("%+v: got %s: %s", c, got, detail)
		}
	}
}
