package xksproxy

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/region/customstore/xks"
)

// Memory runs XKS proxies without files or ports, for simulations in virtual time. Requests time
// out based only on the configured delay, never on machine load. It is not safe for concurrent use.
type Memory struct {
	roots   *x509.CertPool
	running map[string]*instance

	mu      sync.Mutex
	waited  time.Duration              // virtual time consumed by the requests in flight
	cancels map[int]context.CancelFunc // cancel functions of the requests in flight
	last    int                        // last key assigned in cancels
}

// instance is a running in-memory proxy and its settings.
type instance struct {
	settings atomic.Pointer[Settings]
	listener *MemListener
	stop     func() error
}

// NewMemory returns a Memory with no proxies.
func NewMemory() *Memory {
	return &Memory{roots: x509.NewCertPool(), running: map[string]*instance{}, cancels: map[int]context.CancelFunc{}}
}

// Options returns the client options needed to reach the in-memory proxies.
func (m *Memory) Options() xks.Options {
	return xks.Options{Roots: m.roots, Dial: m.dial, WithTimeout: m.withTimeout}
}

// Change updates the settings of the proxy for host, starting the proxy if needed.
func (m *Memory) Change(host string, change func(*Settings) error) error {
	k := m.running[host]
	if k == nil {
		var err error
		if k, err = m.start(host); err != nil {
			return err
		}
		m.running[host] = k
	}
	text, err := json.Marshal(k.settings.Load()) // deep copy, since requests in flight still use the old settings
	if err != nil {
		return err
	}
	next := new(Settings)
	if err := errors.Join(json.Unmarshal(text, next), change(next), next.check()); err != nil {
		return err
	}
	k.settings.Store(next)
	return nil
}

func (m *Memory) start(host string) (*instance, error) {
	k := &instance{listener: NewMemListener()}
	k.settings.Store(newSettings())
	p, err := newProxy(host, k.settings.Load, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	p.wait = m.wait
	m.roots.AddCert(p.certificates.authority.Certificate())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Serve(ctx, k.listener) }()
	k.stop = func() error { cancel(); return <-done }
	return k, nil
}

// Close stops the proxies.
func (m *Memory) Close() (err error) {
	for _, k := range m.running {
		err = errors.Join(err, k.stop())
	}
	clear(m.running)
	return err
}

func (m *Memory) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	k := m.running[host]
	if k == nil {
		return nil, fmt.Errorf("no proxy is running for %s", host)
	}
	return k.listener.Dial(ctx, network, address)
}

// withTimeout returns the context for a request to a proxy. It ignores the caller's real-time deadline;
// only wait can time the request out.
func (m *Memory) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.cancels) == 0 {
		m.waited = 0
	}
	m.last++
	id := m.last
	m.cancels[id] = cancel
	return ctx, func() {
		cancel()
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.cancels, id)
	}
}

// wait advances virtual time by d and cancels the requests in flight once the XKS timeout is
// reached.
func (m *Memory) wait(ctx context.Context, d time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waited += d
	if m.waited < xks.Timeout {
		return ctx.Err()
	}
	for _, end := range m.cancels {
		end()
	}
	return context.DeadlineExceeded
}
