package scenario_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

const withKey = "title t\nin us-east-1 CreateKey MultiRegion=true Description=a\nsave $k = KeyMetadata.KeyId\n"

const withCiphertext = withKey + "in us-east-1 Encrypt KeyId=$k Plaintext=text:x\nsave $c = CiphertextBlob\n"

// TestUnmetExpectationFails checks that a run fails at the line of an unmet expectation and reports
// the actual result.
func TestUnmetExpectationFails(t *testing.T) {
	for _, c := range []struct {
		text    string
		verdict scenario.Verdict
		line    int
		got     string
	}{
		{withKey + "expect KeyMetadata.Description = b", scenario.Failed, 2, "KeyMetadata.Description = a"},
		{withKey + "expect KeyMetadata.Description != a", scenario.Failed, 2, "a"},
		{withKey + "expect KeyMetadata.DeletionDate exists", scenario.Failed, 2, "KeyMetadata"},
		{withKey + "expect KeyMetadata.KeyId absent", scenario.Failed, 2, "KeyMetadata"},
		{withKey + "expect error NotFoundException", scenario.Failed, 2, "success"},
		{withKey + "in us-east-1 DescribeKey KeyId=nothing", scenario.Failed, 4, "error NotFoundException"},
		{withKey + "in us-east-1 DescribeKey KeyId=nothing\nexpect error DisabledException", scenario.Failed, 4, "error NotFoundException"},
		{withKey + "in us-east-1 DescribeKey KeyId=nothing\nexpect unavailable", scenario.Failed, 4, "error NotFoundException"},
		{withKey + "check us-east-1 $k is Disabled", scenario.Failed, 4, "$k in us-east-1 is Enabled"},
		{withKey + "check us-east-1 $k is Enabled REPLICA", scenario.Failed, 4, "$k in us-east-1 is Enabled PRIMARY"},
		{withKey + "check eu-west-1 $k is Enabled", scenario.Failed, 4, "$k in eu-west-1 is missing"},
		{withKey + "check us-east-1 $k Description = b", scenario.Failed, 4, "is a"},
		{withKey + "check us-east-1 $k rotations 1", scenario.Failed, 4, "0 rotations"},
		{withKey + "check us-east-1 silent", scenario.Failed, 4, "success"},
		{withKey + "kill us-east-1\ncheck us-east-1 answers", scenario.Failed, 5, "unavailable"},
		{withKey + "check invariants hold and us-east-1 $k is Disabled", scenario.Failed, 4, "Enabled"},
		{withKey + "wait until eu-west-1 $k is Enabled within 2s", scenario.TimedOut, 4, "missing"},
		{withKey + "hold 2s eu-west-1 $k is Enabled", scenario.Failed, 4, "missing"},
		{withKey + "partition us-east-1 eu-west-1\nin us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1\ncheck converged", scenario.Failed, 6, "us-east-1 has 1 key waiting to replicate"},
		{withCiphertext + "check $c fails in us-east-1", scenario.Failed, 6, "decrypts"},
		{withCiphertext + "check $c decrypts in eu-west-1", scenario.Failed, 6, "AccessDeniedException"},
		{withCiphertext + "check $c fails in eu-west-1 DisabledException", scenario.Failed, 6, "AccessDeniedException"},
		{withCiphertext + "meanwhile decrypt $c in us-east-1\nin us-east-1 DisableKey KeyId=$k\nend", scenario.Failed, 6, "failed; first failure: $c in us-east-1"},
		{withKey + "check losing us-east-1 costs nothing of $k", scenario.Failed, 4, "no other Region has a usable replica"},
		{withKey + "check losing eu-west-1 costs nothing of $k", scenario.Failed, 4, "eu-west-1 reported no state for key $k"},
		{withKey + "check eu-west-1 is behind us-east-1 in $k", scenario.Failed, 4, "us-east-1 does not replicate to eu-west-1"},
		{withKey + "fence eu-west-1", scenario.Failed, 4, "node eu-west-1/1 of eu-west-1 is running"},
		{withKey + "kill eu-west-1\nfence eu-west-1 is refused", scenario.Failed, 5, "the command succeeded"},
		{withKey + "force-promote $k in us-east-1", scenario.Failed, 4, "the key is the primary"},
		{withKey + "you \"Look\" until us-east-1 $k is Enabled\nheal\nend", scenario.Failed, 4, "$k in us-east-1 is Enabled"},
		{withKey + "you \"Do it\" until us-east-1 $k is Disabled\nheal\nend", scenario.TimedOut, 4, "$k in us-east-1 is Enabled"},
		{withCiphertext + "kill us-east-1\nkill us-east-1/leader", scenario.BackendFailed, 7, ""},
	} {
		report, out := runText(t, c.text)
		if report.Verdict != c.verdict || len(report.Steps) == 0 {
			t.Errorf("%s\nverdict %s\n%s", c.text, report.Verdict, out)
			continue
		}
		last := report.Steps[len(report.Steps)-1]
		if last.Line != c.line {
			t.Errorf("scenario %q: line of the last step = %v, want %v", c.text, last.Line, c.line)
		}
		if last.OK {
			t.Errorf("scenario %q: the last step passed, want a failure", c.text)
		}
		if !strings.Contains(last.Got, c.got) {
			t.Errorf("scenario %q: result %q lacks %q", c.text, last.Got, c.got)
		}
		if !strings.Contains(out, "✗") {
			t.Errorf("scenario %q: the output marks no step as failed:\n%s", c.text, out)
		}
	}
}

// tamperingBackend modifies the responses of the backend that it wraps.
type tamperingBackend struct {
	world.Backend
	change func(world.Call, *world.Response)
}

func (b tamperingBackend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	a, err := b.Backend.Call(ctx, c)
	b.change(c, &a)
	return a, err
}

// TestInvariantViolationsAreDetected checks that "invariants hold" fails on a second primary, a
// failed decryption or a wrong plaintext.
func TestInvariantViolationsAreDetected(t *testing.T) {
	text := withCiphertext + "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1\nwait until eu-west-1 $k is Enabled\ncheck invariants hold"
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		got    string
		change func(world.Call, *world.Response)
	}{
		{"two primaries", "primaries in us-east-1 and eu-west-1", func(c world.Call, r *world.Response) {
			if c.Operation == "DescribeKey" && c.Region == "eu-west-1" {
				r.Output = bytes.ReplaceAll(r.Output, []byte(`"REPLICA"`), []byte(`"PRIMARY"`))
			}
		}},
		{"does not decrypt", "$c does not decrypt in eu-west-1", func(c world.Call, r *world.Response) {
			if c.Operation == "Decrypt" && c.Region == "eu-west-1" {
				*r = world.Response{Code: "InvalidCiphertextException"}
			}
		}},
		{"wrong plaintext", "wrong plaintext", func(c world.Call, r *world.Response) {
			if c.Operation == "Decrypt" {
				r.Output = json.RawMessage(`{"Plaintext":"AAAA"}`)
			}
		}},
	} {
		var out bytes.Buffer
		report := scenario.Run(t.Context(), s, tamperingBackend{simulated(t, s, 1), c.change}, &out, scenario.Options{})
		if report.Verdict != scenario.Failed || !strings.Contains(out.String(), c.got) {
			t.Errorf("%s: verdict = %s, want a failure with %q:\n%s", c.name, report.Verdict, c.got, &out)
		}
	}
}

// featurelessBackend supports no optional features.
type featurelessBackend struct{ world.Backend }

func (featurelessBackend) Supports(f world.Feature) error {
	return fmt.Errorf("%w %s", world.ErrUnsupported, f)
}

// TestUnsupportedScenarioIsSkipped checks that a skipped scenario reports the reason and runs no
// steps.
func TestUnsupportedScenarioIsSkipped(t *testing.T) {
	for text, reason := range map[string]string{
		withKey + "kill us-east-1":                             "kill and start nodes",
		withKey + "repeat 2\npause us-east-1\nend":             "pause nodes",
		withKey + "clock advance 1d":                           "move the time ahead",
		withKey + "partition us-east-1 eu-west-1":              "faults between Regions",
		"nodes 2\n" + withKey + "flap us-east-1/1 us-east-1 2": "faults between the nodes of a Region",
		withKey + "lag aws-like":                               "hold back what Regions tell each other",
		withKey + "sync pause":                                 "pause synchronisation",
		withKey + "fence us-east-1":                            "declare a Region lost for ever",
		withKey + "force-promote $k in us-east-1":              "promote without the old primary's consent",
		withKey + "wipe broker":                                "wipe the broker",
		withKey + "proxy xks.example.com works":                "run a proxy of an external key manager",
		"not in sim: needs real processes\n" + withKey:         "needs real processes",
		"regions us-east-1 sa-east-1\n" + withKey:              "the cluster has no Region sa-east-1",
		"regions us-east-1\nnodes 5\n" + withKey:               "has 2 node(s), but the scenario needs 5: add one with `meridian add us-east-1`",
	} {
		s, err := scenario.Parse("test", text)
		if err != nil {
			t.Fatal(err)
		}
		three, err := scenario.Parse("three", "nodes 2\n"+withKey)
		if err != nil {
			t.Fatal(err)
		}
		report := scenario.Run(t.Context(), s, featurelessBackend{simulated(t, three, 1)}, &bytes.Buffer{}, scenario.Options{})
		if report.Verdict != scenario.Skipped {
			t.Errorf("scenario %q: verdict = %v, want %v", text, report.Verdict, scenario.Skipped)
		}
		if !strings.Contains(report.Reason, reason) {
			t.Errorf("scenario %q: reason %q lacks %q", text, report.Reason, reason)
		}
		if len(report.Steps) != 0 {
			t.Errorf("scenario %q: executed steps = %+v, want none", text, report.Steps)
		}
	}
}

// failingBackend returns a backend error for every request.
type failingBackend struct{ world.Backend }

func (failingBackend) Call(context.Context, world.Call) (world.Response, error) {
	return world.Response{}, errors.New("injected backend failure")
}

// TestBackendErrorIsBroken checks that a backend error gives the verdict BackendFailed rather than Passed
// or Failed.
func TestBackendErrorIsBroken(t *testing.T) {
	s, err := scenario.Parse("test", withKey)
	if err != nil {
		t.Fatal(err)
	}
	report := scenario.Run(t.Context(), s, failingBackend{simulated(t, s, 1)}, &bytes.Buffer{}, scenario.Options{})
	if report.Verdict != scenario.BackendFailed {
		t.Errorf("verdict = %v, want %v", report.Verdict, scenario.BackendFailed)
	}
	if want := "injected backend failure"; !strings.Contains(report.Reason, want) {
		t.Errorf("reason %q lacks %q", report.Reason, want)
	}
}

// cancelingBackend cancels the run's context on the first request.
type cancelingBackend struct {
	world.Backend
	stop func()
}

func (b cancelingBackend) Call(ctx context.Context, _ world.Call) (world.Response, error) {
	b.stop()
	return world.Response{}, ctx.Err()
}

// TestCanceledRunIsStopped checks that cancellation gives the verdict Stopped, with a line number,
// rather than a backend error.
func TestCanceledRunIsStopped(t *testing.T) {
	s, err := scenario.Parse("test", withKey)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var out bytes.Buffer
	report := scenario.Run(ctx, s, cancelingBackend{simulated(t, s, 1), stop}, &out, scenario.Options{})
	if report.Verdict != scenario.Stopped {
		t.Errorf("verdict = %v, want %v", report.Verdict, scenario.Stopped)
	}
	if want := "stopped at line"; !strings.Contains(out.String(), want) {
		t.Errorf("output %q lacks %q", out.String(), want)
	}
	if strings.Contains(out.String(), "canceled") {
		t.Errorf("the output shows the context's error:\n%s", &out)
	}
}

func runSimulated(t *testing.T, text string) (scenario.Report, *bytes.Buffer) {
	t.Helper()
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	return scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{}), &out
}

func TestSimulatedFaultsBetweenRegions(t *testing.T) {
	const (
		replicate = "\nin us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1"
		blocked   = replicate + "\nhold 2s eu-west-1 $k is missing"
		arrives   = "\nwait until eu-west-1 $k is Enabled"
	)
	for name, steps := range map[string]string{
		"sender":             "partition us-east-1/leader eu-west-1" + blocked,
		"receiver":           "drop us-east-1 eu-west-1/leader 1" + blocked,
		"two nodes":          "delay us-east-1/leader eu-west-1/leader 1m" + blocked,
		"follower":           "partition us-east-1/3 eu-west-1" + replicate + arrives,
		"former leader":      "partition us-east-1/1 eu-west-1" + blocked + "\nkill us-east-1/1" + arrives,
		"overlapping delays": "delay us-east-1 eu-west-1 10ms\ndelay us-east-1 -> eu-west-1 1m" + blocked,
		"overlapping drops":  "drop us-east-1 eu-west-1 0.01\ndrop us-east-1 -> eu-west-1 1" + blocked,
	} {
		t.Run(name, func(t *testing.T) {
			report, out := runSimulated(t, "nodes 3\n"+withKey+steps)
			checkPassed(t, report, out)
		})
	}
}

func TestSimulationRejectsFaultWithoutEffect(t *testing.T) {
	for fault, rejected := range map[string]bool{
		"delay us-east-1/1 us-east-1 1s":      true,
		"drop us-east-1 us-east-1 1":          true,
		"duplicate us-east-1/1 us-east-1/2 1": true,
		"partition us-east-1/1 us-east-1":     false,
		"drop us-east-1/1 eu-west-1 1":        false,
	} {
		report, out := runSimulated(t, "title t\nnodes 3\n"+fault)
		if skipped := report.Verdict == scenario.Skipped; skipped != rejected {
			t.Errorf("%s: want skipped=%v, got:\n%s", fault, rejected, out)
		}
	}
}
