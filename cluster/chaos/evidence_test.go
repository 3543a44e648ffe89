package chaos

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/checkreport"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// recordedRun is a run without a load, whose clients a test drives.
type recordedRun struct {
	*run
	file bytes.Buffer
}

func newRecordedRun(t *testing.T, regions ...string) *recordedRun {
	c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 1}})
	r := &recordedRun{run: &run{c: c.Cluster.Cluster, keys: newKeyPool(regions)}}
	r.Note = t.Logf
	var err error
	r.rec, err = history.NewRecorder(&r.file, history.Header{})
	kmstest.OK(t, err)
	r.factory = newClientFactory(c.File, c.Program.Network, r.rec)
	t.Cleanup(r.factory.http.CloseIdleConnections)
	return r
}

func (r *recordedRun) history(t *testing.T) *history.History {
	kmstest.OK(t, r.rec.Flush())
	h, err := history.Read(bytes.NewReader(r.file.Bytes()))
	kmstest.OK(t, err)
	return h
}

func TestViolationShowsRetriesAndMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const region = "us-east-1"
		r := newRecordedRun(t, region)
		r.Requests.LostResponse = 1
		c := r.newLoadClient("c1", "", 0)
		c.createKey(t.Context(), newSlots(SingleRegion)[0], region, "")
		response := c.send(t.Context(), requestgen.Request{
			Account: history.DefaultAccount, Region: region, Operation: "DescribeKey",
			Input: map[string]any{"KeyId": "alias/absent"},
		})
		if response.Code != "NotFoundException" {
			t.Errorf("the SDK read the error %q, want NotFoundException", response.Code)
		}

		violation := clients.Verdict{Checker: "linearizable", Violation: "a test", Example: r.history(t).Entries}
		if text := violation.String(); strings.Count(text, "retried") != 1 || !strings.Contains(text, "CreateKey (retried") {
			t.Errorf("want only CreateKey shown as retried:\n%s", text)
		}
		report := &Report{Attempts: r.factory.attempts.list()}
		report.Verdicts = []clients.Verdict{{Checker: "fresh"}, violation, {Checker: "logs", Violation: "the cause"}}
		before, section, _ := strings.Cut(renderHTML(t, report), "<h2>Violation: linearizable")
		if !strings.Contains(before, "<h2>Violation: logs") {
			t.Error("the finding about a node is not the first")
		}
		for _, want := range []string{
			"CreateKey (retried: 2 attempts)", "2 of CreateKey", "1 of DescribeKey", "is not found",
		} {
			if !strings.Contains(section, want) {
				t.Errorf("the violation's section lacks %q", want)
			}
		}
		if strings.Contains(r.file.String(), "is not found") {
			t.Error("the recording has the server's message")
		}
	})
}

// A silentTransport never responds.
type silentTransport struct{}

func (silentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestDeliberateTimeoutsAreNotUnexplained(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*client)
		want   string
	}{
		"hasty retries":   {func(c *client) { c.addOption(retryEarly) }, "1 timed out on purpose"},
		"a short timeout": {func(c *client) { c.timeout = time.Second }, "1 timed out on purpose"},
		"a patient one":   {func(*client) {}, "1 failed without a fault"},
	} {
		synctest.Test(t, func(t *testing.T) {
			const region = "us-east-1"
			r := newRecordedRun(t, region)
			r.factory.wrap = func(http.RoundTripper) http.RoundTripper { return silentTransport{} }
			c := r.factory.newClient("c1", "", 0, r.keys)
			test.change(c)
			ctx, cancel := c.withTimeout(t.Context())
			defer cancel()
			c.send(ctx, requestgen.Request{Account: history.DefaultAccount, Region: region, Operation: "ListKeys"})

			if got := checkreport.NewRequests(r.history(t)).Summary(); !strings.Contains(got, test.want) {
				t.Errorf("%s: got %q, want %q", name, got, test.want)
			}
		})
	}
}

func TestUnsettledRunNamesAKey(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const from, to = "us-east-1", "eu-west-1"
		r := newRecordedRun(t, from, to)
		c := r.factory.newClient("c1", "", 0, r.keys)
		// The partition comes first, because createKey may already replicate the key.
		kmstest.OK(t, r.c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: from, B: to}))
		key := c.createKey(t.Context(), newSlots(MovingPrimary)[0], from, "")
		c.generator.Do(t.Context(), key, requestgen.Step{Operation: "ReplicateKey", Region: from, Other: to})

		r.awaitConvergence(t.Context(), r.c, "the test began")
		want := "key " + key.ID + " is waiting to replicate from " + from + " to " + to
		if !strings.Contains(r.convergence.Violation, want) {
			t.Errorf("got the violation %q, want it to contain %q", r.convergence.Violation, want)
		}
	})
}

// adviseReplace is an auditor whose violation ends as those of `verify` do.
func adviseReplace(context.Context, *operate.Cluster) clients.Verdict {
	return clients.Verdict{Checker: "advisor", Violation: "a node is damaged. Next: `meridian replace us-east-1/1`"}
}

func TestOnlyLastingClusterGetsAdvice(t *testing.T) {
	for _, isDisposable := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{For: time.Second, Clients: 1, Auditors: []Auditor{adviseReplace}, Disposable: isDisposable}
			report, err := Run(t.Context(), newRecordedRun(t, "us-east-1").c, o)
			kmstest.OK(t, err)
			if text := report.String(); strings.Contains(text, "`meridian ") == isDisposable {
				t.Errorf("disposable: %t, but the report is:\n%s", isDisposable, text)
			}
		})
	}
}

func TestRecordingIsCompleteBeforeTheChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes []string
		o := Options{For: time.Second, Clients: 1, History: filepath.Join(t.TempDir(), "run.jsonl")}
		o.Note = func(format string, _ ...any) { notes = append(notes, format) }
		var complete []byte
		o.AfterRecording = func() {
			complete, _ = os.ReadFile(o.History) // compared below
			if last := notes[len(notes)-1]; !strings.HasPrefix(last, "faults healed") {
				t.Errorf("the recording was complete only after the step %q", last)
			}
		}
		_, err := Run(t.Context(), newRecordedRun(t, "us-east-1").c, o)
		kmstest.OK(t, err)

		final, err := os.ReadFile(o.History)
		kmstest.OK(t, err)
		if !bytes.Equal(complete, final) {
			t.Errorf("the complete recording had %d bytes, but the final one has %d", len(complete), len(final))
		}
	})
}
