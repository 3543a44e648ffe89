package dropin

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// Init scripts must run in name order, continue after a failure, and appear in the status endpoint.
func TestStages(t *testing.T) {
	dir := t.TempDir()
	outFile := filepath.Join(dir, "said")
	ready := filepath.Join(dir, "ready.d")
	for name, text := range map[string]string{
		"2-second.sh":  "#!/bin/sh\necho second $AWS_ENDPOINT_URL >>" + outFile,
		"1-fails.sh":   "#!/bin/sh\necho first >>" + outFile + "; exit 3",
		"3-strange.sh": "#!/no/such/shell\n",
	} {
		if err := os.MkdirAll(ready, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(ready, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s := NewStages(dir, slog.New(slog.DiscardHandler))
	s.Run(t.Context(), Boot, nil)
	s.Run(t.Context(), Ready, [][2]string{{"AWS_ENDPOINT_URL", "here"}})
	if text, _ := os.ReadFile(outFile); string(text) != "first\nsecond here\n" {
		t.Errorf("script output = %q", text)
	}
	mux := http.NewServeMux()
	Routes(s, "1", "/reset")(mux)
	for path, want := range map[string]string{
		"/_localstack/health": `{"services":{"kms":"running","sts":"running"},"supported":{"kms":"available","sts":"available"},
			"features":{"initScripts":"initialized"},"edition":"meridian","version":"1"}`,
		"/_localstack/init/ready": `{"completed":true,"scripts":[{"stage":"READY","name":"1-fails.sh","state":"ERROR"},
			{"stage":"READY","name":"2-second.sh","state":"SUCCESSFUL"},{"stage":"READY","name":"3-strange.sh","state":"ERROR"}]}`,
		"/_localstack/init/shutdown": `{"completed":false,"scripts":[]}`,
	} {
		resp := httptest.NewRecorder()
		mux.ServeHTTP(resp, httptest.NewRequest(http.MethodGet, path, nil))
		if path == "/_localstack/health" && !strings.Contains(resp.Body.String(), `"kms": "running"`) {
			t.Errorf("health response lacks the text that users grep for: %s", resp.Body)
		}
		var got, wanted any
		if err := json.Unmarshal(resp.Body.Bytes(), &got); err != nil {
			t.Errorf("%s: %v", path, err)
		}
		if err := json.Unmarshal([]byte(want), &wanted); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, wanted) {
			t.Errorf("GET %s = %s, want %s", path, resp.Body, want)
		}
	}
}

func TestScriptSelectionAndOrder(t *testing.T) {
	dir := t.TempDir()
	for name, mode := range map[string]os.FileMode{
		"a/nested.sh": 0o755, "b.sh": 0o755, "c": 0o755, "policy.json": 0o644, "..2026_01_01/b.sh": 0o755,
	} {
		path := filepath.Join(dir, "ready.d", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("#!/bin/sh\ncommand -v awslocal >/dev/null && echo "+name), mode); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	s := NewStages(dir, slog.New(slog.NewTextHandler(&out, nil)))
	s.Output = &out
	s.Run(t.Context(), Ready, nil)
	if want := "b.sh\nc\na/nested.sh\n"; out.String() != want {
		t.Errorf("output = %q, want %q", out.String(), want)
	}
	resp := httptest.NewRecorder()
	s.ServeHTTP(resp, httptest.NewRequest(http.MethodGet, "/", nil))
	if want := `{"stage": "READY", "name": "nested.sh", "state": "SUCCESSFUL"}`; !strings.Contains(resp.Body.String(), want) {
		t.Errorf("status %s lacks %s", resp.Body, want)
	}
}

func TestFromEnvironment(t *testing.T) {
	for _, tc := range []struct {
		env  map[string]string
		want Settings
	}{
		{nil, Settings{}},
		{map[string]string{"ACCOUNT_ID": "111122223333", "LOCALSTACK_HOST": "kms.example:4566"}, Settings{Account: "111122223333", Host: "kms.example"}},
		{
			map[string]string{"KMS_SEED_PATH": "missing.yaml", "KMS_ACCOUNT_ID": "999", "KMS_REGION": "local", "AWS_DEFAULT_REGION": "us-west-2"},
			Settings{Region: "us-west-2", Ignored: []string{"KMS_SEED_PATH", "KMS_ACCOUNT_ID", "KMS_REGION"}},
		},
		{map[string]string{"GATEWAY_LISTEN": ":4577,:443", "EDGE_PORT": "1"}, Settings{Listen: ":4577"}},
		{map[string]string{"GATEWAY_LISTEN": "127.0.0.1"}, Settings{Listen: "127.0.0.1:4566"}},
		{map[string]string{"EDGE_PORT": "4570"}, Settings{Listen: "0.0.0.0:4570"}},
		{map[string]string{"PERSISTENCE": "1", "DEBUG": "1"}, Settings{Data: "/var/lib/localstack/meridian", LogLevel: "debug"}},
		{map[string]string{"PERSISTENCE": "0", "DEBUG": "1", "LS_LOG": "warning"}, Settings{LogLevel: "warn"}},
		{
			map[string]string{"PORT": "8080", "KMS_REGION": "eu-west-2", "KMS_SEED_PATH": "dropin.go", "KMS_DATA_PATH": "/data", "USE_SSL": "1"},
			Settings{Listen: "0.0.0.0:8080", Region: "eu-west-2", SeedRegion: "eu-west-2", SeedFile: "dropin.go", Data: "/data/meridian", Ignored: []string{"USE_SSL"}},
		},
	} {
		if got := FromEnvironment(func(name string) string { return tc.env[name] }); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("FromEnvironment(%v) = %+v, want %+v", tc.env, got, tc.want)
		}
	}
}
