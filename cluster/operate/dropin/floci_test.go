package dropin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
)

func TestFlociAndMiniStackVariables(t *testing.T) {
	const account, other = "111122223333", "444455556666"
	for _, tc := range []struct {
		env  string
		want Settings
	}{
		{
			"FLOCI_PORT=4570 FLOCI_DEFAULT_REGION=eu-west-1 FLOCI_HOSTNAME=aws.shop FLOCI_DEFAULT_ACCOUNT_ID=" + account,
			Settings{Listen: "0.0.0.0:4570", Region: "eu-west-1", Host: "aws.shop", Account: account},
		},
		{
			"GATEWAY_PORT=4570 MINISTACK_REGION=eu-west-1 MINISTACK_HOST=aws.shop PERSIST_STATE=0 MINISTACK_ACCOUNT_ID=" + account,
			Settings{Listen: "0.0.0.0:4570", Region: "eu-west-1", Host: "aws.shop", Account: account},
		},
		{"GATEWAY_PORT=4570 PERSIST_STATE=1", Settings{Data: "/tmp/ministack-state/meridian"}},
		{"GATEWAY_PORT=4570 FLOCI_HOSTNAME=floci MINISTACK_REGION=", Settings{Host: "floci"}},
		{
			"GATEWAY_PORT=4570 MINISTACK_WORKER_THREADS=8 PERSIST_STATE=1 STATE_DIR=/state",
			Settings{Listen: "0.0.0.0:4570", Data: "/state/meridian", Ignored: []string{"MINISTACK_WORKER_THREADS"}},
		},
		{"FLOCI_STORAGE_MODE=persistent", Settings{Data: "data/meridian"}},
		{"FLOCI_STORAGE_MODE=hybrid MERIDIAN_IN_IMAGE=1", Settings{Data: "/app/data/meridian"}},
		{"FLOCI_STORAGE_SERVICES_KMS_MODE=wal FLOCI_STORAGE_PERSISTENT_PATH=/state", Settings{Data: "/state/meridian"}},
		{"FLOCI_STORAGE_MODE=memory FLOCI_STORAGE_PERSISTENT_PATH=/state", Settings{}},
		{"FLOCI_STORAGE_MODE=wal LOCALSTACK_PERSISTENCE=1", Settings{Data: "/var/lib/localstack/meridian"}},
		{
			"FLOCI_STORAGE_MODE=memory LOCALSTACK_PERSISTENCE=1",
			Settings{Data: "/var/lib/localstack/meridian", Ignored: []string{"FLOCI_STORAGE_MODE"}},
		},
		{
			"FLOCI_PORT=tcp://10.0.0.1:4566 FLOCI_DEFAULT_REGION=local",
			Settings{Ignored: []string{"FLOCI_PORT", "FLOCI_DEFAULT_REGION"}},
		},
		{
			"PORT=1 FLOCI_PORT=2 DEFAULT_REGION=us-west-2 FLOCI_DEFAULT_REGION=us-west-2 ACCOUNT_ID=" + account + " MINISTACK_ACCOUNT_ID=" + other,
			Settings{Listen: "0.0.0.0:1", Region: "us-west-2", Account: account, Ignored: []string{"FLOCI_PORT", "MINISTACK_ACCOUNT_ID"}},
		},
	} {
		t.Run("", func(t *testing.T) {
			env := map[string]string{}
			for variable := range strings.FieldsSeq(tc.env) {
				name, value, _ := strings.Cut(variable, "=")
				env[name] = value
				t.Setenv(name, value)
			}
			if got := FromEnvironment(func(name string) string { return env[name] }); !reflect.DeepEqual(got, tc.want) {
				t.Errorf("%s: got %+v, want %+v", tc.env, got, tc.want)
			}
		})
	}
}

func TestScriptsOfAllDirectories(t *testing.T) {
	for _, tc := range []struct{ files, want string }{
		{
			"boot.d/2.sh floci/boot.d/1.sh start.d/a.sh floci/start.d/z.sh floci/ready.d/a.sh floci/stop.d/2.sh floci/shutdown.d/1.sh",
			"BOOT floci/boot.d/1.sh boot.d/2.sh START start.d/a.sh READY floci/start.d/z.sh floci/ready.d/a.sh " +
				"SHUTDOWN floci/shutdown.d/1.sh floci/stop.d/2.sh",
		},
		{
			"ready.d/1.sh ready.d/2.sh ready.d/3.sh floci/ready.d/2.sh floci/ready.d/notes.txt",
			"BOOT START READY ready.d/1.sh floci/ready.d/2.sh ready.d/3.sh SHUTDOWN",
		},
		{"old/z.sh old/ready.d/a.sh", "BOOT START READY old/z.sh old/ready.d/a.sh SHUTDOWN"},
		{"ready.d/z.sh ready.d/a/1.sh ready.d/b/1.sh", "BOOT START READY ready.d/z.sh ready.d/a/1.sh ready.d/b/1.sh SHUTDOWN"},
	} {
		files := map[string]string{}
		for name := range strings.FieldsSeq(tc.files) {
			files[name] = "#!/bin/sh\necho " + name
		}
		s, out := strictStages(t, files)
		for _, stage := range stages() {
			fmt.Fprintln(out, stage)
			s.Run(t.Context(), stage, nil)
		}
		if got := strings.Join(strings.Fields(out.String()), " "); got != tc.want || s.Err() != nil {
			t.Errorf("ran %s (error %v), want %s", got, s.Err(), tc.want)
		}
	}
}

func TestShellScriptsRunAsTheyWereWritten(t *testing.T) {
	for name, text := range map[string]string{
		"ready.d/plain.sh":   "#!/bin/sh\ntest -e script.go && echo ran",
		"ready.d/bare.sh":    "[[ a == a ]] && echo ran",
		"floci/ready.d/a.sh": "#!/bin/false\n[[ -e a.sh ]] && echo ran",
		"old/ready.d/a.sh":   `test "$MINISTACK_INIT_SCRIPT_DIR/a.sh" = "$MINISTACK_INIT_SCRIPT_PATH" -a -e "$MINISTACK_INIT_SCRIPT_PATH" && echo ran`,
	} {
		s, out := strictStages(t, map[string]string{name: text})
		s.Run(t.Context(), Ready, nil)
		if out.String() != "ran\n" {
			t.Errorf("%s: output %q, error %v", name, out, s.Err())
		}
	}
}

func TestFlociAndMiniStackRoutes(t *testing.T) {
	s, out := strictStages(t, map[string]string{"ready.d/1.sh": "exit 1", "ready.d/2.sh": "echo $WORD", "boot.d/1.sh": ""})
	s.StopOnError = false
	mux := http.NewServeMux()
	Routes(s, "1", "/reset")(mux)
	mux.HandleFunc("POST /reset", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" {
			http.Error(w, "nothing was reset", http.StatusBadRequest)
			return
		}
		fmt.Fprintln(out, "reset")
		w.WriteHeader(http.StatusNoContent)
	})
	expect := func(method, target string, status int, part, output string) {
		t.Helper()
		out.Reset()
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(method, target, nil))
		if w.Code != status || !strings.Contains(w.Body.String(), part) || out.String() != output {
			t.Errorf("%s: got %d %s with output %q, want %d %s with %q", target, w.Code, w.Body, out, status, part, output)
		}
	}
	s.Run(t.Context(), Boot, nil)
	s.Run(t.Context(), Start, nil)
	expect("GET", "/_floci/init", 200, `{"completed":{"boot":true,"ready":false,"shutdown":false,"start":false}}`, "")
	expect("GET", "/_ministack/ready", 503, `{"status": "running"}`, "")
	expect("POST", "/_ministack/reset?init=1", 200, "ok", "reset\n") // the first run is still to come

	s.Run(t.Context(), Ready, [][2]string{{"WORD", "script"}})
	expect("GET", "/_floci/init", 200, `"ready":true,"shutdown":false,"start":true`, "")
	expect("GET", "/_floci/health", 200, `"services":{"kms":"running"`, "")
	expect("GET", "/_floci/info", 200, `"version":"1"`, "")
	expect("GET", "/_ministack/health", 200, `"services": {"kms": "available"`, "")
	expect("GET", "/_ministack/ready", 200, `{"status": "completed"}`, "")
	expect("POST", "/_localstack/state/reset", 204, "", "reset\n")
	expect("POST", "/_floci/state/reset", 200, `{"status":"OK"}`, "reset\n")
	expect("POST", "/_ministack/reset", 200, `{"reset": "ok"}`, "reset\n")
	expect("POST", "/_ministack/reset?init=1", 200, `{"reset": "ok"}`, "reset\nscript\n")
	expect("POST", "/_ministack/reset?init=1&unknown=1", 400, "nothing was reset", "")
}
