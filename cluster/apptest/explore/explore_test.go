package explore

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

const globalKey = "mrk-33333333333343338333333333333333"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testOptions(t testing.TB, command []string, faults ...string) Options {
	seeds, err := seed.Parse([]byte("keys: [{keyId: "+globalKey+"}]"), builtin.Set())
	must(t, err)
	o := Options{
		Command: command, Regions: []string{"us-east-1"}, Seeds: seeds, Timeout: DefaultTimeout,
		HangLimit: DefaultHangLimit, Lag: time.Hour,
		Env: append(os.Environ(), "GORACE=atexit_sleep_ms=0"), Log: slog.New(slog.DiscardHandler), Progress: t.Logf,
	}
	for _, id := range faults {
		f, err := ParseFault(id)
		must(t, err)
		o.Faults = append(o.Faults, f)
	}
	return o
}

// wantVerdicts runs a search and checks all of its findings and notes, by fault ID.
func wantVerdicts(t *testing.T, o Options, want map[string]Verdict) *Report {
	t.Helper()
	r, err := Explore(t.Context(), o)
	must(t, err)
	got := map[string]Verdict{}
	for _, run := range r.Runs {
		if run.Verdict != Passed && run.Verdict != GaveUp {
			got[run.Fault.String()] = run.Verdict
		}
	}
	if !r.Finished() || !maps.Equal(got, want) {
		t.Fatalf("got %v\nwant %v\n%s", got, want, r)
	}
	return r
}

func TestFindsProvisioningBugs(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const staleAlias = "stale-read:Encrypt,region=us-east-1,after=CreateAlias,error=NotFoundException"
	r := wantVerdicts(t, testOptions(t, program("provision")), map[string]Verdict{
		"stale-read:CreateAlias,region=us-east-1,after=CreateKey,error=NotFoundException": Failure,
		staleAlias: Failure,
		"lost-response:CreateAlias,region=us-east-1": Failure,
		"lasting-error:CreateAlias,region=us-east-1": Leak,
		"lost-response:CreateKey,region=us-east-1":   Note,
		"two-instances": Failure,
	})
	for _, want := range []string{
		"Encrypt alias/release in us-east-1: NotFoundException  <- fault", "AWS would have to lag by",
		"programming-eventual-consistency.html", "meridian explore --fault " + staleAlias + " -- ", "5 findings in ",
	} {
		if !strings.Contains(r.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, r)
		}
	}
	text, err := json.Marshal(r)
	must(t, err)
	if bytes.Contains(text, []byte("c2VjcmV0IHBsYWludGV4dA")) {
		t.Error("the report contains the plaintext of a request")
	}
}

func TestCarefulProgramHasNoFindings(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	wantVerdicts(t, testOptions(t, program("provision-carefully")), map[string]Verdict{"lost-response:CreateKey,region=us-east-1": Note})
}

func TestStatesCompareAcrossAccountsAndRandomNames(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := testOptions(t, program("grant"), "lost-response:CreateGrant", "transient-error:CreateGrant", "lost-response:DisableKey")
	wantVerdicts(t, o, map[string]Verdict{"lost-response:CreateGrant": Leak, "lost-response:DisableKey": NotReached})
}

func TestRepeatedStaleReadOutlastsShortPolling(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const once = "stale-read:DescribeKey,region=eu-west-1,after=ReplicateKey"
	o := testOptions(t, program("poll-replica", globalKey), once, once+",repeat")
	o.Regions = []string{"us-east-1", "eu-west-1"}
	wantVerdicts(t, o, map[string]Verdict{once + ",repeat": Failure})
}

func TestSetupIsExemptAndOutageMustBeSurvived(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := testOptions(t, program("describe", "alias/release"))
	o.Setup, o.SurviveOutage = shellquote.Script(program("provision")...), o.Regions
	o.Exclude = []Kind{SilentRegion}
	wantVerdicts(t, o, map[string]Verdict{"outage:us-east-1": Failure, "outage:us-east-1,mode=refuse": Failure})
}

func TestLastingFaultEndsSDKRetries(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := testOptions(t, program("describe-persistently", globalKey), "lasting-error:DescribeKey", "outage:us-east-1")
	for _, run := range wantVerdicts(t, o, nil).Runs {
		if out := run.Exit.Output; !strings.Contains(out, "StatusCode: 400") || !strings.Contains(out, "KMSInternalException") {
			t.Errorf("%s: the SDK used all of its attempts: %s", run.Fault, out)
		}
	}
	o.Faults, o.SurviveOutage = o.Faults[1:], o.Regions
	r := wantVerdicts(t, o, map[string]Verdict{"outage:us-east-1": Failure})
	if n := len(r.Runs[0].Calls); n != 25 {
		t.Errorf("an outage that must be survived saw %d attempts, want all 25", n)
	}
}

func TestIgnoredDeletionErrorIsAFinding(t *testing.T) {
	t.Parallel()
	const fault = "lasting-error:ScheduleKeyDeletion"
	wantVerdicts(t, testOptions(t, program("delete-ignoring-errors", globalKey), fault), map[string]Verdict{fault: WrongState})
}

func TestInconclusiveBaseline(t *testing.T) {
	t.Parallel()
	for want, o := range map[string]Options{
		"exited with code 1 without faults$": testOptions(t, program("describe", "alias/missing")),
		"made no KMS call":                   testOptions(t, []string{"true"}),
		"may have called AWS":                testOptions(t, []string{"false"}),
		"cannot start":                       testOptions(t, []string{"/no/such/command"}),
	} {
		r, err := Explore(t.Context(), o)
		must(t, err)
		if !regexp.MustCompile(want).MatchString(r.Problem) || len(r.Runs) > 0 {
			t.Errorf("got %q after %d runs, want %q", r.Problem, len(r.Runs), want)
		}
	}
}

// TestCommandGetsOnlyLocalAWSSettings inspects the environment that the command receives.
func TestCommandGetsOnlyLocalAWSSettings(t *testing.T) {
	t.Parallel()
	o := testOptions(t, []string{"env"})
	o.Env = []string{"KEPT=1", "AWS_RETRY_MODE=adaptive", "AWS_NEW_RETRIES_2026=true", "AWS_DEFAULTS_MODE=mobile"}
	for name := range strings.FieldsSeq(`AWS_ENDPOINT_URL AWS_ENDPOINT_URL_KMS AWS_ENDPOINT_URL_S3 AWS_IGNORE_CONFIGURED_ENDPOINT_URLS
		AWS_PROFILE AWS_DEFAULT_PROFILE AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_CONFIG_FILE
		AWS_SHARED_CREDENTIALS_FILE AWS_WEB_IDENTITY_TOKEN_FILE AWS_ROLE_ARN AWS_CONTAINER_CREDENTIALS_FULL_URI
		AWS_EC2_METADATA_DISABLED AMAZON_ACCESS_KEY_ID BOTO_CONFIG MERIDIAN_ENDPOINT http_proxy HTTPS_PROXY no_proxy`) {
		o.Env = append(o.Env, name+"=inherited")
	}
	r, err := Explore(t.Context(), o)
	must(t, err)
	env := map[string]string{}
	for line := range strings.FieldsSeq(r.Output) {
		name, value, _ := strings.Cut(line, "=")
		if env[name] = value; value == "inherited" {
			t.Errorf("the command inherited %s", name)
		}
	}
	url := env["AWS_ENDPOINT_URL"]
	if !strings.HasPrefix(url, "http://127.0.0.1:") {
		t.Errorf("AWS_ENDPOINT_URL is %q", url)
	}
	for name, want := range map[string]string{
		"AWS_ENDPOINT_URL_KMS": url, "MERIDIAN_ENDPOINT": url, "HTTPS_PROXY": url, "AWS_ACCESS_KEY_ID": "test", "AWS_CONFIG_FILE": os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_EC2_METADATA_DISABLED": "true", "KEPT": "1", "AWS_RETRY_MODE": "adaptive",
		"AWS_NEW_RETRIES_2026": "true", "AWS_DEFAULTS_MODE": "mobile",
	} {
		if env[name] != want {
			t.Errorf("%s is %q, want %q", name, env[name], want)
		}
	}
}

// TestServerOpensNoTunnel asks the server, in its role as HTTPS_PROXY, for a tunnel to itself.
func TestServerOpensNoTunnel(t *testing.T) {
	t.Parallel()
	s, err := startServer(t.Context(), new(testOptions(t, nil)))
	must(t, err)
	defer s.cluster.Close()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodConnect, s.url(), nil)
	must(t, err)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode < 400 {
		t.Errorf("CONNECT got status %d", resp.StatusCode)
	}
}

func TestTimeLimit(t *testing.T) {
	t.Parallel()
	exit, err := command.Run(t.Context(), []string{"sleep", "3600"}, nil, 2*time.Second)
	if err != nil || !exit.TimedOut {
		t.Errorf("got %+v, %v; want a timeout", exit, err)
	}
}

// BenchmarkRunOverhead measures one run of a command that does nothing: starting and seeding three
// Regions, injecting a fault, reading the final state and shutting down.
func BenchmarkRunOverhead(b *testing.B) {
	o := testOptions(b, []string{"true"})
	o.Regions = nil
	s := &search{Options: &o, timeout: o.Timeout, report: new(Report)}
	for b.Loop() {
		_, err := s.run(b.Context(), Fault{Kind: LostResponse, Operation: "CreateKey"}, func(t *trial) error { return t.inspect(b.Context()) })
		must(b, err)
	}
}

func TestUpdateKeepsKindsThatWereLeftOut(t *testing.T) {
	t.Parallel()
	o := testOptions(t, program("describe", globalKey))
	o.Only, o.Exclude = []Kind{Outage, Lag}, []Kind{Lag}
	known := Known{
		fault("outage:us-east-1"):        {Leak, "fixed since"},
		fault("lost-response:CreateKey"): {Failure, "the job retries"},
		fault("lag"):                     {Hang, ""},
	}
	_, lines, _ := strings.Cut(known.Updated(wantVerdicts(t, o, nil)), "\n")
	if want := "lag hang\nlost-response:CreateKey failure the job retries\n"; lines != want {
		t.Errorf("got %q, want %q", lines, want)
	}
}
