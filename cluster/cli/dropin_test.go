package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestInitScriptsUseTheEndpointDespiteTheUsersSettings(t *testing.T) {
	const ignoreEndpoints = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
	user := map[string]string{ignoreEndpoints: "true", "HOME": t.TempDir()}
	a := &app{env: func(name string) string { return user[name] }}

	env := a.initScriptEnv(new(serveFlags), "http://127.0.0.1:1", "us-east-1")
	if !slices.Contains(env, [2]string{ignoreEndpoints, "false"}) {
		t.Errorf("scripts get %q, want %s=false among them", env, ignoreEndpoints)
	}
}

// stopAtReady is a server's standard output. It stops the server once that is ready.
type stopAtReady context.CancelFunc

func (stop stopAtReady) Write(p []byte) (int, error) {
	if string(p) == "Ready.\n" {
		stop()
	}
	return len(p), nil
}

// serveWithScripts runs a --full-drop-in server on the data in dir, until it is ready. Each stage has one script.
func serveWithScripts(t *testing.T, dir string, scripts map[string]string) error {
	t.Helper()
	defer func(previous string) { initDir = previous }(initDir)
	initDir = t.TempDir()
	for stage, script := range scripts {
		if err := os.Mkdir(filepath.Join(initDir, stage), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(initDir, stage, "1.sh"), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	env := map[string]string{"KMS_DATA_PATH": dir, "HOME": dir}
	a := &app{out: stopAtReady(stop), err: io.Discard, env: func(name string) string { return env[name] }}
	root := a.root()
	root.SetArgs([]string{"serve", "--full-drop-in", "--listen", "127.0.0.1:0", "--regions", "us-east-1"})
	return root.ExecuteContext(ctx)
}

func TestFailedInitScriptIsFatalUntilAStartIsReady(t *testing.T) {
	sizetest.Slow(t)
	sizetest.Needs(t, "curl")
	const createKey = `curl -fsS --noproxy '*' -H 'X-Amz-Target: TrentService.CreateKey' \
		-H 'Content-Type: application/x-amz-json-1.1' -d {} "$AWS_ENDPOINT_URL"`
	const halfInitialized = "half initialized. Delete that directory to begin again, " +
		"or start once with MERIDIAN_IGNORE_SCRIPT_ERRORS=1"
	dir := t.TempDir()
	for i, start := range []struct {
		scripts map[string]string
		want    string // in the error
	}{
		{map[string]string{"boot.d": "exit 3"}, "exit status 3\nTo keep running"}, // there is no data yet
		{map[string]string{"ready.d": createKey + " && exit 3"}, halfInitialized},
		{map[string]string{"ready.d": "exit 3"}, halfInitialized},
		{map[string]string{"boot.d": "exit 3"}, halfInitialized},
		{map[string]string{"ready.d": "true"}, ""},
		{map[string]string{"boot.d": "exit 3", "ready.d": "exit 3"}, ""},
	} {
		err := serveWithScripts(t, dir, start.scripts)
		if start.want != "" && (err == nil || !strings.Contains(err.Error(), start.want)) {
			t.Errorf("start %d returned %v, want %q", i+1, err, start.want)
		}
		if start.want == "" && err != nil {
			t.Errorf("start %d: %v", i+1, err)
		}
	}
}

func TestWaysOutOfAnUnfinishedStart(t *testing.T) {
	sizetest.Slow(t)
	failing := map[string]string{"ready.d": "exit 3"}
	unfinished := func(t *testing.T) (dir, data string) {
		dir = t.TempDir()
		if err := serveWithScripts(t, dir, failing); err == nil {
			t.Fatal("the first start survived a failed script")
		}
		return dir, filepath.Join(dir, "meridian")
	}

	t.Run("plain serve", func(t *testing.T) {
		dir, data := unfinished(t)
		t.Run("start", func(t *testing.T) { serveInProcess(t, "--data", data) })
		if err := serveWithScripts(t, dir, failing); err != nil {
			t.Error(err)
		}
	})
	t.Run("purge", func(t *testing.T) {
		_, data := unfinished(t)
		runWithEnv(nil, "down", "--purge", "--data", data).want(t, 0, "deleted "+data)
	})
}

func TestInitScriptsOfEveryStageGetTheEndpoint(t *testing.T) {
	sizetest.Slow(t)
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	script := `echo "${AWS_ENDPOINT_URL%:*} $AWS_ACCESS_KEY_ID" >>` + log
	scripts := map[string]string{"boot.d": script, "start.d": script, "ready.d": script, "shutdown.d": script}
	if err := serveWithScripts(t, dir, scripts); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(log)
	if want := strings.Repeat("http://127.0.0.1 test\n", len(scripts)); err != nil || string(got) != want {
		t.Errorf("the scripts logged %q (%v), want %q", got, err, want)
	}
}
