package explore

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// A lockstep alternates the KMS requests of two instances of the command: request N of the first,
// request N of the second, request N+1 of the first. Each instance reaches the server through its own
// proxy, since nothing in a request identifies its process.
type lockstep struct {
	// timeout bounds the wait for the other instance, which may in turn wait for a lock of this one.
	timeout   time.Duration
	transport http.RoundTripper

	mu       sync.Mutex
	changed  wake.Signal
	served   [2]int
	released bool // an instance has ended or a wait has timed out
}

// awaitOther blocks until instance i may send a request.
func (l *lockstep) awaitOther(ctx context.Context, i int) {
	timeout := time.After(l.timeout)
	for {
		changed := l.changed.Wait()
		l.mu.Lock()
		ready := l.released || l.served[1-i] >= l.served[i]+i
		l.mu.Unlock()
		if ready {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			l.release()
		case <-ctx.Done():
			return
		}
	}
}

func (l *lockstep) release() { l.update(func() { l.released = true }) }

func (l *lockstep) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	l.changed.Broadcast()
}

// An instance is the transport of one instance's proxy.
type instance struct {
	*lockstep
	index int
}

// RoundTrip implements [http.RoundTripper].
func (in instance) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.Header.Get("X-Amz-Target"), "TrentService.") {
		in.awaitOther(r.Context(), in.index)
		defer in.update(func() { in.served[in.index]++ })
	}
	return in.transport.RoundTrip(r)
}

// executeTwice runs two instances of the command against the server at serverURL. Each is behind a proxy
// that makes their requests alternate, and waits at most timeout for the other's turn. run executes one
// instance against the given endpoint.
//
// The result is the exit of the first instance that failed, if any. raced is false if an instance made no
// KMS request, as when the command takes a lock of its own.
func executeTwice(
	serverURL string, timeout time.Duration, run func(endpoint string) (Exit, error),
) (exit Exit, raced bool, err error) {
	target, err := url.Parse(serverURL)
	if err != nil {
		return Exit{}, false, err
	}
	transport := network.HTTP(nil)
	transport.DisableCompression = true
	defer transport.CloseIdleConnections()
	l := &lockstep{timeout: timeout, transport: transport}
	var (
		exits     [2]Exit
		errs      [2]error
		instances sync.WaitGroup
	)
	for i := range exits {
		instances.Go(func() {
			defer l.release() // the other instance must not wait for one that has exited
			exits[i], errs[i] = runBehindProxy(target, instance{l, i}, run)
		})
	}
	instances.Wait()

	l.mu.Lock()
	defer l.mu.Unlock()
	// An instance that made no request is ignored, unless neither made one.
	firstCalled, secondCalled := l.served[0] > 0, l.served[1] > 0
	exit = exits[0]
	if secondCalled && (exit.OK() || !firstCalled) {
		exit = exits[1]
	}
	return exit, firstCalled && secondCalled, errors.Join(errs[:]...)
}

func runBehindProxy(target *url.URL, t http.RoundTripper, run func(endpoint string) (Exit, error)) (Exit, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return Exit{}, err
	}
	proxy := &http.Server{ReadHeaderTimeout: time.Minute, Handler: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { // keeps the Host header and the query, which are signed
			r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host
			r.Out.URL.RawQuery = r.In.URL.RawQuery
		},
		Transport: t,
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}}
	defer proxy.Close()
	go func() { _ = proxy.Serve(listener) }() // returns at Close
	return run("http://" + listener.Addr().String())
}
