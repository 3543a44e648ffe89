package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// startFollowing runs a command until the test ends. The result waits until its output matches a pattern.
func startFollowing(t *testing.T, env map[string]string, command string) (await func(pattern string)) {
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	kmstest.OK(t, err)
	root := (&app{out: out, err: out, env: func(name string) string { return env[name] }}).root()
	root.SetArgs(strings.Fields(command))
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan error, 1)
	go func() { done <- root.ExecuteContext(ctx) }()
	t.Cleanup(func() {
		defer out.Close()
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s returned %v when it was interrupted", command, err)
		}
	})

	return func(pattern string) {
		t.Helper()
		kmstest.Eventually(t, command+" prints "+pattern, func() error {
			text, err := os.ReadFile(out.Name())
			if err == nil && !regexp.MustCompile("(?s)"+pattern).Match(text) {
				err = fmt.Errorf("it has printed:\n%s", text)
			}
			return err
		})
	}
}

func TestFollowStartsOverAfterReset(t *testing.T) {
	f := keyFixture{url: serveInProcess(t)}
	env := map[string]string{"AWS_ENDPOINT_URL_KMS": f.url}
	create := func() string {
		key := endpoint.Text(f.call(t, "CreateKey", map[string]any{"MultiRegion": true}), "KeyMetadata.KeyId")
		f.call(t, "CreateAlias", map[string]any{"TargetKeyId": key, "AliasName": "alias/orders"})
		return key
	}
	replicate := func(key string) {
		f.call(t, "ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": "us-west-2"})
	}

	key := create()
	diagram := startFollowing(t, env, "events --follow --endpoint "+f.url)
	mermaid := startFollowing(t, env, "events --follow --export mermaid")
	diagram("CreateAlias")
	mermaid("AliasCreated")
	replicate(key)
	diagram("CreateAlias.*us-east-1 [^\n]* us-west-2\n")
	mermaid("participant R4 as us-west-2.*R1->>R4")

	byAlias := startFollowing(t, env, "audit --follow --key alias/orders -o json")
	byRegion := startFollowing(t, env, "events --follow --region us-west-2 -o json")
	byAlias(key)
	byRegion(key)
	runWithEnv(env, "reset").want(t, 0, "")
	key = create()
	diagram("starting over.*" + key[:12])
	byAlias(key)
	replicate(key)
	byRegion(key)
	byRegion(`^(\{"region":"us-west-2"[^\n]*\n)+$`) // neither a warning nor another Region
}

func TestFollowEndsIfServerStopsAfterReset(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /_meridian/{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"regions": [{"region": "us-east-1"}]}`)
	})
	mux.HandleFunc("GET "+controlapi.Prefix+"/audit", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"end": true, "status": 503, "error": "the server was reset"}`)
	})
	mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	server := httptest.NewServer(mux)
	defer server.Close()

	result := runWithEnv(nil, "audit", "--follow", "--endpoint", server.URL)
	result.want(t, 1, "starting over")
	result.want(t, 1, "the control API does not respond")
}

func TestFollowWaitsForClusterAfterPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &app{data: t.TempDir(), env: func(string) string { return "" }}
		a.target.Store(&target{dir: a.data})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := a.awaitLogs(ctx, &logSource{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("stopped waiting for a cluster in the empty directory: %v", err)
		}
	})
}

func TestInterruptedRequestEndsOnlyFollowWithoutError(t *testing.T) {
	for _, follow := range []bool{true, false} {
		ctx, interrupt := context.WithCancel(t.Context())
		err := new(app).readLogs(ctx, &logSource{}, follow, func(ctx context.Context) error {
			interrupt()
			return ctx.Err()
		})
		if succeeded := err == nil; succeeded != follow {
			t.Errorf("with follow = %t, the interrupted read returned %v", follow, err)
		}
	}
}
