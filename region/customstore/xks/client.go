package xks

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// Timeout is how long KMS waits for an XKS proxy, including connection setup.
const Timeout = 250 * time.Millisecond

// maxConns limits a Client's connections. It covers a store's quota of 1,800 requests per second
// when each takes the full 250 ms.
const maxConns = 450

// maxProbes limits concurrent requests to a proxy whose last request timed out. Each needs a new
// TLS connection, which would take CPU time from requests for other keys.
const maxProbes = 8

// Options holds the Client settings that are not part of the key store's configuration.
type Options struct {
	// Routes is the directory of [Route] files. If empty, proxy hosts are resolved through DNS.
	Routes string
	// Certificate is the optional client certificate for mutual TLS, issued to [KMSName].
	Certificate *tls.Certificate
	// Roots are the trusted CAs for hosts whose Route specifies none. Nil means the system roots.
	Roots *x509.CertPool
	// WithTimeout sets the deadline for a proxy request. If nil, the deadline is [Timeout] from now.
	WithTimeout func(context.Context) (context.Context, context.CancelFunc)
	// Dial opens connections. If nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client is a keymanager.Manager backed by an XKS proxy. Create one with [New].
type Client struct {
	store     keymanager.Settings
	options   Options
	signer    sigv4.Signer
	transport *http.Transport
	timedOut  atomic.Bool   // the last request timed out
	probes    chan struct{} // semaphore that limits concurrent requests while timedOut is set
	// freshProbe is one more slot, for which no request waits. Under load, a request leaves the queue for probes
	// just before its deadline, and so times out even if the proxy has recovered.
	freshProbe chan struct{}
}

var _ keymanager.Manager = (*Client)(nil)

// New returns a client for an external key store. It connects on first use.
func New(store keymanager.Settings, o Options) *Client {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.WithTimeout == nil { // it sets the deadline of each request
		o.WithTimeout = func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, Timeout)
		}
	}
	c := &Client{
		store:   store,
		options: o,
		signer: sigv4.Signer{
			AccessKeyID: store.AccessKeyID,
			Secret:      store.Secret,
			Region:      store.Region,
			Service:     Service,
		},
		probes:     make(chan struct{}, maxProbes-1), // limits concurrent requests while the proxy is timing out
		freshProbe: make(chan struct{}, 1),
	}
	c.transport = &http.Transport{ // HTTP/1.1, so that a stalled request blocks only its own connection
		DialTLSContext:         c.dial,
		DisableCompression:     true,
		MaxConnsPerHost:        maxConns,
		MaxIdleConnsPerHost:    maxConns,
		IdleConnTimeout:        time.Minute,
		MaxResponseHeaderBytes: 16 << 10,
	}
	return c
}

// Close implements keymanager.Manager. Requests in flight finish within [Timeout].
func (c *Client) Close() error {
	c.transport.CloseIdleConnections()
	return nil
}

// Check tests the health of the custom key store. It implements keymanager.Manager.
func (c *Client) Check(ctx context.Context, use keymanager.Use) error {
	var r HealthResponse
	request := MetadataRequest{Metadata{Operation: use.Operation, Request: use.RequestID}}
	if err := c.call(ctx, "/health", request, &r); err != nil {
		return err
	}
	healthy := 0
	for _, m := range r.Managers {
		switch m.Health {
		case Active, Degraded:
			healthy++
		case Unavailable:
		default:
			return keymanager.Errorf(keymanager.InvalidResponse, "unknown healthStatus %s", quote(m.Health))
		}
	}
	switch {
	case r.ProxyFleetSize < 1:
		return keymanager.Errorf(keymanager.InvalidResponse, "xksProxyFleetSize is %d", r.ProxyFleetSize)
	case len(r.Managers) < 1 || len(r.Managers) > 10:
		return keymanager.Errorf(keymanager.InvalidResponse,
			"ekmFleetDetails has %d entries, not one to ten", len(r.Managers))
	case healthy == 0:
		return keymanager.Errorf(keymanager.Unavailable, "every key manager is %s", Unavailable)
	}
	return nil
}

// Key checks that the key exists in the custom key store. It implements keymanager.Manager.
func (c *Client) Key(ctx context.Context, use keymanager.Use) error {
	var r KeyResponse
	if err := c.call(ctx, "/keys/"+use.Key+"/metadata", MetadataRequest{metadataOf(use)}, &r); err != nil {
		return err
	}
	switch {
	case len(r.Usage) > 10:
		return keymanager.Errorf(keymanager.InvalidResponse, "keyUsage has %d entries, more than ten", len(r.Usage))
	case r.Status != Enabled && r.Status != Disabled:
		return keymanager.Errorf(keymanager.InvalidResponse, "keyStatus is %s", quote(r.Status))
	case r.Spec != AES256 || !slices.Contains(r.Usage, UsageEncrypt) || !slices.Contains(r.Usage, UsageDecrypt):
		return keymanager.Errorf(keymanager.KeyUnsuitable,
			"the key %s has the spec %s and the usage %s", use.Key, quote(r.Spec), quote(strings.Join(r.Usage, " ")))
	case r.Status == Disabled:
		return keymanager.Errorf(keymanager.KeyDisabled, "the key %s is disabled", use.Key)
	}
	return nil
}

// Encrypt implements keymanager.Manager.
func (c *Client) Encrypt(ctx context.Context, use keymanager.Use, plaintext, aad []byte) ([]byte, error) {
	var r EncryptResponse
	request := EncryptRequest{
		Metadata:  metadataOf(use),
		Plaintext: plaintext,
		Algorithm: AESGCM,
		AAD:       aad,
		Integrity: SHA256,
	}
	if err := c.call(ctx, "/keys/"+use.Key+"/encrypt", request, &r); err != nil {
		return nil, err
	}
	err := r.check()
	switch {
	case err != nil:
		return nil, keymanager.Errorf(keymanager.InvalidResponse, "%v", err)
	case len(r.Ciphertext) != len(plaintext):
		return nil, keymanager.Errorf(keymanager.InvalidResponse,
			"ciphertext has %d bytes, not the %d of the plaintext", len(r.Ciphertext), len(plaintext))
	case !hmac.Equal(r.Integrity, r.Digest(aad)):
		return nil, keymanager.Errorf(keymanager.InvalidResponse,
			"ciphertextDataIntegrityValue does not match the ciphertext")
	}
	return r.marshal(), nil
}

// Decrypt implements keymanager.Manager.
func (c *Client) Decrypt(ctx context.Context, use keymanager.Use, sealed, aad []byte) ([]byte, error) {
	s, err := unmarshalSealed(sealed)
	if err != nil {
		return nil, keymanager.Errorf(keymanager.InvalidCiphertext, "%v", err)
	}
	var r DecryptResponse
	request := DecryptRequest{RequestMetadata: metadataOf(use), Sealed: *s, Algorithm: AESGCM, AAD: aad}
	if err := c.call(ctx, "/keys/"+use.Key+"/decrypt", request, &r); err != nil {
		return nil, err
	}
	if len(r.Plaintext) != len(s.Ciphertext) {
		clear(r.Plaintext)
		return nil, keymanager.Errorf(keymanager.InvalidResponse,
			"plaintext has %d bytes, not the %d of the ciphertext", len(r.Plaintext), len(s.Ciphertext))
	}
	return r.Plaintext, nil
}

// NewKey, DeleteKey and Random return Unsupported, because the XKS API has no such operations.
func (c *Client) NewKey(context.Context) (string, error)      { return "", errUnsupported }
func (c *Client) DeleteKey(context.Context, string) error     { return errUnsupported }
func (c *Client) Random(context.Context, int) ([]byte, error) { return nil, errUnsupported }

var errUnsupported = keymanager.Errorf(keymanager.Unsupported, "external key managers do not support this operation")

func metadataOf(use keymanager.Use) Metadata {
	return Metadata{
		Principal: use.Caller,
		Key:       use.KeyARN,
		Operation: use.Operation,
		Request:   use.RequestID,
		Service:   use.Service,
	}
}

// call sends a request to the proxy and decodes the response, within the XKS timeout.
func (c *Client) call(ctx context.Context, path string, request, response any) error {
	ctx, cancel := c.options.WithTimeout(ctx)
	defer cancel()
	queued := false
	if c.timedOut.Load() {
		select {
		case c.freshProbe <- struct{}{}:
			defer func() { <-c.freshProbe }()
		default:
			queued = true
		}
	}
	if queued {
		select {
		case c.probes <- struct{}{}:
			defer func() { <-c.probes }()
		case <-ctx.Done():
			return failure(ctx, ctx.Err(), keymanager.TimedOut)
		}
	}

	err := c.exchange(ctx, path, request, response)
	switch {
	case keymanager.KindOf(err) != keymanager.TimedOut:
		c.timedOut.Store(false)
	case !queued: // a queued request may have left the proxy too little time
		c.timedOut.Store(true)
	}
	return err
}

// exchange posts request to the XKS proxy as SigV4-signed JSON and decodes the result into response.
// It reports failures of the network or the proxy as a keymanager.Error.
func (c *Client) exchange(ctx context.Context, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	target := c.store.Endpoint + c.store.Path + path
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return keymanager.Errorf(keymanager.InvalidPath, "%v", err)
	}
	c.signer.Sign(r, body, time.Now())
	r.Header.Set("Content-Type", "application/json")
	r.Header["Idempotency-Key"] = nil     // not sent, but lets net/http retry if the proxy closed an idle connection
	resp, err := c.transport.RoundTrip(r) // RoundTrip does not follow redirects
	if err != nil {
		return failure(ctx, err, keymanager.InvalidResponse)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, MaxBody+1))
	switch {
	case err != nil || ctx.Err() != nil: // after a timeout, the proxy may end a truncated response cleanly
		return failure(ctx, err, keymanager.InvalidResponse)
	case len(text) > MaxBody:
		return keymanager.Errorf(keymanager.InvalidResponse, "the response exceeds %d bytes", MaxBody)
	case resp.StatusCode != http.StatusOK:
		return readError(resp.StatusCode, text)
	}
	if err := Decode(text, response); err != nil {
		return keymanager.Errorf(keymanager.InvalidResponse, "invalid XKS response: %v", err)
	}
	return nil
}

// dial connects to the external key store's proxy and completes the TLS handshake. A route, a local file for the
// proxy's host name, can override the address and the trusted CAs, so that the proxy can run on this machine.
func (c *Client) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	// Apply the request timeout again, because net/http continues a dial after the request is canceled.
	ctx, cancel := c.options.WithTimeout(ctx)
	defer cancel()

	host := strings.TrimPrefix(c.store.Endpoint, "https://")
	route, err := routeTo(c.options.Routes, host) // reread for each connection, since a restarted proxy may have moved
	if err != nil {
		return nil, keymanager.Errorf(keymanager.Unreachable, "load the route to %s: %v", host, err)
	}
	if service := c.store.VPCEndpointService; service != "" {
		switch {
		case !strings.HasPrefix(service, "com.amazonaws.vpce."+c.store.Region+"."):
			return nil, keymanager.Errorf(keymanager.VPCServiceUnsuitable, "%s is not in %s", service, c.store.Region)
		case route.Address == "": // a VPC endpoint service has no public DNS name, so it needs a route
			return nil, keymanager.Errorf(keymanager.VPCServiceNotFound,
				"no route to %s is configured for VPC endpoint service %s", host, service)
		}
	}

	roots, err := route.roots()
	if err != nil {
		return nil, keymanager.Errorf(keymanager.InvalidTLS, "load the proxy's CA certificate: %v", err)
	}
	if roots == nil {
		roots = c.options.Roots
	}

	raw, err := c.options.Dial(ctx, network, route.address(host))
	if err != nil {
		return nil, failure(ctx, err, keymanager.Unreachable)
	}
	conn := tls.Client(raw, &tls.Config{
		ServerName: host,
		RootCAs:    roots,
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return cmp.Or(c.options.Certificate, new(tls.Certificate)), nil // an empty one sends none
		},
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, failure(ctx, err, keymanager.InvalidTLS)
	}
	return conn, nil
}

// failure converts a transport error to a keymanager.Error, using the fallback kind if the cause is
// not recognized.
func failure(ctx context.Context, err error, fallback keymanager.Kind) error {
	var known *keymanager.Error
	if errors.As(err, &known) { // already classified by dial
		return known
	}
	var op string // the network operation that failed, if any
	var network *net.OpError
	if errors.As(err, &network) {
		op = network.Op
	}
	switch {
	case ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded):
		return keymanager.Errorf(keymanager.TimedOut, "no response within %v", Timeout)
	case op == "remote error": // in TLS 1.3, a client certificate is rejected after the handshake
		return keymanager.Errorf(keymanager.InvalidTLS, "the proxy refused the connection: %v", network.Err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe), op == "read", op == "write":
		return keymanager.Errorf(keymanager.Unreachable, "the proxy closed the connection: %v", err)
	}
	return keymanager.Errorf(fallback, "%v", err)
}
