package kmstest_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

const east, west = "us-east-1", "eu-west-1"

// wantFailure runs test, including its cleanup, and checks the message with which it fails.
func wantFailure(t *testing.T, want string, test func(testing.TB)) {
	t.Helper()
	defer func() {
		t.Helper()
		if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
			t.Errorf("the test failed with %q, want %q", got, want)
		}
	}()
	inner := inTest()
	defer inner.end()
	test(inner)
}

func listKeys(t *testing.T, service *kmstest.KMS, region string) error {
	_, err := service.In(region).Trying(1).ListKeys(t.Context(), nil)
	return err
}

func TestRuleForCallerAndDuration(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east, west))
	const other = "111122223333"
	rule := service.AddRule(kmstest.Rule{
		Effect: kmstest.Throttle, Operation: "Sign,ListKeys", Region: east + "," + west,
		Caller: "arn:aws:iam::" + other + ":root", For: time.Hour,
	})
	kmstest.OK(t, listKeys(t, service, west))
	_, err := service.In(west).As(other, "test").Trying(1).ListKeys(t.Context(), nil)
	kmstest.Refused(t, err, "ThrottlingException")
	if rule.Hits() != 1 {
		t.Errorf("%d hits, want 1", rule.Hits())
	}
	wantFailure(t, "positive duration", func(t testing.TB) {
		service.For(t).AddRule(kmstest.Rule{Effect: kmstest.Throttle, For: -time.Second})
	})
}

func TestRuleForFirstAttempts(t *testing.T) {
	service := kmstest.Start(t)
	service.AddRule(kmstest.Rule{Effect: kmstest.Throttle, FirstAttempts: true})
	kmstest.Refused(t, listKeys(t, service, east), "ThrottlingException")
	kmstest.OK(t, listKeys(t, service, east))
	wantFailure(t, "both AllAttempts and FirstAttempts", func(t testing.TB) {
		service.For(t).AddRule(kmstest.Rule{Effect: kmstest.Throttle, AllAttempts: true, FirstAttempts: true})
	})
}

func TestFaultsEndWithTheTest(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east, west))
	t.Run("faults", func(t *testing.T) {
		sub := service.For(t)
		sub.SetLag(kmstest.Lag{Latency: time.Hour})
		sub.SetLag(kmstest.Lag{Latency: 2 * time.Hour})
		sub.SetThrottle(map[string]float64{"ListKeys": 0})
		kmstest.Refused(t, listKeys(t, sub, east), "ThrottlingException")
		sub.Partition(east, west)
		sub.StopRegion(west)
		sub.AdvanceClock(time.Minute)
		sub.AddRule(kmstest.Rule{Effect: kmstest.Error, Error: "DisabledException"})
		kmstest.Refused(t, listKeys(t, sub, east), "DisabledException")
	})
	kmstest.OK(t, listKeys(t, service, east))
	kmstest.OK(t, listKeys(t, service, west))
	service.In(east).Replicate(service.In(east).Make(true), service.In(west))

	wantFailure(t, "never matched", func(t testing.TB) { service.For(t).AddRule(kmstest.Rule{Effect: kmstest.Throttle}) })
	wantFailure(t, "unknown operation", func(t testing.TB) {
		service.For(t).AddRule(kmstest.Rule{Effect: kmstest.Throttle, Operation: "decrypt"})
	})
	service.AddRule(kmstest.Rule{Effect: kmstest.Throttle, Operation: "Sign", Optional: true})
	rule := service.AddRule(kmstest.Rule{Effect: kmstest.Throttle})
	kmstest.Refused(t, listKeys(t, service, east), "ThrottlingException")
	service.Heal()
	kmstest.OK(t, listKeys(t, service, east))
	if rule.Hits() != 1 {
		t.Errorf("a removed rule reports %d hits, want 1", rule.Hits())
	}
}

func TestOneWayPartition(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east, west))
	service.PartitionOneWay(east, west)
	service.PartitionOneWay(east, west) // replaces the first
	t.Run("other directions", func(t *testing.T) {
		service.For(t).PartitionOneWay(west, east)
		service.For(t).Partition(west, east)
	})
	wantFailure(t, "two different Regions", func(t testing.TB) { service.For(t).Partition(east, east) })
	wantFailure(t, "takes no list", func(t testing.TB) { service.For(t).Partition(east+"/majority", east) })
	var active controlapi.Partitions
	api := controlapi.Client{URL: service.URL, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	kmstest.OK(t, api.Do(t.Context(), http.MethodGet, "/partitions", nil, &active))
	if got, want := fmt.Sprint(active.Partitions), "[{[us-east-1 eu-west-1] true}]"; got != want {
		t.Fatalf("got the partitions %s, want %s", got, want)
	}

	request := &kms.ReplicateKeyInput{KeyId: new(service.In(east).Make(true)), ReplicaRegion: new(west)}
	_, err := service.Client(east).ReplicateKey(t.Context(), request)
	kmstest.OK(t, err)
	if service.WaitConvergedWithin(200*time.Millisecond) == nil {
		t.Error("the Regions converged during the partition")
	}
	service.Heal()
	kmstest.OK(t, service.WaitConvergedWithin(5*time.Minute))
}

func TestNow(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east), kmstest.Flags("--fixed-clock=2030-01-31"))
	service.AdvanceClock(24 * time.Hour)
	if got, want := service.Now(), time.Date(2030, 2, 1, 0, 0, 0, 0, time.UTC); !got.Equal(want) {
		t.Errorf("Region time is %v, want %v", got, want)
	}
}

// checkIsolated checks that two handles use one server but see neither keys, rules nor calls of the
// other.
func checkIsolated(t *testing.T, a, b *kmstest.KMS) {
	t.Helper()
	if a.URL != b.URL || a.Account() == b.Account() {
		t.Fatalf("got %s with account %s and %s with account %s, want one server and two accounts", a.URL, a.Account(), b.URL, b.Account())
	}
	a.In(east).Make(false)
	a.AddRule(kmstest.Rule{Effect: kmstest.Throttle})
	kmstest.Refused(t, listKeys(t, a, east), "ThrottlingException")
	b.Heal()
	if keys := b.In(east).Keys(); len(keys) > 0 {
		t.Errorf("a test sees the keys of another: %v", keys)
	}
	kmstest.Refused(t, listKeys(t, a, east), "ThrottlingException")
	if inA, inB, later := a.Calls(kmstest.CallFilter{}), b.Calls(kmstest.CallFilter{}), a.For(t).Calls(kmstest.CallFilter{}); len(inA) != 3 || len(inB) != 1 || len(later) != 0 {
		t.Errorf("got calls %v, %v and %v, want 3, 1 and 0", inA, inB, later)
	}
	wantFailure(t, "kmstest.Private()", func(t testing.TB) { a.For(t).Reset() })
}

func TestShared(t *testing.T) {
	t.Cleanup(func() { kmstest.OK(t, kmstest.CloseShared()) })
	checkIsolated(t, kmstest.Start(t, kmstest.Shared(), kmstest.Regions(east)), kmstest.Start(t, kmstest.Shared(), kmstest.Regions(east)))
}

func TestAttach(t *testing.T) {
	running := kmstest.Start(t, kmstest.Regions(east))
	t.Setenv("MERIDIAN_ENDPOINT", running.URL)
	attached := kmstest.Start(t)
	if attached.URL != running.URL {
		t.Fatalf("Start used %s, want %s", attached.URL, running.URL)
	}
	checkIsolated(t, attached, kmstest.Start(t, kmstest.Regions(east)))
	if kmstest.Start(t, kmstest.Private(), kmstest.Regions(east)).URL == running.URL || kmstest.Start(t, kmstest.Regions(west)).URL == running.URL {
		t.Error("Start attached although the options need another server")
	}
}

func TestSharesTheServerOfASearchWithTheSameFiles(t *testing.T) {
	identity := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(identity, []byte("developmentKeys: true\naccounts: [{id: \"111122223333\"}]"), 0o600))
	running := kmstest.Start(t, kmstest.Regions(east), kmstest.IdentityFile(identity))
	regions := func(context.Context, []string) []string { return []string{east} }
	broker, err := attach.Listen(attach.Offer{IdentityFile: identity}, regions)
	kmstest.OK(t, err)
	defer broker.Close()
	_, url, _ := strings.Cut(broker.Env(), "=")
	t.Setenv(attach.Variable, url)
	t.Setenv("MERIDIAN_ENDPOINT", running.URL)

	if shared := kmstest.Start(t, kmstest.IdentityFile(identity)); shared.URL != running.URL {
		t.Errorf("Start used %s, want %s", shared.URL, running.URL)
	}
	kmstest.Start(t, kmstest.Private(), kmstest.Regions(east))
	if problem := broker.Problem(); !strings.Contains(problem, t.Name()) {
		t.Errorf("the search's problem is %q, want the name of the private test", problem)
	}
}

func TestEventualConsistency(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east), kmstest.Flags("--eventual-consistency=5s"))
	user := service.In(east)
	kmstest.Eventually(t, "a new key is not found", func() error {
		if _, err := user.Describe(user.Make(false)); kmstest.Code(err) != "NotFoundException" {
			return fmt.Errorf("DescribeKey returned %w", err)
		}
		return nil
	})
	service.SetEventualConsistency(0, 0)
	for range 5 {
		_, err := user.Describe(user.Make(false))
		kmstest.OK(t, err)
	}
}

func TestFlags(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east), kmstest.Flags("--fixed-clock", "2030-01-31", "--lag=aws-like"))
	for range 2 {
		out, err := service.Client(east).CreateKey(t.Context(), &kms.CreateKeyInput{})
		kmstest.OK(t, err)
		if got := out.KeyMetadata.CreationDate.UTC().Format(time.DateOnly); got != "2030-01-31" {
			t.Errorf("the key was created on %s, want the fixed date", got)
		}
		var lag controlapi.Lag
		kmstest.OK(t, (&controlapi.Client{URL: service.URL}).Do(t.Context(), http.MethodGet, "/lag", nil, &lag))
		if lag.Definition.Name != "aws-like" {
			t.Errorf("the lag profile is %q, want aws-like", lag.Definition.Name)
		}
		service.Reset()
	}
	kmstest.Start(t, kmstest.Regions(east), kmstest.Flags("--eventual-consistency-seed=7")) // needs no window, unlike in serve
	for want, options := range map[string][]kmstest.Option{
		"the supported flags are": {kmstest.Flags("--data", "d")},
		"unexpected argument":     {kmstest.Flags("lag")},
		"aws-like":                {kmstest.Flags("--lag", "slow")},
		"cannot be used together": {kmstest.Private(), kmstest.Shared()},
		"missing.yaml":            {kmstest.IdentityFile("missing.yaml")},
	} {
		wantFailure(t, want, func(t testing.TB) { kmstest.Start(t, options...) })
	}
}

// An identity file with its own access keys turns the development keys off, and with them anonymous
// use of the control API.
func TestIdentityFileRequiresAccessCode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(file, []byte(`accounts:
  - id: "111122223333"
    users:
      - name: alice
        policies: [AdministratorAccess]
        accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alice-example-secret-0123456789}]
`), 0o600))
	service := kmstest.Start(t, kmstest.Regions(east), kmstest.IdentityFile(file))
	for _, code := range []string{"", "wrong"} {
		outsider := controlapi.Client{URL: service.URL, AccessCode: code}
		_, readErr := outsider.Rules(t.Context())
		for _, err := range []error{readErr, outsider.StopRegion(t.Context(), east, controlapi.Outage{})} {
			if err == nil || !strings.Contains(err.Error(), "access code") {
				t.Errorf("with access code %q: got %v, want a rejection", code, err)
			}
		}
	}
	alice := service.In(east).As("AKIAALICEEXAMPLE0001", "alice-example-secret-0123456789").Trying(1)
	key := alice.Make(false)
	service.AddRule(kmstest.Rule{Effect: kmstest.Throttle, Account: "111122223333"})
	_, err := alice.Describe(key)
	kmstest.Refused(t, err, "ThrottlingException")
}
