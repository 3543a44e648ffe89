package explore

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// callSTS calls STS in set-up code and in both Regions. Only the fixed program falls back to the other Region's STS.
func (p pair) callSTS() {
	in := func(region string) *sts.Client {
		return sts.New(sts.Options{
			Region:       region,
			BaseEndpoint: new(os.Getenv("AWS_ENDPOINT_URL")),
			Credentials:  p.east.Options().Credentials,
		})
	}
	federation := &sts.GetFederationTokenInput{Name: new("ann")}
	post("MERIDIAN_EXPLORE_URL", "/setup/begin?account=000000000000", "")
	mustGet(in(east).GetFederationToken(p.ctx, federation))
	post("MERIDIAN_EXPLORE_URL", "/setup/end?account=000000000000", "")

	mustGet(in(west).GetFederationToken(p.ctx, federation))
	if _, err := in(east).GetCallerIdentity(p.ctx, nil); err != nil && p.fixed {
		mustGet(in(west).GetCallerIdentity(p.ctx, nil))
	} else {
		mustGet(0, err)
	}
	if _, err := p.east.Encrypt(p.ctx, &kms.EncryptInput{KeyId: ordersAlias, Plaintext: []byte("x")}); err != nil {
		p.encrypt(p.west, ordersAlias)
	}
}

func TestPassNamesWhatWasNotTried(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "call-sts", "fixed")
	o.SurviveOutage = []string{east}
	o.Faults = []Fault{fault("outage:" + east)}
	r, err := Explore(t.Context(), o)
	must(t, err)

	want := []Coverage{{
		Region:    east,
		Tried:     []string{"errors"},
		ErrorCode: "KMSInternalException",
		NotTried: []string{
			"closed connections", "silence", "refused connections", "DNS failures",
			"unanswered connections (connect timeout)", "other server errors (such as a 503)",
		},
		Faulted:    []Use{{Operation: "Encrypt", Key: "alias/orders"}, {Operation: "STS GetCallerIdentity"}},
		NotFaulted: []Use{},
	}}
	if diff := cmp.Diff(want, r.Survived); diff != "" {
		t.Errorf("coverage (-want +got):\n%s\n%s", diff, r)
	}
}

func TestOutageIncludesSTS(t *testing.T) {
	t.Parallel()
	o := pairOptions(t, "call-sts", "buggy")
	o.SurviveOutage = []string{east}
	o.Faults = []Fault{fault("outage:" + east)}
	r := wantVerdicts(t, o, map[string]Verdict{"outage:" + east: Failure})
	if want := "No other Region was tried for STS GetCallerIdentity"; !strings.Contains(r.String(), want) {
		t.Errorf("the report lacks %q:\n%s", want, r)
	}
}

func TestUnmetOutageIsInconclusive(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		survive []string
		only    Kind
		want    string
	}{
		"uncalled Region": {[]string{west}, Outage, "the command called only us-east-1"},
		"other faults":    {[]string{east}, TransientError, "let --only, --exclude or --fault select one"},
	} {
		o := testOptions(t, program("describe", globalKey))
		o.Regions, o.SurviveOutage, o.Only = []string{east, west}, tt.survive, []Kind{tt.only}
		r := wantVerdicts(t, o, nil)
		if !strings.Contains(r.Problem, tt.want) {
			t.Errorf("%s: problem = %q, want %q in it", name, r.Problem, tt.want)
		}
		if len(r.Survived) > 0 {
			t.Errorf("%s: the command has survived %v", name, r.Survived)
		}
	}
}

func heldCall(from, to int64) Call {
	held := time.Duration(to-from) * time.Second
	return Call{Operation: "Sign", Region: east, Faulted: true, arrived: time.Unix(from, 0), held: held}
}

func servedCall(at int64) Call {
	return Call{Operation: "Sign", Region: west, Status: 200, arrived: time.Unix(at, 0)}
}

func TestLongestStall(t *testing.T) {
	for name, c := range map[string]struct {
		calls []Call
		want  time.Duration
	}{
		"retries with pauses": {[]Call{heldCall(0, 5), heldCall(8, 13), servedCall(14)}, 14 * time.Second},
		"idle between calls":  {[]Call{heldCall(0, 2), servedCall(2), heldCall(8, 9), servedCall(9)}, 2 * time.Second},
		"hedged request":      {[]Call{heldCall(0, 30), servedCall(1), heldCall(2, 3)}, time.Second},
		"no later success":    {[]Call{servedCall(0), heldCall(10, 15), heldCall(15, 20)}, 10 * time.Second},
	} {
		if got := longestStall(c.calls); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestNoteHasLongestStallOfAllRuns(t *testing.T) {
	r := new(Report)
	for skip, success := range []int64{5, 30, 10} {
		o := &observation{recording: newRecording(Fault{Kind: SilentRegion, Region: east, Skip: skip}, nil)}
		o.calls = []Call{heldCall(0, 5), servedCall(success)}
		r.explainFailover(&Run{Fault: o.fault, Verdict: Passed}, o)
	}
	r.ApplyKnown(nil)

	want := []string{
		"Sign waited up to 5.0 s per call, in 1 call.",
		"The longest time without a success was 30.0 s, with hang:us-east-1,skip=1.",
	}
	if diff := cmp.Diff(want, r.Notes[0].Details); diff != "" {
		t.Errorf("note (-want +got):\n%s", diff)
	}
}

func TestLongestStallIncludesRetriedErrors(t *testing.T) {
	r := new(Report)
	pass := func(f Fault, calls ...Call) {
		o := &observation{recording: newRecording(f, nil)}
		o.calls = calls
		r.explainFailover(&Run{Fault: f, Verdict: Passed}, o)
	}
	pass(fault("outage:"+east), heldCall(0, 0), heldCall(3, 3), servedCall(9))
	pass(fault("hang:"+east), heldCall(0, 1), servedCall(1))
	r.ApplyKnown(nil)

	want := []string{
		"Sign waited up to 1.0 s per call, in 1 call.",
		"The longest time without a success was 9.0 s, with outage:us-east-1.",
	}
	if diff := cmp.Diff(want, r.Notes[0].Details); diff != "" {
		t.Errorf("note (-want +got):\n%s", diff)
	}
}

func TestOnlyFailedLoadSuggestsUnreadyService(t *testing.T) {
	for want, exit := range map[bool]Exit{true: {Code: 1, Service: new(Exit)}, false: {Code: 1, Early: true}} {
		o := &observation{recording: newRecording(Fault{}, nil), exit: exit}
		for _, passedBefore := range []bool{false, true} {
			reason := o.baselineFailure(passedBefore)
			if got := strings.Contains(reason, "may not have been ready"); got != want {
				t.Errorf("%q has the hint: got %t, want %t", reason, got, want)
			}
		}
	}
}
