package stack

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/fdlimit"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// Environment variables that provide the defaults for `serve --forward-to` and `serve --enforce-keys`.
const (
	EnvVar        = "MERIDIAN_FORWARD_TO"
	EnforceEnvVar = "MERIDIAN_ENFORCE_KEYS"
)

// Cluster is the part of a cluster that a Proxy uses.
type Cluster interface {
	// Client returns a new client for the nodes' admin API.
	Client() *client.Client
	// CheckDevelopmentKeys returns an error unless the cluster accepts the development keys.
	CheckDevelopmentKeys() error
	// EditIdentity replaces the identity file, which may be empty, with the result of edit. It
	// returns when every running node uses the new file.
	EditIdentity(ctx context.Context, edit func(text []byte) ([]byte, error)) error
}

// A Proxy forwards requests to a backend emulator and mirrors its IAM. It is safe for concurrent use.
type Proxy struct {
	// EnforceKeys makes S3, Secrets Manager, SSM and CloudWatch Logs use their keys in Meridian. Set it
	// before the first request.
	EnforceKeys bool

	backend backend
	cluster Cluster
	kms     KMS
	mirror  *mirror
	log     *slog.Logger

	largeDecode chan struct{} // a semaphore for one call; see maxSharedDecode

	uploads        memo[objectEncryption] // by multipart upload ID
	uploaded       memo[objectEncryption] // of completed multipart uploads; see uploadedID
	accounts       memo[string]           // by access key, for use while KMS is down
	secretVersions memo[[]string]         // the keys that can decrypt it, by secret ARN and version ID
	replicas       memo[replicaSecret]    // by replica ARN
	parameterKeys  memo[string]           // key ARNs, by parameter ARN and version
	backendAliases memo[string]           // by ARN of a key in the backend; see meridianKeyFor
	proxyKeyMu     sync.Mutex             // serializes the creation of proxy keys
}

// NewProxy returns a proxy to the emulator at backendURL. It does not connect.
func NewProxy(backendURL string, c Cluster, log *slog.Logger) (*Proxy, error) {
	u, err := url.Parse(backendURL)
	if err != nil || !isOrigin(u) {
		return nil, errors.New("must be an http or https URL without a path or credentials, " +
			"such as http://127.0.0.1:5000")
	}
	b := backend{url: &url.URL{Scheme: u.Scheme, Host: u.Host}, transport: newTransport()}
	return &Proxy{
		backend:     b,
		cluster:     c,
		log:         log,
		mirror:      newMirror(b, c, log),
		largeDecode: make(chan struct{}, 1),
	}, nil
}

// dialBackend connects to the emulator. Each request in flight needs a connection, and so a file descriptor.
func dialBackend(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	return fdlimit.Dial(ctx, func() (net.Conn, error) { return dialer.DialContext(ctx, network, addr) })
}

func newTransport() *http.Transport {
	return &http.Transport{
		DialContext:         dialBackend,
		DisableCompression:  true, // an object stored with Content-Encoding: gzip must arrive unchanged
		IdleConnTimeout:     time.Minute,
		MaxIdleConnsPerHost: 32,
	}
}

func isOrigin(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Hostname() != "" && u.User == nil && strings.Trim(u.Path, "/") == "" && u.RawQuery == ""
}

// SetKMS connects the proxy to the gateway. The gateway calls it before it passes on any request.
func (p *Proxy) SetKMS(k KMS) { p.kms = k }

// Sync copies the backend's IAM into the cluster. If the backend refuses or drops connections, the
// error wraps [ErrUnreachable].
func (p *Proxy) Sync(ctx context.Context) error {
	p.mirror.mu.Lock()
	defer p.mirror.mu.Unlock()
	return p.mirror.syncAll(ctx)
}

// ServeHTTP forwards a request for another AWS service to the backend emulator. prepare first checks the
// request's use of KMS keys, and registers the response hooks, such as IAM mirroring, that runAfter runs.
// Signatures are not verified, so only a cluster that accepts the development keys forwards requests.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := p.cluster.CheckDevelopmentKeys(); err != nil {
		reject(w, r, "AccessDenied", err.Error())
		return
	}
	r = r.Clone(r.Context()) // the server still uses the original Body and Header
	// The body may be a large upload, so lift the server's limits on its size and duration.
	r.Body = httpserver.Stream(w, r)
	c := p.newCall(r)
	defer c.endDecoding() // only one call at a time may decode a large body, so let the next one
	release, err := p.prepare(c)
	defer release() // frees the lock that serializes IAM changes, if prepare took it; never nil
	if err != nil {
		discardBody(r, c.r.Body) // a client that is cut off during an upload would not see the error
		c.fail(w, err)
		return
	}
	c.forward(w)
}

// forward sends a prepared request to the backend, and its response to the client.
func (c *call) forward(w http.ResponseWriter) {
	if c.response != nil {
		c.respond(w)
		return
	}
	proxy := &httputil.ReverseProxy{
		Rewrite:        c.rewrite,
		Transport:      c.backend.transport,
		FlushInterval:  -1, // after every write
		ErrorLog:       slog.NewLogLogger(c.log.Handler(), slog.LevelDebug),
		ErrorHandler:   func(w http.ResponseWriter, _ *http.Request, err error) { c.fail(w, err) },
		ModifyResponse: c.runAfter,
	}
	proxy.ServeHTTP(metadataWriter{w}, c.r) // keeps S3's metadata headers in lower case
}

// respond sends c.response in the protocol of the request.
func (c *call) respond(w http.ResponseWriter) {
	encode := object.encode
	w.Header().Set("Content-Type", awsjson.ContentType)
	if c.fromCBOR {
		encode = object.encodeCBOR
		setCBORHeaders(w.Header())
	}
	_, _ = w.Write(encode(c.response)) // fails only if the client has disconnected
}

// prepare does everything that precedes forwarding c to the backend. The caller must call release after
// the response, even if there is an error.
func (p *Proxy) prepare(c *call) (release func(), err error) {
	release = func() {}
	if err := c.identify(); err != nil {
		return release, err
	}
	if err := p.backend.start(); err != nil {
		return release, err
	}
	release, err = c.mirrorIAM()
	if err != nil {
		return release, err
	}
	if err := c.translateKeys(); err != nil {
		return release, err
	}
	if err := c.prepareTagging(); err != nil {
		return release, err
	}
	if p.EnforceKeys {
		return release, c.enforceKeys()
	}
	return release, nil
}

func (c *call) runAfter(resp *http.Response) error {
	for _, step := range c.after {
		if err := step(resp); err != nil {
			return err
		}
	}
	return nil
}

// fail responds with err. An error that Meridian did not cause is a failure of the backend.
func (c *call) fail(w http.ResponseWriter, err error) {
	e, ok := errors.AsType[*serviceError](err)
	switch {
	case ok:
	case errors.Is(err, httpserver.ErrBodyEvicted):
		e = &serviceError{http.StatusServiceUnavailable, "ServiceUnavailable", "Try again: " + err.Error()}
	default:
		message := fmt.Sprintf("The request to the emulator at %s (--forward-to) failed: %v", c.backend.url, err)
		e = &serviceError{http.StatusBadGateway, "BadGateway", message}
	}
	writeError(w, c.r, e.status, e.code, e.message)
}

// rewrite directs a request to the backend. It keeps the Host header, from which the backend takes S3
// bucket names and builds the URLs that it returns.
func (c *call) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme = c.backend.url.Scheme
	r.Out.URL.Host = c.backend.url.Host
	r.Out.URL.RawQuery = r.In.URL.RawQuery
	if name, _, _ := strings.Cut(r.In.Host, ":"); name == "kms" {
		r.Out.Host = "" // moto would take this common container name for the service to call
	}
	r.Out.Header.Del("Expect") // this server sends the 100 Continue
	if c.account != "" {       // a router may not know it
		r.Out.Header.Set(accountHeader, c.account)
	}
	if c.fromCBOR {
		addressAsJSON(r.Out, c.operation)
	}
}

// metadataWriter restores the lower case of S3 user metadata headers, which net/http capitalizes.
// Several SDKs return the names as they arrive.
type metadataWriter struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w metadataWriter) WriteHeader(status int) {
	h := w.Header()
	for name, values := range h {
		if strings.HasPrefix(name, "X-Amz-Meta-") {
			delete(h, name)
			h[strings.ToLower(name)] = values
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController flush the underlying writer.
func (w metadataWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
