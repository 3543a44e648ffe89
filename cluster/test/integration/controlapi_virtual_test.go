package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// withServe runs a test against `meridian serve` with two Regions, in virtual time.
func withServe(t *testing.T, o bubbletest.Options, test func(*testing.T, *bubbletest.Cluster, api)) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, o, "--regions", east+","+west)
		test(t, c, apiOf(t, c))
	})
}

func apiOf(t *testing.T, c *bubbletest.Cluster) api {
	return api{t, "http://" + c.File.Addr(c.File.Port), c.HTTP}
}

func TestOnlyActiveRulesAreFaults(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(_ *testing.T, _ *bubbletest.Cluster, a api) {
		a.want("POST /rules", `{"effect": "error", "for": "1m"}`, 201, "")
		a.want("POST /rules", `{"effect": "error"}`, 201, "")
		a.wantFaults("r1", "r2")
		time.Sleep(2 * time.Minute)
		a.wantFaults("r2")
		a.want("DELETE /faults/r2", "", 200, "meridian rule remove r2")
		a.want("GET /rules/r2", "", 404, "")

		a.want("POST /faults", `{"kind": "duplicate", "a": "us-east-1", "b": "eu-west-1", "probability": 1}`, 201, "")
		a.want("POST /partitions", `{"regions": ["us-east-1", "eu-west-1"], "oneWay": true}`, 201, "")
		a.want("DELETE /partitions?regions=eu-west-1/1,us-east-1", "", 204, "")
		a.want("GET /replication", "", 200, `"cut":true`)
		a.want("POST /heal", `{"between": ["eu-west-1", "us-east-1"]}`, 204, "")
		a.wantFaults()
	})
}

func TestOutageEndsHoweverTheRegionStarts(t *testing.T) {
	sizetest.Slow(t)
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		for name, start := range map[string]func(){
			"another process": func() { kmstest.OK(t, c.Start(t.Context(), west+"/1")) },
			"restart":         func() { a.want("POST /nodes/restart", `{"nodes": ["eu-west-1"]}`, 200, "") },
			"start":           func() { a.want("POST /nodes/start", `{"nodes": ["eu-west-1"]}`, 200, "") },
			"remove":          func() { a.want("DELETE /faults/stopped:eu-west-1", "", 200, "") },
		} {
			a.want("POST /regions/eu-west-1/stop", `{"mode": "hang"}`, 204, "")
			a.want("GET /faults", "", 200, `"mode":"hang"`)
			start()
			if name == "another process" {
				a.wantFaults() // the gateway notices when it next looks
			}
			a.want("POST /nodes/kill", `{"nodes": ["eu-west-1"]}`, 200, "")
			if text := a.want("GET /faults", "", 200, "stopped:eu-west-1"); strings.Contains(text, "hang") {
				t.Errorf("%s: the outage returned with the next kill: %s", name, text)
			}
			a.want("POST /heal", `{"all": true}`, 204, "")
		}
	})
}

func TestCrashIsNotAFault(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		a.want("POST /nodes/stop", `{"nodes": ["us-east-1"]}`, 200, "")
		a.wantFaults("stopped:us-east-1")
		a.want("POST /nodes/start", `{"nodes": ["us-east-1"]}`, 200, "")
		a.wantFaults()
		kmstest.OK(t, process.Node(c.Dir, east+"/1").Fail(1))
		a.wantFaults()
	})
}

func TestDirectNeedsNoGateway(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		ctx, direct := t.Context(), controlapi.Direct(c.Cluster.Cluster)
		kmstest.OK(t, direct.Partition(ctx, controlapi.Partition{Regions: []string{east, west}}))
		a.want("POST /replication/pause", "{}", 204, "")
		a.want("PUT /lag", `{"latency": "1s"}`, 200, "")
		a.want("PUT /throttle", `{"profile": "aws", "rates": {"CreateKey": 1}}`, 200, "")
		faults, err := direct.Faults(ctx)
		kmstest.OK(t, err)
		var got []string
		for _, f := range faults {
			got = append(got, fmt.Sprintf("%s %t", f.Kind, f.AtStart))
		}
		const want = "partition false, sync-paused false, sync-paused false, lag false, throttle false"
		if strings.Join(got, ", ") != want {
			t.Errorf("the faults are %q, want %s", got, want)
		}
		a.want("GET /faults", "", 200, "request quotas: aws, CreateKey 1/s")

		kmstest.OK(t, direct.Do(ctx, http.MethodPost, "/heal", controlapi.Heal{All: true}, nil))
		a.wantFaults("lag", "throttle") // only the gateway knows the values from startup

		_, err = direct.Rules(ctx)
		wantStatus(t, err, http.StatusServiceUnavailable, "gateway is not running")
		wantStatus(t, direct.Reset(ctx), http.StatusConflict, "nothing was reset")
	})
}

func wantStatus(t *testing.T, err error, status int, text string) {
	t.Helper()
	failure, ok := errors.AsType[*controlapi.Error](err)
	if !ok || failure.Status != status || !strings.Contains(failure.Message, text) {
		t.Errorf("got %v, want status %d with %q", err, status, text)
	}
}

func TestConsoleGetsAClient(t *testing.T) {
	if controlapi.FromContext(t.Context()) != nil {
		t.Error("a context without a request has a client")
	}
	console := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		regions, err := controlapi.FromContext(r.Context()).Regions(r.Context())
		fmt.Fprint(w, len(regions.Regions), err)
	})
	options := bubbletest.Options{Gateway: gateway.Config{Console: console}}
	withServe(t, options, func(_ *testing.T, _ *bubbletest.Cluster, a api) {
		a.want("GET /../console/", "", 200, "2 <nil>")
	})
}

func TestResponseHeaders(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, _ *bubbletest.Cluster, a api) {
		for request, want := range map[string]string{
			"GET /clock":  "200 application/json no-store nosniff ",
			"HEAD /clock": "200 application/json no-store nosniff ",
			"GET /events": "200 application/x-ndjson no-store nosniff ",
			"PUT /clock":  "405 application/json no-store nosniff GET",
		} {
			resp, _ := a.send(request, "", "Content-Type", "")
			var got strings.Builder
			got.WriteString(fmt.Sprint(resp.StatusCode))
			for _, name := range []string{"Content-Type", "Cache-Control", "X-Content-Type-Options", "Allow"} {
				got.WriteString(" " + resp.Header.Get(name))
			}
			if got.String() != want {
				t.Errorf("%s: got %q, want %q", request, got.String(), want)
			}
		}
		a.want("POST /rules", strings.Repeat(" ", 1<<20+1), 413, "exceeds")
	})
}

// The CLI must print the same through the gateway as from the data directory.
func TestInspectorsAgree(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		key := c.KMS(east).Make(true)
		c.KMS(east).Make(false)
		_, err := c.KMS(west).Describe(key)
		kmstest.Refused(t, err, "NotFoundException")
		kmstest.OK(t, c.Kill(t.Context(), west+"/1"))
		time.Sleep(time.Minute)

		remote := &controlapi.Client{URL: a.url, HTTP: a.http}
		got, want := inspect(t.Context(), remote.Inspector(), key), inspect(t.Context(), controlapi.Inspect(c.Client()), key)
		if got != want || !strings.Contains(got, "CreateKey") {
			t.Errorf("through the gateway:\n%s\nfrom the directory:\n%s", got, want)
		}
	})
}

// inspect returns the results of several queries about a key, one per line.
func inspect(ctx context.Context, in controlapi.Inspector, id string) string {
	var out strings.Builder
	key, err := in.FindKey(ctx, "", id, nil)
	fmt.Fprintln(&out, key, err)
	states, err := in.KeyStates(ctx, nil, key, adminapi.KeyQuery{})
	fmt.Fprintln(&out, len(states.States), states.Unreachable, err)
	states, err = in.Keys(ctx, controlapi.KeyQuery{})
	fmt.Fprintln(&out, len(states.States), states.Unreachable, err)
	err = in.Events(ctx, []string{east}, adminapi.EventQuery{Key: id}, func(e *timeline.Entry) error {
		_, err := fmt.Fprintln(&out, e.Region, e.Seq)
		return err
	})
	fmt.Fprintln(&out, err)
	err = in.Audit(ctx, client.AuditQuery{Regions: []string{east}, Key: id}, func(r *audit.Record) error {
		_, err := fmt.Fprintln(&out, r.Line)
		return err
	})
	fmt.Fprintln(&out, err)
	return out.String()
}

func TestReplicationOfKeys(t *testing.T) {
	sizetest.Slow(t)
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		done, pending := c.KMS(east).Make(true), c.KMS(east).Make(true)
		c.KMS(east).Replicate(done, c.KMS(west))
		a.want("POST /converge", "", 204, "")
		a.want("PUT /lag", `{"latency": "1h", "from": "us-east-1"}`, 200, "")
		input := map[string]any{"KeyId": pending, "ReplicaRegion": west}
		kmstest.OK(t, c.Client().Call(t.Context(), east, "000000000000", "ReplicateKey", input, nil))

		if text := a.want("GET /replication/keys", "", 200, pending); strings.Contains(text, done) {
			t.Errorf("the keys that are behind include one that has converged: %s", text)
		}
		if text := a.want("GET /replication/keys?key="+done, "", 200, done); strings.Contains(text, pending) {
			t.Errorf("the replication of one key includes another: %s", text)
		}
		a.want("POST /converge", `{"key": "`+done+`", "timeout": "1s"}`, 204, "")
		a.want("POST /converge", `{"key": "`+pending+`", "timeout": "1s"}`, 504, "")
	})
}

func TestAdvanceReportsWorkAndAbsentRegions(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		key := c.KMS(east).Make(false)
		input := map[string]any{"KeyId": key, "PendingWindowInDays": 7}
		kmstest.OK(t, c.Client().Call(t.Context(), east, "000000000000", "ScheduleKeyDeletion", input, nil))
		a.want("POST /clock/advance", `{"by": "8d"}`, 200, key)
		a.want("POST /regions/eu-west-1/stop", "", 204, "")
		a.want("POST /clock/advance", `{"by": "1h"}`, 200, `"warning":`)
		a.want("POST /regions/us-east-1/stop", "", 204, "")
		a.want("POST /clock/advance", `{"by": "1h"}`, 409, `"clock":{`)
	})
}

func TestAliasOfAnotherAccount(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		const account = "111122223333"
		var created struct{ KeyMetadata struct{ KeyID string } }
		input := map[string]any{"MultiRegion": true}
		kmstest.OK(t, c.Client().Call(t.Context(), east, account, "CreateKey", input, &created))
		input = map[string]any{"AliasName": "alias/orders", "TargetKeyId": created.KeyMetadata.KeyID}
		kmstest.OK(t, c.Client().Call(t.Context(), east, account, "CreateAlias", input, nil))

		a.want("GET /keys/resolve?name=alias/orders", "", 404, "no alias")
		a.want("GET /keys/resolve?name=alias/orders&account="+account, "", 200, created.KeyMetadata.KeyID)
		a.want("POST /converge", `{"key": "alias/orders", "account": "`+account+`"}`, 204, "")
	})
}
