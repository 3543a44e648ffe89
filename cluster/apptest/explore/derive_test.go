package explore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/api/stale"
)

// wantIDs checks the IDs of the candidates of a kind, or of all if kind is empty.
func wantIDs(t *testing.T, name string, list []candidate, kind Kind, want string) {
	t.Helper()
	list = slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return kind != "" && c.Kind != kind })
	if got := strings.Join(ids(list), " "); got != want {
		t.Errorf("%s:\ngot  %s\nwant %s", name, got, want)
	}
}

func failing(c Call) Call {
	c.Error = "AccessDeniedException"
	return c
}

func TestDeriveOffersOnlyPossibleFaults(t *testing.T) {
	create, alias, list := Call{Operation: "CreateKey"}, Call{Operation: "CreateAlias"}, Call{Operation: "ListKeys"}
	rotate := Call{Operation: "RotateKeyOnDemand", canLag: true}
	decrypt := Call{Operation: "Decrypt", aliases: []ref{{name: "alias/a"}}}
	east, west := Call{Region: "us-east-1"}, Call{Region: "eu-west-1"}
	ownFault := Call{Operation: "ListKeys", Injected: "latency"}
	missing := func(causes ...string) []Call {
		c := Call{Operation: "Sign"}
		for _, cause := range causes {
			c.alternatives = append(c.alternatives, stale.Alternative{Causes: strings.Fields(cause)})
		}
		return []Call{c}
	}
	for name, c := range map[string]struct {
		calls []Call
		kind  Kind
		want  string
	}{
		"successful writes":  {[]Call{list, failing(create), create}, LostResponse, "lost-response:CreateKey,skip=1"},
		"own rule":           {[]Call{ownFault, list}, LastingError, "lasting-error:ListKeys,skip=1"},
		"own rule on a list": {[]Call{ownFault, list}, ShortPage, "short-page:ListKeys"},
		"two lists":          {[]Call{failing(list), list, list, create}, ShortPage, "short-page:ListKeys"},
		"failed list":        {[]Call{failing(list)}, ShortPage, ""},
		"rotations":          {[]Call{rotate, rotate}, Lag, "lag"},
		"nothing can lag":    {[]Call{create, failing(rotate)}, Lag, ""},
		"role":               {[]Call{{seesRole: true}, {seesRole: true}}, PrimaryMoved, "primary-moved"},
		"key and alias":      {[]Call{create, alias, alias}, TwoInstances, "two-instances"},
		"alias of old key":   {[]Call{failing(create), list, alias, create}, TwoInstances, ""},
		"key without alias":  {[]Call{create, list, failing(alias)}, TwoInstances, ""},
		"failed Decrypt":     {[]Call{failing(decrypt), decrypt}, AliasMoved, "alias-moved:Decrypt,skip=1"},
		"silent Region":      {[]Call{east, west, west}, SilentRegion, "hang:eu-west-1"},
		"uncalled Region":    {[]Call{east, east}, Outage, "outage:us-east-1 outage:us-east-1,skip=1 outage:eu-west-1"},
		"called Region":      {[]Call{west}, Outage, "outage:eu-west-1 outage:eu-west-1,mode=refuse"},
		"replicated change":  {missing("ReceiveRecord"), StaleRead, "stale-read:Sign"},
		"local change":       {missing("ReceiveRecord EnableKey"), StaleRead, "stale-read:Sign,after=EnableKey"},
		"internal change":    {missing("RunDue DescribeKey"), StaleRead, ""},
		// A rule serves the newest alternative that it matches, so it cannot select an older one.
		"older change":  {missing("EnableKey", "EnableKey"), StaleRead, "stale-read:Sign,after=EnableKey"},
		"hidden change": {missing("EnableKey", "ReceiveRecord"), StaleRead, "stale-read:Sign,after=EnableKey"},
	} {
		wantIDs(t, name, derive(c.calls, []string{"eu-west-1"}), c.kind, c.want)
	}
}

func TestDeriveSelectsAnOlderResponseByItsError(t *testing.T) {
	causes := []string{"UpdateAlias"}
	c := Call{Operation: "Sign", alternatives: []stale.Alternative{{Causes: causes}, {Causes: causes, Error: "DisabledException"}}}
	wantIDs(t, "two changes", derive([]Call{c}, nil), StaleRead,
		"stale-read:Sign,after=UpdateAlias stale-read:Sign,after=UpdateAlias,error=DisabledException")
}

func TestAliasMovesAfterItsFirstUse(t *testing.T) {
	encrypt := func(alias string) Call { return Call{Operation: "Encrypt", aliases: []ref{{name: alias}}} }
	a, b := encrypt("alias/a"), encrypt("alias/b")
	wantIDs(t, "one alias", derive([]Call{a, a, a}, nil), AliasMoved, "alias-moved:Encrypt,skip=1 alias-moved:Encrypt,skip=2")
	wantIDs(t, "two aliases", derive([]Call{{}, a, b}, nil), AliasMoved, "alias-moved:Encrypt alias-moved:Encrypt,skip=1")
}

func TestPruneByKind(t *testing.T) {
	call := func(operation, region string, fields ...string) Call {
		return Call{
			Operation: operation, Region: region, fields: fields,
			alternatives: []stale.Alternative{{Causes: []string{"CreateKey"}}},
		}
	}
	survive := []string{"eu-west-1"}
	calls := []Call{call("Sign", "us-east-1"), call("Sign", "us-east-1", "DryRun"), call("Sign", "eu-west-1"), call("Verify", "eu-west-1")}
	for kind, want := range map[Kind]string{
		Outage: "outage:us-east-1 outage:eu-west-1 outage:eu-west-1,mode=refuse " +
			"outage:eu-west-1,skip=1 outage:eu-west-1,mode=refuse,skip=1",
		StaleRead: "stale-read:Sign,region=us-east-1,after=CreateKey stale-read:Sign,region=eu-west-1,after=CreateKey " +
			"stale-read:Verify,region=eu-west-1,after=CreateKey",
		TransientError: "transient-error:Sign,region=us-east-1,error=ThrottlingException " +
			"transient-error:Sign,region=us-east-1,error=KMSInternalException " +
			"transient-error:Sign,region=us-east-1,error=ThrottlingException,skip=1 " +
			"transient-error:Sign,region=eu-west-1,error=ThrottlingException " +
			"transient-error:Verify,region=eu-west-1,error=ThrottlingException",
	} {
		wantIDs(t, string(kind), prune(derive(calls, survive), survive), kind, want)
	}
	retried := failing(Call{Operation: "TagResource"})
	wantIDs(t, "a failed write starts no call site", prune(derive([]Call{retried, retried}, nil), nil),
		LastingError, "lasting-error:TagResource")
}

func TestOnlyASuccessfulRepetitionGetsAFollowUp(t *testing.T) {
	sign := Call{Operation: "Sign", Region: "us-east-1"}
	hit := Call{Operation: "Sign", Region: "us-east-1", Faulted: true}
	baseline := []Call{sign}
	for _, id := range []string{"stale-read:Sign", "lasting-error:Sign"} {
		for name, c := range map[string]struct {
			calls   []Call
			verdict Verdict
			want    int
		}{
			"repeated":        {[]Call{hit, sign}, Passed, 1},
			"failed anyway":   {[]Call{hit, sign}, Failure, 0},
			"not hit":         {[]Call{sign, sign}, Passed, 0},
			"other Region":    {[]Call{hit, {Operation: "Sign", Region: "eu-west-1"}}, Passed, 0},
			"other operation": {[]Call{hit, {Operation: "Verify", Region: "us-east-1"}}, Passed, 0},
		} {
			got := followUps(candidate{Fault: fault(id)}, &Run{Verdict: c.verdict}, c.calls, baseline, derive(baseline, nil))
			if len(got) != c.want {
				t.Errorf("%s, %s: got %d follow-up faults %q, want %d; the calls were %+v",
					id, name, len(got), ids(got), c.want, c.calls)
			}
		}
	}
}

func TestPlan(t *testing.T) {
	list := Call{Operation: "ListKeys", alternatives: []stale.Alternative{{Causes: []string{"CreateKey"}}}}
	all := derive([]Call{list, list}, nil)
	s := &search{Options: &Options{All: true}}
	wantIDs(t, "--all", s.plan(all), LastingError, "lasting-error:ListKeys lasting-error:ListKeys,skip=1")

	s.Faults = []Fault{fault("stale-read:ListKeys,after=CreateKey,skip=1,repeat"), fault("lag")}
	queue := s.plan(all)
	wantIDs(t, "--fault", queue, "", "stale-read:ListKeys,after=CreateKey,skip=1,repeat lag")
	if queue[0].call != 1 || queue[1].call != -1 {
		t.Errorf("the faults belong to the calls %d and %d, want the second and none", queue[0].call, queue[1].call)
	}
}

func TestWantedKinds(t *testing.T) {
	s := &search{Options: &Options{Only: []Kind{Outage, Lag, TwoInstances}, Exclude: []Kind{Lag}}, report: new(Report)}
	for idempotent, want := range map[bool][]Kind{false: {Outage}, true: {Outage, TwoInstances}} {
		s.report.Idempotent = idempotent
		if got := slices.DeleteFunc(kinds(), func(k Kind) bool { return !s.wanted(k) }); !slices.Equal(got, want) {
			t.Errorf("idempotent %t: got %v, want %v", idempotent, got, want)
		}
	}
}

func TestExpectationAndTimeLimitOfEachFault(t *testing.T) {
	options := &Options{Timeout: DefaultTimeout, HangLimit: DefaultHangLimit, SurviveOutage: []string{"eu-west-1"}}
	s := &search{Options: options, timeout: time.Minute}
	for _, c := range []struct {
		id          string
		mustSurvive bool
		limit       time.Duration
	}{
		{"outage:us-east-1", false, time.Minute},
		{"outage:us-east-1,skip=1", false, 3 * time.Minute}, // tests a retry loop
		{"outage:eu-west-1,skip=1", true, time.Minute},
		{"lasting-error:Sign,region=eu-west-1,skip=1", false, time.Minute},
		{"hang:us-east-1", false, DefaultTimeout},
		{"lag", true, 3 * time.Minute},
		{"two-instances", true, 2 * time.Minute},
	} {
		if f := fault(c.id); s.mustSurvive(f) != c.mustSurvive || s.limit(f) != c.limit {
			t.Errorf("%+v: got %t and %v", c, s.mustSurvive(f), s.limit(f))
		}
	}
}
