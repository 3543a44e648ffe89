package cli

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// noServer is a loopback URL on which nothing listens.
const noServer = "http://127.0.0.1:1"

type commandResult struct {
	code           int
	stdout, stderr string
}

// runWithEnv runs a command in this process, with only the variables in env.
func runWithEnv(env map[string]string, args ...string) commandResult {
	return runBelow("", env, args...)
}

// runBelow runs a command that also looks for a cluster in the parents of workDir.
func runBelow(workDir string, env map[string]string, args ...string) commandResult {
	var stdout, stderr bytes.Buffer
	a := &app{out: &stdout, err: &stderr, env: func(name string) string { return env[name] }, workDir: workDir}
	code := a.main(args)
	return commandResult{code, stdout.String(), stderr.String()}
}

func (r commandResult) want(t *testing.T, code int, text string) {
	t.Helper()
	if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
		t.Errorf("got exit code %d, want %d and %q:\n%s%s", r.code, code, text, r.stdout, r.stderr)
	}
}

// asContainer returns the URL of a proxy for server that reports folder as its data directory, as a
// container reports a path in its own file system.
func asContainer(t *testing.T, server, dir string) string {
	t.Helper()
	u, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(u))
	mux.HandleFunc("GET /_meridian/{$}", func(w http.ResponseWriter, r *http.Request) {
		o, err := gateway.FetchOverviewAt(r.Context(), server)
		if err != nil {
			t.Error(err)
		}
		o.Dir = dir
		json.NewEncoder(w).Encode(o)
	})
	proxy := httptest.NewServer(mux)
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func clusterID(t *testing.T, data string) string {
	t.Helper()
	file, err := layout.ReadCluster(layout.Dir(data))
	if err != nil {
		t.Fatal(err)
	}
	return file.ID
}

func TestFindTarget(t *testing.T) {
	type env = map[string]string
	dataA, dataB := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	a := serveInProcess(t, "--data", dataA, "--regions", "us-east-1")
	b := serveInProcess(t, "--data", dataB, "--regions", "us-east-1")
	idA, idB := clusterID(t, dataA), clusterID(t, dataB)
	container := asContainer(t, a, dataB) // on the host, its path holds another cluster
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the access code was sent to a server that is not Meridian")
		}
		w.Write([]byte("{}"))
	}))
	t.Cleanup(other.Close)
	t.Chdir(t.TempDir())

	kms := func(url string) env { return env{"AWS_ENDPOINT_URL_KMS": url, "MERIDIAN_ACCESS_CODE": "code"} }
	for _, c := range []struct {
		name string
		env  env
		args string
		code int
		want string
	}{
		{"--endpoint before variables", kms(b), "status --endpoint " + a + "/", 0, idA},
		{"--data before variables", kms(a), "status --data " + dataB, 0, idB},
		{"KMS variable first", env{"AWS_ENDPOINT_URL_KMS": a, "MERIDIAN_ENDPOINT": b}, "status", 0, idA},
		{"own variable second", env{"MERIDIAN_ENDPOINT": a, "AWS_ENDPOINT_URL": b}, "status", 0, idA},
		{"general variable", env{"AWS_ENDPOINT_URL": b}, "status", 0, idB},
		{
			"skipped variable",
			env{"MERIDIAN_ENDPOINT": other.URL, "AWS_ENDPOINT_URL": b},
			"status", 0,
			"using " + b + " instead of MERIDIAN_ENDPOINT",
		},
		{"readable directory", kms(a), "aws-config", 0, "us-east-1"},
		{"container", kms(container), "status", 0, idA},
		{"container, doctor", kms(container), "doctor", 0, container + " serves cluster " + idA},
		{
			"container, doctor accepts the general variable",
			env{"AWS_ENDPOINT_URL": container},
			"doctor", 0,
			"no variable directs AWS clients away",
		},
		{"container, bench", kms(container), "bench", 1, "needs the data directory"},
		{
			"container on the port", nil, "up --detach --data new --port " + container[strings.LastIndex(container, ":")+1:], 1,
			"Stop it where it runs",
		},
		{"container, env", kms(container), "env", 0, "AWS_ENDPOINT_URL_KMS=" + container},
		{"container, directory needed", kms(container), "logs", 1, "needs the data directory of the server at " + container},
		{"not Meridian", kms(other.URL), "status", 1, "the server is not Meridian"},
		{"no server", kms(noServer), "status", 1, "AWS_ENDPOINT_URL_KMS: no cluster at " + noServer},
		{"no server, doctor", nil, "doctor --endpoint " + noServer, 1, "no cluster at " + noServer},
		{"not a URL", nil, "status --endpoint 127.0.0.1:1", 2, "must be a URL"},
		{"empty --endpoint", kms(a), "status --endpoint=", 2, "must not be empty"},
		{"both flags", nil, "status --endpoint " + a + " --data " + dataA, 2, "use only one"},
		{"--endpoint is never ignored", nil, "verify --endpoint " + a, 2, "verify does not work over HTTP"},
		{"suggestions keep --endpoint", nil, "status --endpoint " + a, 0, " --endpoint " + a + " env"},
	} {
		t.Run(c.name, func(t *testing.T) { runWithEnv(c.env, strings.Fields(c.args)...).want(t, c.code, c.want) })
	}

	t.Run("default directory before variables", func(t *testing.T) {
		if err := os.Symlink(dataA, process.DefaultDataDir); err != nil {
			t.Fatal(err)
		}
		defer func(d time.Duration) { hintTimeout = d }(hintTimeout)
		hintTimeout = time.Minute // a slow response would omit the hint
		r := runWithEnv(kms(b), "status")
		r.want(t, 0, idA)
		r.want(t, 0, "add --endpoint "+b)
		if r := runWithEnv(kms(a), "status"); r.stderr != "" {
			t.Errorf("a variable that names the same cluster caused the warning %q", r.stderr)
		}
	})
}

const (
	identitySecret                 = "alices-secret-for-tests"
	identityWithoutDevelopmentKeys = `accounts:
  - id: "111122223333"
    users:
      - name: alice
        accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: ` + identitySecret + `}]
`
)

func TestConsoleURLHasCodeWithIdentityFile(t *testing.T) {
	dir := t.TempDir()
	data, identity := filepath.Join(dir, "data"), filepath.Join(dir, "data", "identity.yaml")
	serveInProcess(t, "--data", data, "--regions", "us-east-1")
	hasCode := func() bool { return strings.Contains(runWithEnv(nil, "console", "--data", data).stdout, "#code=") }
	if hasCode() {
		t.Error("the URL has a code without an identity file")
	}
	if err := os.WriteFile(identity, []byte("developmentKeys: true\naccounts: []\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !hasCode() {
		t.Error("the URL has no code with an identity file")
	}
}

func TestEndpointWithAccessCode(t *testing.T) {
	dir := t.TempDir()
	data, identity := filepath.Join(dir, "data"), filepath.Join(dir, "identity.yaml")
	if err := os.WriteFile(identity, []byte(identityWithoutDevelopmentKeys), 0o600); err != nil {
		t.Fatal(err)
	}
	server := serveInProcess(t, "--data", data, "--regions", "us-east-1", "--identity", identity)
	_, code, found := strings.Cut(strings.TrimSpace(runWithEnv(nil, "console", "--data", data).stdout), "#code=")
	if !found {
		t.Fatal("console printed no access code")
	}
	for _, command := range []string{"status", "keys", "events", "audit", "doctor", "rule list"} {
		args := append(strings.Fields(command), "--endpoint", server)
		runWithEnv(nil, args...).want(t, 1, "set MERIDIAN_ACCESS_CODE")
		runWithEnv(map[string]string{"MERIDIAN_ACCESS_CODE": "wrong"}, args...).want(t, 1, "set MERIDIAN_ACCESS_CODE")
		r := runWithEnv(map[string]string{"MERIDIAN_ACCESS_CODE": code}, append(args, "-o", "json")...)
		r.want(t, 0, "")
		if strings.Contains(r.stdout, code) || strings.Contains(r.stdout, identitySecret) {
			t.Errorf("%s reveals a secret:\n%s", command, r.stdout)
		}
	}
	r := runWithEnv(map[string]string{"MERIDIAN_ACCESS_CODE": code}, "console", "--endpoint", server)
	if want := server + "/_meridian/\n"; r.stdout != want {
		t.Errorf("console printed %q, want %q", r.stdout, want)
	}
}
