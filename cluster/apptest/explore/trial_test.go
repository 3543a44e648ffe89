package explore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// shellSearch returns a search of a shell script, as if its baseline had no calls.
func shellSearch(t *testing.T, script string) *search {
	o := testOptions(t, []string{"sh", "-c", script})
	o.Env, o.Seeds = nil, new(seed.File)
	return &search{Options: &o, timeout: o.Timeout, report: new(Report)}
}

func TestOnlyLastingFaultsTurnOffSDKRetries(t *testing.T) {
	t.Parallel()
	s := shellSearch(t, `echo "$AWS_MAX_ATTEMPTS"`)
	for id, want := range map[string]string{"lasting-error:Sign": "1", "outage:us-east-1": "1", "transient-error:Sign": ""} {
		o, err := s.run(t.Context(), fault(id), func(*trial) error { return nil })
		must(t, err)
		wantText(t, o.exit.Output, want)
	}
}

func TestUnmatchedFaultIsTriedAFewTimes(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for _, c := range []struct {
		id       string
		baseline []Call
		want     int // executions
	}{
		{"lost-response:CreateKey", nil, 3},
		{"lost-response:CreateKey", []Call{{Operation: "CreateKey"}}, 10}, // the calls vary
		{"two-instances", nil, 2},                                         // ruled out at the first try
	} {
		counter := filepath.Join(t.TempDir(), "counter")
		s := shellSearch(t, "echo >> "+shellquote.Script(counter)+"; exit 1")
		s.report.Calls, s.report.Idempotent = c.baseline, true
		_, err := s.tryFault(t.Context(), fault(c.id), maxTriesVarying)
		must(t, err)
		if text, _ := os.ReadFile(counter); len(text) != c.want {
			t.Errorf("%+v: the command ran %d times", c, len(text))
		}
	}
}

func TestOnlyAFailedIdempotentCommandIsRerun(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for _, c := range []struct {
		id               string
		idempotent, want bool
	}{
		{"lasting-error:EnableKeyRotation", true, true},
		{"lasting-error:EnableKeyRotation", false, false},
		{"transient-error:EnableKeyRotation", true, false}, // the command succeeds
		{"primary-moved", true, false},                     // the change outlasts the run
	} {
		o := replicated(t)
		o.Command = program("enable-rotation")
		s := &search{Options: &o, timeout: o.Timeout, report: &Report{Idempotent: c.idempotent}}
		result, err := s.tryFault(t.Context(), fault(c.id), maxTriesVarying)
		must(t, err)
		if result.hits == 0 || (result.rerun != nil) != c.want {
			t.Errorf("%+v: got %d hits and the rerun %v", c, result.hits, result.rerun)
		}
	}
}

func TestBaselineOfACommandThatKeepsFiles(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := replicated(t)
	o.Env = append(o.Env, "COUNTER="+filepath.Join(t.TempDir(), "counter"))
	once := func(dir string) []string {
		return []string{"sh", "-c", "mkdir " + dir + "/once && " + shellquote.Script(program("vary-region")...)}
	}
	o.Command = once(`"${MERIDIAN_EXPLORE_DIR:?}"`) // empty for each server, but not for the rerun
	s := &search{Options: &o, timeout: o.Timeout, report: new(Report)}
	must(t, s.recordBaseline(t.Context()))
	if s.report.Idempotent {
		t.Error("a command whose rerun fails counts as idempotent")
	}
	if !s.varies {
		t.Error("the search did not notice that the baseline varies")
	}
	if s.usualDuration == 0 {
		t.Error("the search did not measure the command's usual duration")
	}
	if s.timeout != 3*s.usualDuration+time.Minute {
		t.Errorf("timeout = %v, want %v", s.timeout, 3*s.usualDuration+time.Minute)
	}

	o.Command = once(shellquote.Script(t.TempDir()))
	if err := s.recordBaseline(t.Context()); err == nil || !strings.Contains(err.Error(), "passed once, but then exited") {
		t.Errorf("recordBaseline returned %v, want an error with %q", err, "passed once, but then exited")
	}
}

func TestCheckRunsOnlyAfterASuccess(t *testing.T) {
	t.Parallel()
	s := shellSearch(t, "")
	f := newFixture(t, *s.Options)
	ok, failed := Exit{}, Exit{Code: 1}
	for _, c := range []struct {
		check string
		exit  Exit
		rerun *Exit
		want  bool
	}{
		{"true", ok, nil, true},
		{"true", failed, &ok, true},
		{"true", failed, nil, false},
		{"true", failed, &failed, false},
		{"", ok, nil, false},
	} {
		s.Check = c.check
		trial := &trial{observation: observation{exit: c.exit, rerun: c.rerun}, search: s, server: f.server}
		must(t, trial.inspect(t.Context()))
		if ran := trial.check != nil; ran != c.want {
			t.Errorf("%+v: the check ran: %t", c, ran)
		}
	}
}

func TestFailedSetupIsInconclusive(t *testing.T) {
	t.Parallel()
	o := *shellSearch(t, "").Options
	o.Setup = "echo no table; exit 4"
	r, err := Explore(t.Context(), o)
	must(t, err)
	wantText(t, r.String(), "Inconclusive: the setup command exited with code 4.\n  | no table")
}

func TestConfigureCanFailTheSearch(t *testing.T) {
	o := *shellSearch(t, "").Options
	want := errors.New("no emulator")
	o.Configure = func(context.Context, *inprocess.ServeConfig) error { return want }
	if _, err := Explore(t.Context(), o); !errors.Is(err, want) {
		t.Errorf("Explore returned %v, want Configure's error %q", err, want)
	}
}

// sendToProxy returns the body of the response to a request with a query that Go would rewrite.
func sendToProxy(endpoint, target string) (string, error) {
	req, err := http.NewRequest(http.MethodPost, endpoint+"/?a;b", nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("X-Amz-Target", target)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// numberingServer responds to each KMS request with its number, and to others with their query.
func numberingServer(t *testing.T) string {
	var n atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("X-Amz-Target"), "TrentService.") {
			fmt.Fprint(w, n.Add(1))
		} else {
			fmt.Fprint(w, r.URL.RawQuery)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestTwoInstancesAlternateAndReportTheFirstFailure(t *testing.T) {
	t.Parallel()
	const first, second = "1 a;b 3 5 ", "2 a;b 4 6 " // the responses of each instance
	for _, c := range []struct {
		codes map[string]int
		want  string
	}{
		{map[string]int{first: 1}, first},
		{map[string]int{second: 1}, second},
		{map[string]int{first: 1, second: 1}, first},
	} {
		exit, raced, err := executeTwice(numberingServer(t), time.Hour, func(endpoint string) (exit Exit, err error) {
			for _, target := range []string{"TrentService.Sign", "AmazonSSM.GetParameter", "TrentService.Sign", "TrentService.Sign"} {
				body, err := sendToProxy(endpoint, target)
				if err != nil {
					return exit, err
				}
				exit.Output += body + " "
			}
			exit.Code = c.codes[exit.Output]
			return exit, nil
		})
		if err != nil {
			t.Fatalf("exit codes %v: run two instances: %v", c.codes, err)
		}
		if !raced {
			t.Errorf("exit codes %v: the instances did not race", c.codes)
		}
		if exit.Output != c.want {
			t.Errorf("exit codes %v: reported instance = %q, want %q", c.codes, exit.Output, c.want)
		}
	}
}

func TestInstanceThatALockKeepsOutDoesNotCount(t *testing.T) {
	t.Parallel()
	for winner := range int32(2) {
		var started atomic.Int32
		exit, raced, err := executeTwice(numberingServer(t), time.Hour, func(endpoint string) (Exit, error) {
			if started.Add(1) != winner+1 {
				return Exit{Code: 1, Output: "locked"}, nil
			}
			_, err := sendToProxy(endpoint, "TrentService.Sign")
			return Exit{}, err
		})
		if err != nil || raced || !exit.OK() {
			t.Errorf("got %+v, %t, %v; want the success of the instance that called KMS", exit, raced, err)
		}
	}
}
