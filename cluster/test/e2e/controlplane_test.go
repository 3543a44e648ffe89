package e2e

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// A faultCase lists the ways to inject and remove one kind of fault. Each is a command line, which
// runs once with the data directory and once over HTTP alone, or an HTTP request to the control API
// ("POST /heal") or the console ("POST console/act"). ID stands for the ID of the fault. Every fault
// is also removed in the two ways that the list of faults suggests, and with heal --all.
type faultCase struct {
	kind           fault.Kind
	inject, remove []string
	listKeys       string // the error code of ListKeys in eu-west-1 while the fault is active
	unresponsive   bool   // ListKeys would wait for a node
}

func faultCases(quotaFile string) map[string]faultCase {
	const link = `"a": "us-east-1", "b": "eu-west-1"`
	act := func(do, at, more string) string {
		return `POST console/act {"do": "` + do + `", "at": [` + at + `]` + more + `}`
	}
	const both, one = `"us-east-1", "eu-west-1"`, `"eu-west-1"`
	heals := []string{"heal", "POST /heal"}
	healLinks := append([]string{act("heal", "", "")}, heals...) // the console's action keeps other faults
	healLink := []string{"heal eu-west-1 us-east-1", `POST /heal {"between": [` + both + `]}`, act("heal", both, "")}
	starts := []string{"start eu-west-1", `POST /nodes/start {"nodes": ["eu-west-1/1"]}`, act("start", one, "")}
	return map[string]faultCase{
		"partition": {
			kind:   fault.Partition,
			inject: []string{"partition us-east-1 eu-west-1", `POST /partitions {"regions": [` + both + `]}`, act("partition", both, "")},
			remove: append([]string{"DELETE /partitions"}, healLinks...),
		},
		"delay": {
			kind: fault.Delay,
			inject: []string{
				"delay us-east-1 eu-west-1 --latency 5ms --for 1d",
				`POST /faults {"kind": "delay", "latency": "5ms", ` + link + `}`,
				act("delay", both, `, "latency": "5ms"`),
			},
			remove: healLink,
		},
		"drop": {
			kind: fault.Drop,
			inject: []string{
				"drop us-east-1 eu-west-1 --probability 0.1",
				`POST /faults {"kind": "drop", "probability": 0.1, ` + link + `}`,
				act("drop", both, `, "p": 0.1`),
			},
			remove: healLink,
		},
		"duplicate": {
			kind:   fault.Duplicate,
			inject: []string{"duplicate us-east-1 eu-west-1 --probability 0.1", `POST /faults {"kind": "duplicate", "probability": 0.1, ` + link + `}`},
			remove: healLinks,
		},
		"rule": {
			kind:     controlapi.KindRequest,
			inject:   []string{"rule add throttle", `POST /rules {"effect": "throttle"}`, `POST console/inspect/api/rules {"effect": "throttle"}`},
			remove:   append([]string{"DELETE console/inspect/api/rules/ID"}, heals...),
			listKeys: "ThrottlingException",
		},
		"outage": {
			kind:     controlapi.KindStopped,
			inject:   []string{"POST /regions/eu-west-1/stop"},
			remove:   slices.Concat(starts, heals, []string{"restart eu-west-1"}),
			listKeys: "KMSInternalException",
		},
		"kill": {
			kind:         controlapi.KindStopped,
			inject:       []string{"kill eu-west-1", "stop eu-west-1/1", `POST /nodes/kill {"nodes": [` + one + `]}`, act("kill", one, "")},
			remove:       append([]string{"POST /regions/eu-west-1/start"}, starts...),
			unresponsive: true,
		},
		"pause": {
			kind:         controlapi.KindPaused,
			inject:       []string{"pause eu-west-1", `POST /nodes/pause {"nodes": [` + one + `]}`, act("pause", one, "")},
			remove:       []string{act("resume", one, "")},
			unresponsive: true,
		},
		"sync": {
			kind:   controlapi.KindSyncPaused,
			inject: []string{"sync pause eu-west-1", `POST /replication/pause {"region": "eu-west-1"}`},
			remove: []string{"POST /replication/resume"},
		},
		"lag": {
			kind:   controlapi.KindLag,
			inject: []string{"lag set --latency 1d", `PUT /lag {"class": "aliases", "latency": "1s"}`},
			remove: []string{"lag set instant", "DELETE /lag"},
		},
		"quotas": {
			kind:     controlapi.KindThrottle,
			inject:   []string{"throttle " + quotaFile, `PUT /throttle {"rates": {"ListKeys": 0}}`},
			remove:   []string{"throttle off", "DELETE /throttle"},
			listKeys: "ThrottlingException",
		},
		"stale reads": {
			kind:   controlapi.KindConsistency,
			inject: []string{"eventual-consistency 1s", `PUT /consistency {"window": "1s"}`},
			remove: []string{"eventual-consistency off", "DELETE /consistency"},
		},
	}
}

// overHTTP marks a command line that must not use the data directory.
const overHTTP = "over HTTP: "

// withRemoteCommands returns steps with a copy of each command line that runs over HTTP alone.
func withRemoteCommands(steps ...string) (all []string) {
	for _, step := range steps {
		all = append(all, step)
		if step[0] >= 'a' {
			all = append(all, overHTTP+step)
		}
	}
	return all
}

// step runs a command line or sends a request, as described at faultCase, and returns the output.
func (c *cluster) step(t *testing.T, step string) string {
	t.Helper()
	if line, remote := strings.CutPrefix(step, overHTTP); remote {
		return (&cluster{t: t}).do(t, append(strings.Fields(line), "--endpoint", "http://"+c.gatewayAddr())...)
	}
	if step[0] >= 'a' {
		return c.do(t, strings.Fields(step)...)
	}
	method, rest, _ := strings.Cut(step, " ")
	path, body, _ := strings.Cut(rest, " ")
	if strings.HasPrefix(path, "/") {
		path = "v1" + path
	}
	r, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+c.gatewayAddr()+"/_meridian/"+path, strings.NewReader(body))
	ok(t, err)
	r.Header.Set(console.CSRFHeader, "1")
	if method != http.MethodDelete {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := http.DefaultClient.Do(r)
	ok(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: response = %s %s, %v; want a 2xx status", step, resp.Status, text, err)
	}
	return string(text)
}

// faults returns the API's list of faults, after checking that the command line shows the same.
func (c *cluster) faults(t *testing.T, command string) []controlapi.Fault {
	t.Helper()
	var viaAPI controlapi.Faults
	var viaCLI []controlapi.Fault
	parse(t, c.step(t, "GET /faults"), &viaAPI)
	parse(t, c.step(t, command+" -o json"), &viaCLI)
	want, _ := json.Marshal(viaAPI.Faults)
	if got, _ := json.Marshal(viaCLI); string(got) != string(want) {
		t.Fatalf("%s lists\n%s\nbut the API lists\n%s", command, got, want)
	}
	return viaAPI.Faults
}

// TestOneControlPlane checks that the CLI, the control API and the console inject, show and remove
// the same faults.
func TestOneControlPlane(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	quotaFile := filepath.Join(t.TempDir(), "quotas.yaml")
	ok(t, os.WriteFile(quotaFile, []byte("rates: {ListKeys: 0}"), 0o600))
	for _, mode := range []string{"serve", "up"} {
		t.Run(mode, func(t *testing.T) {
			cases := faultCases(quotaFile)
			var c *cluster
			if mode == "serve" {
				c = &serve(t, "--regions", east+","+west).cluster
				delete(cases, "pause") // the nodes share a process
			} else {
				c = start(t, []string{east, west}, 1, "--allow-stale-reads")
				c.wantResetRejected(t)
			}
			for name, tt := range cases {
				if !t.Run(name, func(t *testing.T) { tt.run(t, c) }) {
					return // the fault may still be active
				}
			}
		})
	}
}

// wantResetRejected checks that both routes for a reset explain why the cluster cannot be reset.
func (c *cluster) wantResetRejected(t *testing.T) {
	t.Helper()
	for _, path := range []string{controlapi.ResetPath, controlapi.Prefix + "/reset"} {
		resp, err := http.Post("http://"+c.gatewayAddr()+path, "application/json", nil)
		ok(t, err)
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		ok(t, err)
		if resp.StatusCode != http.StatusConflict || !strings.Contains(string(text), "nothing was reset") {
			t.Errorf("POST %s: %s %s, want 409 and the reason", path, resp.Status, text)
		}
	}
}

// run uses every way to inject the fault, and every way to remove it, at least once.
func (tt faultCase) run(t *testing.T, c *cluster) {
	injects := withRemoteCommands(tt.inject...)
	removes := withRemoteCommands(append([]string{"PATH", "command", "heal --all"}, tt.remove...)...)
	lists := withRemoteCommands("faults")
	listKeys := func(step, want string) {
		t.Helper()
		_, err := c.clientAt(west, c.gatewayAddr(), 1).ListKeys(t.Context(), nil)
		if kmstest.Code(err) != want || (err == nil) != (want == "") {
			t.Fatalf("after %s, ListKeys returned %v, want the error code %q", step, err, want)
		}
	}
	for i := range max(len(injects), len(removes)) {
		inject := injects[i%len(injects)]
		c.step(t, inject)
		active := c.faults(t, lists[i%2])
		if len(active) != 1 || active[0].Kind != tt.kind {
			t.Fatalf("after %s, the faults are %+v, want one of kind %s", inject, active, tt.kind)
		}
		if !tt.unresponsive {
			listKeys(inject, tt.listKeys)
		}

		f := active[0]
		remove := strings.NewReplacer(
			"ID", f.ID,
			"PATH", "DELETE "+strings.TrimPrefix(f.Remove, controlapi.Prefix),
			"command", strings.TrimPrefix(f.Command, "meridian "),
		).Replace(removes[i%len(removes)])
		c.step(t, remove)
		listKeys(remove, "") // first, so that listing the faults cannot be what ends an outage
		if left := c.faults(t, lists[(i+1)%2]); len(left) > 0 {
			t.Fatalf("after %s and %s, the faults are %+v", inject, remove, left)
		}
	}
}

// TestFaultCommandsWithoutGateway checks the commands that act on the data directory directly.
func TestFaultCommandsWithoutGateway(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	s := c.status(t)
	ok(t, syscall.Kill(s.SupervisorPID, syscall.SIGKILL)) // or it would restart the gateway
	ok(t, syscall.Kill(s.GatewayPID, syscall.SIGKILL))
	kmstest.Eventually(t, "the gateway is down", func() error {
		_, err := c.run("rule", "list")
		if err == nil || !strings.Contains(err.Error(), "gateway is not running") {
			return errors.Join(errors.New("it responds"), err)
		}
		return nil
	})
	for _, step := range []struct{ command, want string }{
		{"partition us-east-1 eu-west-1", "partition us-east-1 <-> eu-west-1\n"},
		{"kill eu-west-1", "partition us-east-1 <-> eu-west-1\neu-west-1 is stopped\n"},
		{"heal", "eu-west-1 is stopped\n"},
		{"heal --all", ""},
	} {
		c.step(t, step.command)
		if got := c.step(t, "faults"); got != step.want {
			t.Errorf("after %s, the faults are %q, want %q", step.command, got, step.want)
		}
	}
}
