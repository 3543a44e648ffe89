package compare_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// interceptor is an HTTP transport that also receives the KMS operation name of each request.
type interceptor func(r *http.Request, operation string) (*http.Response, error)

func (in interceptor) RoundTrip(r *http.Request) (*http.Response, error) {
	_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	return in(r, operation)
}

func respond(status int, body string) (*http.Response, error) {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func reject(code string) (*http.Response, error) {
	return respond(http.StatusBadRequest, `{"__type":"`+code+`"}`)
}

// account is a loopback Meridian that stands in for an AWS account.
type account struct {
	*kmstest.KMS
	t     *testing.T
	notes []string
}

func newAccount(t *testing.T) *account {
	return &account{KMS: kmstest.Start(t, kmstest.Regions(east, west)), t: t}
}

// forward sends a request to the account, whatever host it names.
func (a *account) forward(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Host, r.URL.Host = r.URL.Host, strings.TrimPrefix(a.URL, "http://")
	return http.DefaultTransport.RoundTrip(r)
}

// remote returns an endpoint that compare treats as remote, and whose requests all go to in.
func remote(in interceptor) endpoint.Endpoint {
	return endpoint.Endpoint{URL: "http://far", HTTP: &http.Client{Transport: in}}
}

// failing returns a transport that handles the nth request for an operation in a Region with fail.
func (a *account) failing(region, operation string, n int, fail func(*http.Request) (*http.Response, error)) interceptor {
	return func(r *http.Request, op string) (*http.Response, error) {
		if op == operation && sigv4.ScopeRegion(r) == region {
			if n--; n == 0 {
				return fail(r)
			}
		}
		return a.forward(r)
	}
}

func rejecting(code string) func(*http.Request) (*http.Response, error) {
	return func(*http.Request) (*http.Response, error) { return reject(code) }
}

// loseResponse lets a request take effect and drops its response.
func (a *account) loseResponse(r *http.Request) (*http.Response, error) {
	resp, err := a.forward(r)
	if err != nil {
		return nil, err
	}
	resp.Body.Close()
	return nil, io.ErrUnexpectedEOF
}

func (a *account) options() compare.Options {
	return compare.Options{Notify: func(format string, args ...any) { a.notes = append(a.notes, fmt.Sprintf(format, args...)) }}
}

// keys returns the ARNs of all keys, and of those that AWS would bill.
func (a *account) keys() (all, billed []string) {
	a.t.Helper()
	a.WaitConverged()
	for _, region := range []string{east, west} {
		client := kms.NewFromConfig(a.Config(region))
		list, err := client.ListKeys(a.t.Context(), &kms.ListKeysInput{Limit: new(int32(1000))})
		kmstest.OK(a.t, err)
		for _, k := range list.Keys {
			d, err := client.DescribeKey(a.t.Context(), &kms.DescribeKeyInput{KeyId: k.KeyId})
			kmstest.OK(a.t, err)
			all = append(all, *k.KeyArn)
			managed := d.KeyMetadata.KeyManager == "AWS"
			if !managed && !strings.HasSuffix(string(d.KeyMetadata.KeyState), "Deletion") {
				billed = append(billed, *k.KeyArn)
			}
		}
	}
	return all, billed
}

func (a *account) wantNothingBilled() {
	a.t.Helper()
	if _, billed := a.keys(); len(billed) > 0 {
		a.t.Errorf("keys are still billed: %v\nnotes: %q", billed, a.notes)
	}
}

func choose(t *testing.T, names ...string) []*compare.Claim {
	t.Helper()
	set, err := compare.Builtin()
	kmstest.OK(t, err)
	claims, err := set.Choose(names...)
	kmstest.OK(t, err)
	return claims
}

// withoutCleanup denies the deletions that end a run, which leaves what a killed run would leave.
func (a *account) withoutCleanup(r *http.Request, operation string) (*http.Response, error) {
	if operation == "ScheduleKeyDeletion" || operation == "DeleteAlias" {
		return reject("AccessDeniedException")
	}
	return a.forward(r)
}

func TestCleanAfterKilledRun(t *testing.T) {
	a := newAccount(t)
	claims := choose(t, "replicate-twice", "new-replica", "move-primary", "disabled-description")
	o := a.options()
	o.Profile = "my account"
	report, err := compare.Run(t.Context(), claims, remote(a.withoutCleanup), o)
	kmstest.OK(t, err)

	_, billed := a.keys()
	if len(report.Leftovers) != len(billed) {
		t.Errorf("Leftovers = %q, want one for each of %v", report.Leftovers, billed)
	}
	note := a.notes[len(a.notes)-1]
	for _, arn := range billed {
		parts := strings.Split(arn, ":")
		if want := strings.TrimPrefix(parts[5], "key/") + " in " + parts[3]; !strings.Contains(note, want) {
			t.Errorf("the note does not mention %s:\n%s", want, note)
		}
	}
	for _, want := range []string{"--clean", "--regions " + east + "," + west, "--profile 'my account'"} {
		if !strings.Contains(note, want) {
			t.Errorf("the note lacks %q:\n%s", want, note)
		}
	}

	// Scanning one Region is enough, because Clean follows primaries and replicas.
	n, err := compare.Clean(t.Context(), endpoint.Endpoint{URL: a.URL}, compare.Options{Regions: []string{east}})
	if err != nil || n != len(billed) {
		t.Errorf("Clean = %d, %v; want %d, nil", n, err, len(billed))
	}
	a.wantNothingBilled()
}

func TestCleanToleratesThrottlingAndSparesOtherKeys(t *testing.T) {
	a := newAccount(t)
	client := kms.NewFromConfig(a.Config(east))
	var spared []string
	for _, description := range []string{"meridian-compare-results", "meridian-compare-0123abcd"} {
		key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Description: &description})
		kmstest.OK(t, err)
		spared = append(spared, *key.KeyMetadata.Arn)
	}
	throttled := map[string]bool{}
	n, err := compare.Clean(t.Context(), remote(func(r *http.Request, operation string) (*http.Response, error) {
		if throttled[operation] = !throttled[operation]; throttled[operation] {
			return reject("ThrottlingException")
		}
		return a.forward(r)
	}), a.options())
	if _, billed := a.keys(); err != nil || n != 1 || !slices.Equal(billed, spared[:1]) {
		t.Errorf("Clean = %d, %v, leaving %v; want 1, nil, leaving %v", n, err, billed, spared[:1])
	}
}

func TestCleanAtEmulatorThatIgnoresRegions(t *testing.T) {
	deletions := 0
	_, err := compare.Clean(t.Context(), remote(func(_ *http.Request, operation string) (*http.Response, error) {
		if operation == "DeleteAlias" {
			deletions++
		}
		const alias = "alias/meridian-compare-0123abcd-a"
		return respond(http.StatusOK, `{"Keys":[],"Aliases":[{"AliasName":"`+alias+`","AliasArn":"arn:aws:kms:eu-west-2:111122223333:`+alias+`"}]}`)
	}), compare.Options{})
	if err != nil || deletions != 1 {
		t.Errorf("Clean sent %d deletions and returned %v; want 1, nil", deletions, err)
	}
}

func TestCleanReportsUnreadableRegion(t *testing.T) {
	a := newAccount(t)
	e := remote(a.failing(west, "ListKeys", 1, rejecting("AccessDeniedException")))
	_, err := compare.Clean(t.Context(), e, compare.Options{Regions: []string{east, west}})
	if err == nil || !strings.Contains(err.Error(), "cannot list the keys in "+west) {
		t.Errorf("Clean returned %v, want an error that names %s", err, west)
	}
}

// The user presses Ctrl-C when AWS has created a key and the response is in flight.
func TestInterruptDuringCreation(t *testing.T) {
	for operation, n := range map[string]int{"CreateKey": 2, "ReplicateKey": 1} {
		t.Run(operation, func(t *testing.T) {
			a := newAccount(t)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			e := remote(a.failing(east, operation, n, func(r *http.Request) (*http.Response, error) {
				resp, err := a.forward(r)
				if interrupt(); err == nil && r.Context().Err() != nil {
					t.Errorf("%s was canceled in flight", operation)
				}
				return resp, err
			}))
			if _, err := compare.Run(ctx, choose(t, "new-replica"), e, a.options()); !errors.Is(err, context.Canceled) {
				t.Errorf("Run returned %v, want context.Canceled", err)
			}
			a.wantNothingBilled()
		})
	}
}

// One transient failure must neither fail a claim nor leak a key.
func TestRunSurvivesTransientFailure(t *testing.T) {
	sizetest.Slow(t)
	a := newAccount(t)
	for _, tc := range []struct {
		name, claim, region, operation string
		n                              int
		fail                           func(*http.Request) (*http.Response, error)
	}{
		{"replica not visible to cleanup", "new-replica", west, "ScheduleKeyDeletion", 1, rejecting("NotFoundException")},
		{"shared key not visible", "datakeys", east, "Encrypt", 1, rejecting("NotFoundException")},
		{"own key not visible", "lone-primary", east, "DescribeKey", 1, rejecting("NotFoundException")},
		{"new state not visible", "disabled-again", east, "DescribeKey", 1, func(*http.Request) (*http.Response, error) {
			return respond(http.StatusOK, `{"KeyMetadata":{"KeyState":"Enabled"}}`)
		}},
		{"probe throttled", "new-replica", west, "ListKeys", 1, rejecting("ThrottlingException")},
		{"creation throttled", "new-replica", east, "CreateKey", 2, rejecting("ThrottlingException")},
		{"cleanup throttled", "new-replica", east, "ScheduleKeyDeletion", 1, rejecting("ThrottlingException")},
		{"CreateKey response lost", "replicate-twice", east, "CreateKey", 2, a.loseResponse},
		{"ReplicateKey response lost", "replicate-twice", east, "ReplicateKey", 1, a.loseResponse},
		{"cleanup response lost", "new-replica", east, "ScheduleKeyDeletion", 1, a.loseResponse},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a.t, a.notes = t, nil
			injected := false
			e := remote(a.failing(tc.region, tc.operation, tc.n, func(r *http.Request) (*http.Response, error) {
				injected = true
				return tc.fail(r)
			}))
			claims := choose(t, tc.claim)
			before, _ := a.keys()
			report, err := compare.Run(t.Context(), claims, e, a.options())
			kmstest.OK(t, err)
			if !injected {
				t.Error("the failure was not injected")
			}
			for _, r := range report.Results {
				if r.Verdict != compare.MatchesAWS {
					t.Errorf("%s is %s: %s", r.ID, r.Verdict, r.Actual)
				}
			}
			if len(report.Leftovers) > 0 {
				t.Errorf("Leftovers = %q, want none", report.Leftovers)
			}
			after, _ := a.keys()
			if got, want := len(after)-len(before), compare.PlanOf(claims).Keys; got != want && !strings.HasSuffix(tc.name, "Key response lost") {
				t.Errorf("the run created %d keys, want %d as planned", got, want)
			}
			a.wantNothingBilled()
		})
	}
}

// A key that may exist but cannot be found or removed must be reported.
func TestRunReportsLeftovers(t *testing.T) {
	a := newAccount(t)
	for _, tc := range []struct {
		name, claim, want string
		transport         interceptor
	}{
		{"CreateKey outcome unknown", "default-key", "up to 1 key in " + east, a.failing(east, "CreateKey", 2, func(*http.Request) (*http.Response, error) {
			return respond(http.StatusInternalServerError, `{"__type":"KMSInternalException"}`)
		})},
		{"key never visible", "default-key", "NotFoundException", func(r *http.Request, operation string) (*http.Response, error) {
			if operation == "ScheduleKeyDeletion" {
				return reject("NotFoundException")
			}
			return a.forward(r)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := a.options()
			o.Timeout = time.Nanosecond
			e := endpoint.Endpoint{URL: a.URL, HTTP: &http.Client{Transport: tc.transport}}
			report, err := compare.Run(t.Context(), choose(t, tc.claim), e, o)
			kmstest.OK(t, err)
			if len(report.Leftovers) == 0 || !strings.Contains(report.Leftovers[0], tc.want) {
				t.Errorf("Leftovers = %q, want %q", report.Leftovers, tc.want)
			}
		})
	}
}

// After CancelKeyDeletion, AWS may briefly still show the key as pending deletion.
func TestCleanupDistrustsStateAfterCancellation(t *testing.T) {
	a := newAccount(t)
	set, err := compare.Builtin()
	kmstest.OK(t, err)
	kmstest.OK(t, set.Parse("extra", "source second-hand\nclaim canceled A deletion is canceled\nkey k\nScheduleKeyDeletion KeyId=$k\nCancelKeyDeletion KeyId=$k\n"))
	claims, err := set.Choose("canceled")
	kmstest.OK(t, err)
	// The claim sends the first ScheduleKeyDeletion, and cleanup reaches its key with the third.
	stale := a.failing(east, "ScheduleKeyDeletion", 3, rejecting("KMSInvalidStateException"))
	_, err = compare.Run(t.Context(), claims, remote(func(r *http.Request, operation string) (*http.Response, error) {
		if operation == "DescribeKey" && sigv4.ScopeRegion(r) == east {
			return respond(http.StatusOK, `{"KeyMetadata":{"KeyState":"PendingDeletion"}}`)
		}
		return stale(r, operation)
	}), a.options())
	kmstest.OK(t, err)
	a.wantNothingBilled()
}

// The runner retries a request while a key is being created. That must not hide the very rejection
// that a claim rules out.
func TestLatePromotionIsADifference(t *testing.T) {
	a := newAccount(t)
	const rejection = `{"__type":"KMSInvalidStateException","message":"The replica is creating."}`
	transport := a.failing(east, "UpdatePrimaryRegion", 1, func(*http.Request) (*http.Response, error) {
		return respond(http.StatusBadRequest, rejection)
	})
	e := endpoint.Endpoint{URL: a.URL, HTTP: &http.Client{Transport: transport}}
	report, err := compare.Run(t.Context(), choose(t, "promote-new-replica"), e, a.options())
	kmstest.OK(t, err)
	if got := report.Results[0].Verdict; got != compare.Differs {
		t.Errorf("the verdict is %s, want %s", got, compare.Differs)
	}
}

func TestFullRunMatchesPlan(t *testing.T) {
	sizetest.Slow(t)
	a := newAccount(t)
	claims := choose(t)
	plan := compare.PlanOf(claims)
	e := endpoint.Endpoint{URL: a.URL, OnResponse: func(operation, _ string) {
		if operation != "ReEncrypt" && !slices.Contains(plan.Actions, "kms:"+operation) {
			t.Errorf("the plan's policy lacks %s", operation)
		}
	}}
	_, err := compare.Run(t.Context(), claims, e, compare.Options{Timeout: time.Minute, Notify: t.Errorf})
	kmstest.OK(t, err)
	_, err = compare.Clean(t.Context(), e, compare.Options{})
	kmstest.OK(t, err)

	// Meridian accepts one CreateKey that AWS rejects (policy-of-nobody).
	want := plan.Keys + len(plan.ManagedAliases) + 1
	if all, billed := a.keys(); len(all) != want || len(billed) > 0 {
		t.Errorf("the run created %d keys and left %v; want %d and none", len(all), billed, want)
	}
	if plan.MaxPendingDays != 30 {
		t.Errorf("MaxPendingDays = %d, want 30", plan.MaxPendingDays)
	}
}

// Clean recognizes keys by their description, so no claim may give a key an unmarked one.
func TestClaimsMarkDescriptions(t *testing.T) {
	description := regexp.MustCompile(`(?m)^(?:key \w+|CreateKey|UpdateKeyDescription KeyId=\$\w+) (?:.* )?Description=(\S*).*\n?(refused)?`)
	checked := 0
	for _, c := range choose(t) {
		for _, m := range description.FindAllStringSubmatch(c.Text, -1) {
			if checked++; m[2] == "" && !strings.HasPrefix(m[1], "$run") {
				t.Errorf("claim %s sets the description %q, which does not begin with $run", c.ID, m[1])
			}
		}
	}
	if checked == 0 {
		t.Error("found no claim that sets a description")
	}
}

// The transport responds by itself, so no request leaves the process.
func TestOtherPartitions(t *testing.T) {
	for _, hosts := range [][]string{
		{"kms.cn-north-1.amazonaws.com.cn", "kms.cn-northwest-1.amazonaws.com.cn"},
		{"kms.cn-north-1.api.amazonwebservices.com.cn", "kms.cn-northwest-1.api.amazonwebservices.com.cn"},
		{"kms.us-gov-west-1.amazonaws.com", "kms.us-gov-east-1.amazonaws.com"},
		{"kms.eusc-de-east-1.amazonaws.eu"},
	} {
		var got []string
		e := endpoint.Endpoint{URL: "https://" + hosts[0], HTTP: &http.Client{
			Transport: interceptor(func(r *http.Request, _ string) (*http.Response, error) {
				if !slices.Contains(got, r.URL.Host) {
					got = append(got, r.URL.Host)
				}
				return respond(http.StatusOK, `{"Keys":[],"Aliases":[]}`)
			}),
		}}
		if _, err := compare.Clean(t.Context(), e, compare.Options{}); err != nil || !slices.Equal(got, hosts) {
			t.Errorf("Clean at %s sent requests to %v and returned %v; want %v, nil", e.URL, got, err, hosts)
		}
		if region := strings.Split(hosts[0], ".")[1]; e.AWSRegion() != region {
			t.Errorf("OfAWS() = %q for %s, want %s", e.AWSRegion(), e.URL, region)
		}
	}
}
