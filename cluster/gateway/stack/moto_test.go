package stack

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// motoProxy returns a proxy whose moto_server is a shell script, which records its process ID in the
// returned file. In the script, $SERVER is the socket of a server that responds with "served".
func motoProxy(t *testing.T, f *fixture, script string) (p *Proxy, pidFile string) {
	dir, err := os.MkdirTemp("", "moto") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l, err := net.Listen("unix", filepath.Join(dir, "server"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "served")
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { server.Close() })

	program := filepath.Join(dir, "moto_server")
	pidFile = filepath.Join(dir, "pids")
	text := "#!/bin/sh\nSERVER=" + l.Addr().String() + "\necho $$ >>" + pidFile + "\n" + script
	if err := os.WriteFile(program, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	p = NewMotoProxy(program, f, slog.New(slog.NewTextHandler(&f.log, nil)))
	p.SetKMS(new(fakeKMS))
	t.Cleanup(p.Close)
	return p, pidFile
}

func listBuckets(p *Proxy) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, sign(httptest.NewRequest(http.MethodGet, "/", nil), "s3"))
	return w
}

func TestMotoStartsOnFirstUse(t *testing.T) {
	f := newFixture(t)
	p, pidFile := motoProxy(t, f, `ln -s "$SERVER" "${2#unix://}" && exec sleep 1000`)
	started := func(want int) (lastPID int) {
		t.Helper()
		text, _ := os.ReadFile(pidFile) // missing before the first start
		pids := strings.Fields(string(text))
		if len(pids) != want {
			t.Fatalf("moto was started %d times, want %d", len(pids), want)
		}
		for _, pid := range pids {
			lastPID, _ = strconv.Atoi(pid)
		}
		return lastPID
	}
	request := func() {
		if w := listBuckets(p); w.Body.String() != "served" {
			t.Errorf("response %d %s", w.Code, w.Body)
		}
	}

	if err := p.Sync(t.Context()); err != nil || !strings.Contains(string(f.file), AdminAccessKey) {
		t.Fatalf("Sync: %v; identity file:\n%s", err, f.file)
	}
	started(0)

	var clients sync.WaitGroup
	for range 4 {
		clients.Go(request)
	}
	clients.Wait()
	if err := syscall.Kill(started(1), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-p.backend.moto.exited
	request()
	pid := started(2)
	if err := p.Sync(t.Context()); err == nil || !strings.Contains(err.Error(), "served") {
		t.Errorf("Sync did not read the running moto's IAM: %v", err)
	}

	p.Close()
	if strings.Count(f.log.String(), "lost its data") != 1 {
		t.Errorf("want one error, for the process that was killed:\n%s", &f.log)
	}
	if syscall.Kill(pid, 0) == nil {
		t.Error("moto still runs after Close")
	}
	if _, err := os.Stat(filepath.Dir(*p.backend.moto.socket.Load())); err == nil {
		t.Error("Close left the socket's directory")
	}
}

func TestMotoLoadsManagedPolicies(t *testing.T) {
	const name = "MOTO_IAM_LOAD_MANAGED_POLICIES"
	for value, want := range map[string]string{"": "true", "false": "false"} {
		t.Setenv(name, value)
		if value == "" {
			os.Unsetenv(name)
		}
		p, _ := motoProxy(t, newFixture(t), `echo "load=$`+name+`"`)
		if body := listBuckets(p).Body.String(); !strings.Contains(body, "load="+want) {
			t.Errorf("with %s=%s: %s", name, value, body)
		}
	}
}

func TestMotoStartFailure(t *testing.T) {
	p, _ := motoProxy(t, newFixture(t), `seq 5000; echo "No module named flask" >&2; exit 1`)
	w := listBuckets(p)
	body := w.Body.String()
	if w.Code != http.StatusBadGateway || !strings.Contains(body, "No module named flask") || len(body) > 3*motoOutputBytes {
		t.Errorf("response %d %s", w.Code, body)
	}
}
