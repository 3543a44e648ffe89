package dropin

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// writeTree creates files in a new directory. All are executable except those whose name has "plain".
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		mode := os.FileMode(0o755)
		if strings.Contains(name, "plain") {
			mode = 0o644
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// strictStages returns stages that stop at an error. The directory "old" is the older init directory,
// and "floci" is floci's.
func strictStages(t *testing.T, files map[string]string) (*Stages, *strings.Builder) {
	t.Helper()
	root := writeTree(t, files)
	s := newStages(root, filepath.Join(root, "old"), filepath.Join(root, "floci"), slog.New(slog.DiscardHandler))
	out := new(strings.Builder)
	s.Output = out
	s.StopOnError = true
	return s, out
}

func TestFullSettings(t *testing.T) {
	type m = map[string]string
	localStack := Settings{Listen: "0.0.0.0:4566", ExtraPort: 8080}
	localKMS := func(change func(*Settings)) Settings {
		s := Settings{Listen: "0.0.0.0:8080", ExtraPort: 4566, Region: "eu-west-2", SeedRegion: "eu-west-2", Account: "111122223333"}
		change(&s)
		return s
	}
	for name, tc := range map[string]struct {
		env, files m
		want       Settings
	}{
		"nothing":               {nil, nil, localStack},
		"port":                  {m{"PORT": "9000"}, nil, Settings{Listen: "0.0.0.0:9000"}},
		"script variable":       {m{"KMS_KEY_ID": "orders"}, nil, localStack},
		"seed":                  {nil, m{seedFile: "Keys: []"}, localKMS(func(*Settings) {})},
		"LocalStack's provider": {m{"KMS_PROVIDER": "local-kms"}, m{seedFile: "Keys: []", "data/x": ""}, localStack},
		"provider, account": {m{"KMS_PROVIDER": "local-kms", "KMS_ACCOUNT_ID": "999999999999"}, nil, Settings{
			Listen: "0.0.0.0:4566", ExtraPort: 8080, Account: "999999999999",
		}},
		"own seed":        {nil, m{seedFile: "# test keys\nkeys: []"}, localStack},
		"own JSON seed":   {nil, m{seedFile: `{"keys": []}`}, localStack},
		"client's Region": {m{"AWS_REGION": "us-west-2"}, m{seedFile: "Keys: []"}, localKMS(func(*Settings) {})},
		"account": {m{"KMS_ACCOUNT_ID": "999999999999"}, nil, localKMS(func(s *Settings) {
			s.Account = "999999999999"
		})},
		"Region": {m{"KMS_REGION": "us-west-2"}, nil, localKMS(func(s *Settings) {
			s.Region, s.SeedRegion = "us-west-2", "us-west-2"
		})},
		"data":               {nil, m{"data/x": ""}, localKMS(func(s *Settings) { s.Data = "/data/meridian" })},
		"data path":          {m{"KMS_DATA_PATH": "/kms"}, m{"data/x": ""}, localKMS(func(s *Settings) { s.Data = "/kms/meridian" })},
		"data, SERVICES":     {m{"SERVICES": "s3"}, m{"data/x": ""}, localStack},
		"data, script":       {nil, m{"data/x": "", InitDir + "/ready.d/a.sh": ""}, localStack},
		"data, floci script": {nil, m{"data/x": "", flociInitDir + "/ready.d/a.sh": ""}, localStack},
		"data, floci":        {m{"FLOCI_PORT": "4570"}, m{"data/x": ""}, Settings{Listen: "0.0.0.0:4570"}},
		"data, MiniStack":    {m{"MINISTACK_HOST": "aws"}, m{"data/x": ""}, Settings{Listen: "0.0.0.0:4566", ExtraPort: 8080, Host: "aws"}},
		"seed, floci's Region": {m{"FLOCI_DEFAULT_REGION": "us-west-2"}, m{seedFile: "Keys: []"}, localKMS(func(s *Settings) {
			s.Ignored = []string{"FLOCI_DEFAULT_REGION"}
		})},
		"data, old script": {nil, m{"data/x": "", oldInitDir + "/a.sh": ""}, localStack},
	} {
		root := writeTree(t, tc.files)
		got := fullSettings(func(name string) string { return tc.env[name] }, root)
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestStopOnError(t *testing.T) {
	for _, failing := range []string{"boot.d", "start.d", "ready.d"} {
		s, out := strictStages(t, map[string]string{
			failing + "/1.sh": "#!/bin/sh\nexit 3",
			"ready.d/2.sh":    "#!/bin/sh\necho later",
			"shutdown.d/1.sh": "#!/bin/sh\nexit 4",
			"shutdown.d/2.sh": "#!/bin/sh\necho shutdown",
		})
		for _, stage := range stages() {
			s.Run(t.Context(), stage, nil)
		}
		if err := s.Err(); err == nil || !strings.HasSuffix(err.Error(), failing+"/1.sh failed: exit status 3") {
			t.Errorf("%s: error %v", failing, err)
		}
		if s.done(Ready) || out.String() != "shutdown\n" {
			t.Errorf("%s: ready %t, output %q", failing, s.done(Ready), out)
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestInterruptedScriptIsNoError(t *testing.T) {
	s, _ := strictStages(t, map[string]string{"ready.d/1.sh": "#!/bin/sh\necho started\nexec sleep 1000"})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.Output = writerFunc(func(p []byte) (int, error) {
		cancel()
		return len(p), nil
	})
	s.Run(ctx, Ready, nil)
	if err := s.Err(); err != nil {
		t.Error(err)
	}
	if s.completed[Ready] {
		t.Error("the interrupted stage counts as completed, so the health check passes")
	}
}

func TestScriptErrorsNameTheCause(t *testing.T) {
	for _, tc := range []struct{ name, text, want string }{
		{"ready.d/a.sh", "#!/bin/sh\r\ntrue\r\n", "CRLF"},
		{"ready.d/a", "#!/usr/bin/env bash\r\ntrue\r\n", "CRLF"},
		{"ready.d/a.sh", "#!/bin/sh\ntrue\r\n", "CRLF"},
		{"old/a.sh", "echo name\r\n", "CRLF"},
		{"floci/ready.d/plain.sh", "echo name\r\n", "CRLF"},
		{"ready.d/a", "true\n", "must begin with a line such as #!"},
		{"ready.d/a.sh", "#!/no/such/shell\n", "not installed"},
		{"ready.d", "a file instead of a directory", "list init scripts"},
	} {
		s, _ := strictStages(t, map[string]string{tc.name: tc.text})
		s.Run(t.Context(), Ready, nil)
		if err := s.Err(); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s with %q: got %v, want %q", tc.name, tc.text, err, tc.want)
		}
	}
}

func TestPythonScriptWithCRLF(t *testing.T) {
	sizetest.Needs(t, "python3")
	s, out := strictStages(t, map[string]string{"ready.d/a.py": "#!/usr/bin/env python3\r\nprint('ran')\r\n"})
	s.Run(t.Context(), Ready, nil)
	if out.String() != "ran\n" {
		t.Errorf("output %q, error %v", out, s.Err())
	}
}

func TestPythonScriptKeepsItsInterpreter(t *testing.T) {
	s, out := strictStages(t, map[string]string{"ready.d/a.py": "#!/bin/sh\necho ran"})
	s.Run(t.Context(), Ready, nil)
	if out.String() != "ran\n" {
		t.Errorf("output %q, error %v", out, s.Err())
	}
}

func TestOldInitDirectory(t *testing.T) {
	files := map[string]string{
		"boot.d/a.sh":     "#!/bin/sh\n",
		"old/1-plain.sh":  "[[ a == a ]] && echo first",
		"old/2.sh":        "#!/bin/sh\necho second",
		"old/policy.json": "{}",
		"old/lib.sh/3.sh": "echo nested",
	}
	check := func(want string) {
		t.Helper()
		s, out := strictStages(t, files)
		s.Run(t.Context(), Ready, nil)
		if out.String() != want || s.Err() != nil {
			t.Errorf("output %q, error %v; want %q", out, s.Err(), want)
		}
	}
	check("first\nsecond\n")
	files["ready.d/a.sh"] = "#!/bin/sh\necho new"
	check("new\n")
}

func getHealth(s *Stages, source, host string) *httptest.ResponseRecorder {
	mux := http.NewServeMux()
	Routes(s, "1", "/reset")(mux)
	ctx := context.WithValue(context.Background(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 4566})
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+"/_localstack/health", nil)
	r.RemoteAddr = net.JoinHostPort(source, "50000")
	resp := httptest.NewRecorder()
	mux.ServeHTTP(resp, r)
	return resp
}

func TestDelayHealth(t *testing.T) {
	for _, tc := range []struct {
		client, source, host string
		delayed              bool
	}{
		{"script", "127.0.0.1", "localhost:4566", false},
		{"script with IPv6", "::1", "localhost:4566", false},
		{"script with the container's name", "192.0.2.2", "localstack:4566", false},
		{"host", "192.0.2.1", "localhost:4566", true},
		{"host of a rootless engine", "192.0.2.2", "localhost:32768", true},
	} {
		s, _ := strictStages(t, nil)
		if resp := getHealth(s, tc.source, tc.host); resp.Code != http.StatusOK {
			t.Errorf("%s, without DelayHealth: status %d", tc.client, resp.Code)
		}
		s.DelayHealth = true
		resp := getHealth(s, tc.source, tc.host)
		looksReady := strings.Contains(resp.Body.String(), `"running"`) || strings.Contains(resp.Body.String(), `"available"`)
		if (resp.Code == http.StatusServiceUnavailable) != tc.delayed || looksReady == tc.delayed {
			t.Errorf("%s, before the scripts: %d %s", tc.client, resp.Code, resp.Body)
		}
		s.Run(t.Context(), Ready, nil)
		if resp := getHealth(s, tc.source, tc.host); resp.Code != http.StatusOK {
			t.Errorf("%s, after the scripts: status %d", tc.client, resp.Code)
		}
	}
}

func TestListForwarded(t *testing.T) {
	for services, want := range map[string]string{
		"KMS, s3,sqs:4576": `"services": {"kms": "running", "s3": "running", "sqs": "running", "sts": "running"}`,
		"":                 `"dynamodb": "available"`,
	} {
		s, _ := strictStages(t, nil)
		s.ListForwarded(services)
		if body := getHealth(s, "127.0.0.1", "localhost").Body.String(); !strings.Contains(body, want) {
			t.Errorf("SERVICES=%s: %s lacks %s", services, body, want)
		}
	}
}

func TestMayReplaceLocalKMS(t *testing.T) {
	for variables, want := range map[string]bool{
		"": true, "PORT": true, "KMS_REGION SERVICES": true, "SERVICES": false, "FLOCI_HOSTNAME": false,
	} {
		env := map[string]string{}
		for name := range strings.FieldsSeq(variables) {
			env[name] = "1"
		}
		if got := MayReplaceLocalKMS(func(name string) string { return env[name] }); got != want {
			t.Errorf("with %q set: got %t, want %t", variables, got, want)
		}
	}
}
