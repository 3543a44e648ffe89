package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// keyFixture is a server with one multi-Region key, alias/orders, in two of its three Regions.
type keyFixture struct {
	data, url, key string
}

func newKeyFixture(t *testing.T, flags ...string) keyFixture {
	f := keyFixture{data: filepath.Join(t.TempDir(), "data")}
	f.url = serveInProcess(t, append(flags, "--data", f.data, "--regions", "us-east-1,eu-west-1,ap-southeast-2")...)
	created := f.call(t, "CreateKey", map[string]any{"MultiRegion": true, "Description": "<a&b>"})
	f.key = endpoint.Text(created, "KeyMetadata.KeyId")
	f.call(t, "CreateAlias", map[string]any{"TargetKeyId": f.key, "AliasName": "alias/orders"})
	f.call(t, "ReplicateKey", map[string]any{"KeyId": f.key, "ReplicaRegion": "eu-west-1"})
	runWithEnv(nil, "lag", "--wait-converged", "--data", f.data).want(t, 0, "")
	return f
}

func (f keyFixture) call(t *testing.T, operation string, input map[string]any) any {
	t.Helper()
	kms := endpoint.Endpoint{URL: f.url}
	resp, err := kms.Call(t.Context(), "us-east-1", operation, input)
	if err != nil || resp.Code != "" {
		t.Fatalf("%s = %v, %v; want success", operation, resp, err)
	}
	return resp.Output
}

// TestInspectionIsTheSameOverHTTP runs each command with --data and with --endpoint.
func TestInspectionIsTheSameOverHTTP(t *testing.T) {
	f := newKeyFixture(t)
	// The logs must be at rest, but each Region also records the feature levels of its two peers, at its own pace.
	kmstest.Eventually(t, "every Region has logged its peers' feature levels", func() error {
		events := runWithEnv(nil, "events", "-o", "json", "--data", f.data).stdout
		if n := strings.Count(events, `"PeerLevelSeen"`); n < 6 {
			return fmt.Errorf("%d of 6 are logged", n)
		}
		return nil
	})

	const root = "--principal arn:aws:iam::000000000000:root"
	compare := func(command string, code int, want string) {
		t.Helper()
		for _, format := range []string{"text", "json"} {
			args := append(strings.Fields(strings.ReplaceAll(command, "KEY", f.key)), "-o", format)
			local := runWithEnv(nil, append(slices.Clone(args), "--data", f.data)...)
			remote := runWithEnv(nil, append(slices.Clone(args), "--endpoint", f.url)...)
			if format == "text" {
				remote.want(t, code, want)
			}
			sameTarget := strings.NewReplacer("--endpoint "+f.url, "--data "+f.data)
			remote.stdout, remote.stderr = sameTarget.Replace(remote.stdout), sameTarget.Replace(remote.stderr)
			if remote != local {
				t.Errorf("%q differs.\nwith --data: %+v\nwith --endpoint: %+v", args, local, remote)
			}
		}
	}
	compare("status", 0, "eu-west-1/1")
	compare("keys", 0, "alias/orders")
	compare("keys --limit 1", 0, "and 1 more")
	compare("keys --limit 1 --region eu-west-1,us-east-1,eu-west-1 --account 000000000000", 0, "and 1 more")
	compare("keys --regions eu-west-1", 0, "REPLICA")
	compare("keys --region ap-southeast-2", 0, "no keys")
	compare("keys --account 111122223333", 0, "no keys")
	compare("keys --region eu-west", 2, "did you mean eu-west-1")
	compare("describe alias/orders", 0, "no difference among the Regions that have the key")
	compare("describe KEY --region us-east-1,eu-west-1", 0, "no difference\n")
	compare("describe KEY --region us-east-1 --as-of 1", 1, "not found")
	compare("describe KEY --as-of 2000-01-01T00:00:00Z", 1, "not found")
	compare("describe arn:aws:kms:us-east-1:111122223333:key/KEY", 1, "not found")
	compare("describe alias/none", 1, "there is no alias")
	compare("describe KEY --region nowhere", 2, `no Region "nowhere"`)
	compare("diff KEY us-east-1 eu-west-1", 0, "REPLICA")
	compare("diff KEY 1 now --region us-east-1", 0, "<a&b>")
	compare("events", 0, "AliasCreated")
	compare("events --key KEY --from 3 --region us-east-1 --export json", 0, f.key)
	compare("events --region nowhere", 2, `no Region "nowhere"`)
	compare("explain "+root+" --action kms:Encrypt --key alias/orders --as-of 2000-01-01T00:00:00Z", 2, "")
	compare("explain "+root+" --action kms:Encrypt --key KEY --region eu-west-1 --as-of 1", 2, "")
	compare("audit --key KEY --region us-east-1", 0, "CreateAlias")
	compare("audit --failed --key KEY", 1, "no audit records")
	runWithEnv(nil, "explain", "--endpoint", f.url, "--principal", "arn:aws:iam::111122223333:root",
		"--action", "kms:Encrypt", "--key", "arn:aws:kms:eu-west-1:000000000000:key/"+f.key).want(t, 1, "eu-west-1")

	for _, command := range []string{"remove", "replace"} {
		runWithEnv(nil, command, "eu-west-1/follower", "--data", f.data).want(t, 2, "by its number")
	}
	runWithEnv(nil, "replace", "eu-west-1/leader", "--data", f.data).want(t, 1, "node eu-west-1/1 is the only node")
	runWithEnv(nil, "kill", "eu-west-1", "--data", f.data).want(t, 0, "")
	compare("describe KEY", 3, "no response from eu-west-1")
	compare("keys", 3, "no response from eu-west-1")
	compare("keys --region us-east-1", 0, "PRIMARY")
	compare("events", 3, "the event list is incomplete")
	compare("describe alias/orders", 3, "was resolved only in us-east-1")
	runWithEnv(nil, "verify", "--invariants", "--data", f.data).want(t, 3, "unknown: no violation in the logs that")
	runWithEnv(nil, "kill", "us-east-1", "ap-southeast-2", "--data", f.data).want(t, 0, "")
	runWithEnv(nil, "verify", "--invariants", "--data", f.data).want(t, 3, "unknown: no event log could be read")
}

func TestIncompleteTimeIsExplained(t *testing.T) {
	for text, want := range map[string]string{
		"12:00:00.5":           `^reading 12:00:00.5 as \d{4}-\d\d-\d\dT12:00:00.5Z: in UTC, and within`,
		"2026-01-31 12:00:00":  "^reading 2026-01-31 12:00:00 as 2026-01-31T12:00:00Z: in UTC\n$",
		"2026-01-31T12:00:00Z": "^$",
		"42":                   "^$",
	} {
		var stderr strings.Builder
		a := &app{err: &stderr, data: t.TempDir(), env: func(string) string { return "" }}
		_, err := a.parsePoint(t.Context(), text)
		kmstest.OK(t, err)
		if !regexp.MustCompile(want).MatchString(stderr.String()) {
			t.Errorf("%s: stderr is %q, want %q", text, stderr.String(), want)
		}
	}
}

func TestStatusAndDoctorShowEverythingInjected(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	server := serveInProcess(t, "--data", data, "--regions", "us-east-1,eu-west-1",
		"--lag", "aws-like", "--throttle", "aws", "--eventual-consistency=5s")
	runWithEnv(nil, "rule", "add", "outage", "--operation", "Sign", "--data", data).want(t, 0, "")
	runWithEnv(nil, "partition", "us-east-1", "eu-west-1", "--data", data).want(t, 0, "")
	for _, target := range []string{"--data=" + data, "--endpoint=" + server} {
		for _, command := range []string{"status", "doctor"} {
			r := runWithEnv(nil, command, target)
			for _, fault := range []string{"aws-like", "request quotas", "eventual consistency", "rule r1", "partition"} {
				if n := strings.Count(r.stdout, fault); n != 1 {
					t.Errorf("%s %s mentions %q %d times:\n%s%s", command, target, fault, n, r.stdout, r.stderr)
				}
			}
		}
		var status struct{ Injected []struct{ Kind string } }
		err := json.Unmarshal([]byte(runWithEnv(nil, "status", "-o", "json", target).stdout), &status)
		if err != nil || len(status.Injected) != 5 {
			t.Errorf("status %s lists %v, %v; want five faults", target, status.Injected, err)
		}
	}
}

func TestFollowOverHTTP(t *testing.T) {
	f := newKeyFixture(t)
	for _, command := range []string{"events", "audit"} {
		ctx, cancel := context.WithCancel(t.Context())
		r, w := io.Pipe()
		root := (&app{out: w, err: t.Output(), env: func(string) string { return "" }}).root()
		root.SetArgs([]string{command, "--follow", "-o", "json", "--endpoint", f.url})
		done := make(chan error, 1)
		go func() {
			done <- root.ExecuteContext(ctx)
			w.Close()
		}()
		lines := bufio.NewScanner(r)
		await := func(text string) {
			for lines.Scan() {
				if strings.Contains(lines.Text(), text) {
					return
				}
			}
			t.Fatalf("%s ended before it printed %s: %v", command, text, <-done)
		}
		await("alias/orders")
		f.call(t, "CreateAlias", map[string]any{"TargetKeyId": f.key, "AliasName": "alias/" + command})
		await("alias/" + command)
		cancel()
		io.Copy(io.Discard, r)
		if err := <-done; err != nil {
			t.Errorf("%s --follow returned %v when it was interrupted", command, err)
		}
	}
}

func TestTruncatedStreamIsAnError(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/_meridian/" {
			io.WriteString(w, `{"regions": [{"region": "us-east-1"}]}`)
			return
		}
		io.WriteString(w, `{"item": {"eventName": "CreateKey"}}`+"\n")
	}))
	defer server.Close()
	runWithEnv(nil, "audit", "--endpoint", server.URL).want(t, 3, "the connection to "+server.URL+" broke")
}

func TestCompletion(t *testing.T) {
	f := newKeyFixture(t)
	runWithEnv(nil, "rule", "add", "throttle", "--operation", "Sign", "--data", f.data).want(t, 0, "")
	for line, want := range map[string]string{
		"describe ":                         "alias/orders " + f.key,
		"describe KEY ":                     "",
		"diff KEY e":                        "eu-west-1",
		"events --key al":                   "alias/orders",
		"events --region us-east-1,e":       "us-east-1,eu-west-1",
		"kill eu":                           "eu-west-1 eu-west-1/leader eu-west-1/follower eu-west-1/majority eu-west-1/1",
		"rule add error --operation Decr":   "Decrypt",
		"rule add stale-read --after Disab": "DisableKey DisableKeyRotation",
		"rule remove ":                      "r1",
		"explain --action kms:Decr":         "kms:Decrypt",
		"serve --regions ca-c":              "ca-central-1",
		"serve --lag aws":                   "aws-like",
		"bench --operation Sign":            "Sign Sign-P256",
		"scenario run replica-stuck-in-c":   "replica-stuck-in-creating",
		"scenario show replica-stuck-in-c":  "replica-stuck-in-creating",
	} {
		for _, target := range []string{"--data=" + f.data, "--endpoint=" + f.url} {
			r := runWithEnv(nil, append([]string{"__completeNoDesc", target}, strings.Split(line, " ")...)...)
			offers, _, _ := strings.Cut("\n"+r.stdout, "\n:") // the last line is a directive for the shell
			if got := strings.Join(strings.Fields(offers), " "); got != want {
				t.Errorf("%s %q: offered %q, want %q\n%s", target, line, got, want, r.stderr)
			}
		}
	}
	runWithEnv(map[string]string{"AWS_ENDPOINT_URL_KMS": noServer}, "__complete", "events", "--region", "ca-c").
		want(t, 0, "ca-central-1")
}
