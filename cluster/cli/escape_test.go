package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/compare/bench"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	// hostileLatin1 fits in a policy, which allows no character above U+00FF.
	hostileLatin1 = "Z9\nforged\r\x1b[2J\u009b\x7f</script><img src=x onerror=alert(1)>"
	// hostile tries to forge a line, control the terminal, inject HTML and reverse the text.
	hostile = hostileLatin1 + "\u202e\u2028"
)

// A textCase is a command line that processes hostile text. Names such as KEY are placeholders
// for the values of the fixture.
type textCase struct {
	args string
	want string // must be in the text output; proves that the case reaches the text
}

// textCases lists the commands that can show text from a caller, a file or another server.
var textCases = map[string][]textCase{
	"audit":           {{"", "CreateGrant"}, {"--failed", "CreateAlias"}},
	"bench":           {{"--against SERVER --operation Encrypt --clients 1 --rounds 1 --turn 10ms", "Z9"}},
	"calls":           {{"", `Z9\nforged`}},
	"chaos":           {{"--running --schedule TEXTFILE", "Z9"}},
	"check":           {{"RECORDING --report REPORT", "linearizable"}, {"HISTORY --report REPORT", `Z9\nforged`}},
	"compare":         {{"SERVER --only policies --regions us-east-1,eu-west-1", "Z9"}, {"PARTIALSERVER --only policies --regions us-east-1,eu-west-1 --report REPORT", "Z9"}},
	"describe":        {{"KEY", `Z9\nforged`}, {"HOSTILE", "Z9"}},
	"diff":            {{"KEY 1 now --region us-east-1", `Z9\nforged`}},
	"doctor":          {{"--data HOSTILE", "Z9"}},
	"events":          {{"", "GrantCreated"}, {"--export mermaid", "GrantCreated"}, {"--export shiviz", "GrantCreated"}, {"--export json", "Z9"}},
	"explain":         {{"--principal ROOT --action kms:Encrypt --key KEY --context CONTEXT", `Z9\nforged`}, {"--principal HOSTILE --action kms:Encrypt --key KEY", "Z9"}, {"--policy POLICY", "policy would be"}},
	"explore":         {{"--fault HOSTILE true", "Z9"}, {"--known TEXTFILE true", "Z9"}},
	"identity check":  {{"TEXTFILE", "Z9"}, {"HOSTILE", "Z9"}},
	"identity reload": {{"TEXTFILE", "Z9"}},
	"keys":            {{"", "PRIMARY"}, {"--region HOSTILE", "Z9"}},
	"lag":             {{"", ""}},
	"lag set":         {{"TEXTFILE", "Z9"}},
	"lag show":        {{"HOSTILE", "Z9"}},
	"logs":            {{"", "Z9"}},
	"loss":            {{"", "us-east-1"}},
	"record finish":   {{"HISTORY", `Z9\nforged`}},
	"record start":    {{"HOSTILEPATH", "Z9"}},
	"restore":         {{"HOSTILE --check", "Z9"}},
	"rule add":        {{"error --error HOSTILE", "Z9"}, {"throttle --operation Sign --message HOSTILE", "throttle"}},
	"rule remove":     {{"HOSTILE", "Z9"}},
	"scenario run":    {{"SCENARIO", "Z9"}},
	"seed from":       {{"SERVER NEWFILE --regions us-east-1", "Z9"}},
	"serve":           {{"--seed-file TEXTFILE --listen 127.0.0.1:0", "Z9"}},
	"share":           {{"KEY --with HOSTILE", "Z9"}},
	"status":          {{"", "us-east-1"}},
	"throttle":        {{"TEXTFILE", "Z9"}},
	"up":              {{"--seed-file TEXTFILE", "Z9"}},
	"verify":          {{"", "us-east-1"}, {"--invariants", "invariant"}},
}

// noUserText lists the commands that print only fixed text, validated identifiers and the
// operator's own arguments. Only their error path is tested.
var noUserText = []string{
	"add", "aws-config", "backup", "backup adopt", "backup prune",
	"clock", "clock advance", "clock status", "commands",
	"completion", "completion bash", "completion fish", "completion powershell", "completion zsh",
	"console", "delay", "down", "drop", "duplicate", "env", "faults", "fence", "floor",
	"force-promote", "front", "heal", "hide-logins", "holder", "hsm", "hsm create", "hsm down", "hsm kmsuser",
	"hsm up", "identity", "invite", "join", "keyring", "kill", "metrics", "metrics alerts",
	"metrics dashboard", "metrics scrape-config", "node", "partition", "pause", "profile", "record",
	"record stop", "recover-region", "remove", "replace", "restart", "resume", "rule", "rule list", "scenario",
	"scenario list", "scenario show", "seed", "sim", "start", "stop", "supervise", "sync",
	"sync pause", "sync resume", "token", "unseal", "version", "xks-proxy", "xks-proxy set",
	"eventual-consistency", "faults history", "faults remove", "reset",
}

// TestUserTextStaysText stores hostile text in a cluster, in files and in a server's responses,
// and checks every command's output and reports for characters that would be interpreted.
func TestUserTextStaysText(t *testing.T) {
	data, values := hostileFixture(t)
	var paths []string
	var walk func(*cobra.Command)
	walk = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			paths = append(paths, strings.TrimPrefix(c.CommandPath(), "meridian "))
			walk(c)
		}
	}
	walk((&app{out: io.Discard, err: io.Discard, env: os.Getenv}).root())
	for path := range textCases {
		if !slices.Contains(paths, path) {
			t.Errorf("textCases lists %q, which is not a command", path)
		}
	}

	for _, path := range paths {
		t.Run(path, func(t *testing.T) {
			if _, ok := textCases[path]; ok == slices.Contains(noUserText, path) {
				t.Errorf("add %q to either textCases or noUserText", path)
			}
			_, stderr := runCommand(data, append(strings.Fields(path), "--"+hostile+"\xff")...)
			checkInert(t, "an unknown flag", stderr, "Z9")

			for _, c := range textCases[path] {
				args := strings.Fields(path + " " + c.args)
				for i, arg := range args {
					if value, ok := values[arg]; ok {
						args[i] = value
					}
				}
				stdout, stderr := runCommand(data, args...)
				checkInert(t, c.args, stdout+stderr, c.want)
				stdout, stderr = runCommand(data, append(args, "-o", "json")...)
				checkInert(t, c.args+" -o json", stdout+stderr, "")
				if strings.Contains(c.args, "REPORT") {
					checkReport(t, values["REPORT"])
				}
			}
		})
	}

	t.Run("JSON keeps exact values", func(t *testing.T) {
		stdout, _ := runCommand(data, "describe", values["KEY"], "-o", "json")
		var got struct {
			States []struct{ Own struct{ Description string } }
		}
		if err := json.Unmarshal([]byte(stdout), &got); err != nil || len(got.States) == 0 || got.States[0].Own.Description != hostile {
			t.Errorf("got %+v, %v; want the description %q", got, err, hostile)
		}
	})
	t.Run("log formats", func(t *testing.T) {
		for _, format := range []string{"", operate.LogJSON} {
			var log strings.Builder
			operate.Logger(&layout.Cluster{LogFormat: format}, &log).Info(hostile, hostile, "\x7f")
			checkInert(t, "log format "+format, log.String(), "Z9")
		}
	})
	t.Run("chaos and bench reports", func(t *testing.T) {
		var page strings.Builder
		report := chaos.Report{Verdicts: []clients.Verdict{{Checker: "sessions", Notes: []string{"Z9\x1b\u202e<img>"}}}}
		if err := report.WriteHTML(&page); err != nil {
			t.Fatal(err)
		}
		checkInert(t, "chaos", page.String(), `Z9\u001b\u202e&lt;img&gt;`)

		page.Reset()
		score := bench.Score{Server: "Z9\x1b\u202e<img>", Rounds: []bench.Round{{Curve: []bench.Quantile{{}}}}}
		if err := bench.WritePage(&page, []bench.Result{{Scores: []bench.Score{score}}}); err != nil {
			t.Fatal(err)
		}
		checkInert(t, "bench", page.String(), `Z9\u001b\u202e&lt;img&gt;`)
	})
	t.Run("binary output is not escaped", func(t *testing.T) {
		stdout, stderr := runCommand(data, "profile", "us-east-1/1", "goroutine")
		if _, err := gzip.NewReader(strings.NewReader(stdout)); err != nil {
			t.Errorf("profile: %v\n%s", err, stderr)
		}
	})
}

// runCommand runs a command in this process, with an empty environment.
func runCommand(data string, args ...string) (stdout, stderr string) {
	var out, err bytes.Buffer
	a := &app{out: &out, err: &err, env: func(string) string { return "" }}
	if args[0] != "explore" { // explore starts its own servers and rejects --data
		args = append([]string{"--data", data}, args...)
	}
	a.main(args)
	return out.String(), err.String()
}

// checkInert checks that output contains want, and no control character or forged line.
func checkInert(t *testing.T, name, output, want string) {
	t.Helper()
	if !strings.Contains(output, want) {
		t.Errorf("%s: output lacks %q: %q", name, want, output)
	}
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\t' || r == '\u202e' || r == '\u2028' }
	for line := range strings.SplitSeq(output, "\n") {
		if !utf8.ValidString(line) || strings.ContainsFunc(line, isControl) || strings.HasPrefix(line, "forged") {
			t.Errorf("%s: unescaped text in %.300q", name, line)
			return
		}
	}
}

// checkReport checks that an HTML report shows the hostile text as text, and removes the file.
func checkReport(t *testing.T, path string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(path)
	checkInert(t, "report", string(page), "Z9")
	if bytes.Contains(page, []byte("<img")) || bytes.Contains(page, []byte("script>")) {
		t.Error("the report contains user text as markup")
	}
}

// hostileFixture starts a cluster, sends it hostile text in every field, and returns its data
// directory and the values of the placeholders in textCases.
func hostileFixture(t *testing.T) (data string, values map[string]string) {
	type object = map[string]any
	dir := t.TempDir()
	data = filepath.Join(dir, "data")
	encode := func(v any) string {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	recording := filepath.Join(dir, "run.jsonl")
	kms := endpoint.Endpoint{URL: serveInProcess(t, "--data", data, "--regions", "us-east-1", "--record", recording)}
	call := func(operation string, input object) endpoint.Response {
		resp, err := kms.Call(t.Context(), "us-east-1", operation, input)
		if err != nil {
			t.Fatalf("%s: %v", operation, err)
		}
		return resp
	}
	mustCall := func(operation string, input object) any {
		resp := call(operation, input)
		if resp.Code != "" {
			t.Fatalf("%s returned %v, want success", operation, resp)
		}
		return resp.Output
	}
	const root = "arn:aws:iam::000000000000:root"
	policy := encode(object{"Version": "2012-10-17", "Statement": []object{
		{"Sid": hostileLatin1, "Effect": "Allow", "Principal": object{"AWS": root}, "Action": "kms:*", "Resource": "*"},
	}})
	key := endpoint.Text(mustCall("CreateKey", object{
		"MultiRegion": true, "Description": hostile, "Policy": policy,
		"Tags": []object{{"TagKey": "Z9\u2028", "TagValue": "Z9\u2028"}},
	}), "KeyMetadata.KeyId")
	encryptionContext := object{hostile: hostile}
	mustCall("DescribeKey", object{"KeyId": key})
	mustCall("Encrypt", object{"KeyId": key, "Plaintext": "eA==", "EncryptionContext": encryptionContext})
	mustCall("CreateGrant", object{
		"KeyId": key, "GranteePrincipal": root, "Operations": []string{"Encrypt"},
		"Constraints": object{"EncryptionContextEquals": encryptionContext},
	})
	// Validation may reject these requests, but they still reach the audit log and the recording.
	call("TagResource", object{"KeyId": key, "Tags": []object{{"TagKey": hostile, "TagValue": hostile}}})
	call("CreateAlias", object{"TargetKeyId": key, "AliasName": "alias/" + hostile})
	call("CreateGrant", object{"KeyId": key, "Name": hostile, "GranteePrincipal": hostile, "Operations": []string{"Encrypt"}})
	call("DescribeKey", object{"KeyId": hostile})
	kms.Key = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "Z9\u009b\u202e", SecretAccessKey: "secret"}, nil // HTTP forbids C0 controls
	})
	call("ListKeys", object{})
	runCommand(data, "record", "stop")

	// A node's log file also receives what its process writes to stderr, such as a panic.
	if err := os.WriteFile(layout.Dir(data).Node("us-east-1/1").Log(), []byte(hostile+"\xff\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		io.WriteString(w, encode(object{"__type": "ValidationException", "message": hostile}))
	}))
	t.Cleanup(server.Close)
	// compare produces a report only for an endpoint that lets it list keys and create one.
	partialServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if op := r.Header.Get("X-Amz-Target"); op == "TrentService.ListKeys" || op == "TrentService.CreateKey" || op == "TrentService.ScheduleKeyDeletion" {
			io.WriteString(w, `{"Keys":[],"KeyMetadata":{"KeyId":"k","Arn":"arn:aws:kms:us-east-1:000000000000:key/k"}}`)
			return
		}
		server.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(partialServer.Close)

	// The read is stale, so that check prints the calls as a counterexample.
	history := strings.ReplaceAll(`{"history":1}
{"client":@,"region":"r","op":"CreateKey","start":1,"end":2,"outcome":"ok","ask":{"description":@},"answer":{"key":@,"state":"Enabled","description":@}}
{"client":@,"region":"r","op":"UpdateKeyDescription","start":3,"end":4,"outcome":"ok","ask":{"key":@,"description":"new"}}
{"client":@,"region":"r","level":"strong","op":"DescribeKey","start":5,"end":6,"outcome":"ok","ask":{"key":@},"answer":{"key":@,"state":"Enabled","description":@}}
{"mark":@,"at":9}
`, "@", encode(hostile))

	return data, map[string]string{
		"KEY": key, "ROOT": root, "PARTIALSERVER": partialServer.URL, "SERVER": server.URL, "RECORDING": recording,
		"HOSTILE":     hostile + "\xff",
		"CONTEXT":     "Z9=" + hostile,
		"HOSTILEPATH": filepath.Join(dir, strings.ReplaceAll(hostile, "/", "")),
		"NEWFILE":     filepath.Join(dir, "new"),
		"REPORT":      filepath.Join(dir, "report.html"),
		"HISTORY":     write("history.jsonl", history),
		"POLICY":      write("policy.json", strings.Replace(policy, root, "Z9\u009b", 1)),
		"TEXTFILE":    write("text", strconv.QuoteToASCII(hostile)+": 1\n"),
		"SCENARIO":    write("hostile.scenario", "title Z9\x1b[2J\u009b\u202e\nregions us-east-1\n\nin us-east-1 ListKeys\n"),
	}
}

// serveInProcess runs `meridian serve` until the test ends and returns its endpoint.
func serveInProcess(t *testing.T, flags ...string) string {
	r, w := io.Pipe()
	a := &app{out: w, err: t.Output(), env: func(string) string { return "" }}
	root := a.root()
	root.SetArgs(append([]string{"serve", "--listen", "127.0.0.1:0", "-o", "json"}, flags...))
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(root.ExecuteContext(t.Context()))
	}()
	t.Cleanup(func() { <-done })
	var ready struct{ Endpoint string }
	if err := json.NewDecoder(r).Decode(&ready); err != nil {
		t.Fatal(err)
	}
	go io.Copy(io.Discard, r)
	return ready.Endpoint
}
