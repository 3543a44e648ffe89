package stack

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/inherit"
)

const (
	motoStartTimeout = 2 * time.Minute
	motoPollInterval = 20 * time.Millisecond
	motoOutputBytes  = 2000
)

// moto runs moto_server from the first request that needs it. It costs more time and memory than the
// rest of the server, and many clients use only KMS. It listens on a Unix socket, so that it needs no
// free port and only this user can bypass the proxy.
type moto struct {
	program string
	log     *slog.Logger
	ctx     context.Context // canceled by close
	cancel  context.CancelFunc
	socket  atomic.Pointer[string] // nil until the first start has succeeded

	mu     sync.Mutex    // held while the process starts
	exited chan struct{} // closed when the latest process has exited; nil before the first
}

// NewMotoProxy returns a proxy that runs program, which is moto_server, when it first needs it. Until
// then it mirrors an empty IAM. The caller must call [Proxy.Close].
func NewMotoProxy(program string, c Cluster, log *slog.Logger) *Proxy {
	m := &moto{program: program, log: log}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	transport := newTransport()
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		socket := m.socket.Load()
		if socket == nil {
			return nil, errors.New("moto has not started")
		}
		return dialBackend(ctx, "unix", *socket)
	}
	b := backend{url: &url.URL{Scheme: "http", Host: "localhost"}, transport: transport, moto: m}
	return &Proxy{backend: b, cluster: c, log: log, mirror: newMirror(b, c, log)}
}

// Close stops the backend, if the proxy runs it.
func (p *Proxy) Close() {
	m := p.backend.moto
	if m == nil {
		return
	}
	m.cancel()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.exited != nil {
		<-m.exited
	}
}

// isUnused reports whether the backend has yet to be started, and therefore has no resources.
func (b backend) isUnused() bool { return b.moto != nil && b.moto.socket.Load() == nil }

// start returns when the backend accepts connections, if the proxy runs it. It replaces a process that
// has exited.
func (b backend) start() error {
	m := b.moto
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.exited != nil {
		select {
		case <-m.exited:
		default:
			return nil
		}
	}
	if err := m.run(); err != nil {
		message := fmt.Sprintf("Meridian cannot start %s: %v", m.program, err)
		return &serviceError{http.StatusBadGateway, "BadGateway", message}
	}
	return nil
}

// run starts the AWS emulator moto on a Unix socket in a temporary directory, waits until it listens, and
// stores the socket's path in m.socket. m.exited is closed when the process has exited. The caller holds
// m.mu.
func (m *moto) run() error {
	dir, err := os.MkdirTemp("", "meridian-moto")
	if err != nil {
		return fmt.Errorf("%w (in a read-only container, add --tmpfs /tmp)", err)
	}
	socket := filepath.Join(dir, "socket")
	output := new(tail)
	cmd := exec.CommandContext(m.ctx, m.program, "--host", "unix://"+socket)
	// Scripts attach AWS managed policies, which moto otherwise lacks. The user's own value wins.
	cmd.Env = append([]string{"MOTO_IAM_LOAD_MANAGED_POLICIES=true"}, os.Environ()...)
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.WaitDelay = time.Second
	inherit.Withhold(cmd)
	if err := cmd.Start(); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	exited := make(chan struct{})
	m.exited = exited
	go func() {
		defer close(exited)
		defer os.RemoveAll(dir)
		err := cmd.Wait()
		if m.ctx.Err() == nil {
			m.log.Error("moto exited and lost its data; the next request starts it again", "err", err, "output", output)
		}
	}()

	timeout := time.After(motoStartTimeout)
	for {
		conn, err := net.Dial("unix", socket)
		if err == nil {
			m.socket.Store(&socket)
			return conn.Close()
		}
		select {
		case <-time.After(motoPollInterval):
		case <-exited:
			return fmt.Errorf("%s: %s", cmd.ProcessState, output)
		case <-timeout:
			_ = cmd.Process.Kill() // fails only if it has just exited
			<-exited
			return fmt.Errorf("it did not listen within %s: %s", motoStartTimeout, output)
		}
	}
}

// tail keeps the end of moto's output, which has a line for every request.
type tail struct{ text []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-motoOutputBytes):]
	return len(p), nil
}

func (t *tail) String() string { return strings.TrimSpace(string(t.text)) }
