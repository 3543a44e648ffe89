package stack

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sigv4"
)

// EnvVar is the environment variable that provides the default for `serve --forward-to`.
const EnvVar = "MERIDIAN_FORWARD_TO"

const (
	// accountHeader selects the account in moto, whose default differs from Meridian's.
	accountHeader = "X-Moto-Account-Id"
	// maxControlBody limits the IAM and CloudFormation bodies that are read into memory.
	maxControlBody = 16 << 20
	// changeTimeout limits an IAM or CloudFormation change, including the mirroring that follows.
	changeTimeout = 5 * time.Minute
)

// Cluster is the part of a cluster that a Proxy uses.
type Cluster interface {
	// CheckDevelopmentKeys returns an error unless the cluster accepts the development keys.
	CheckDevelopmentKeys() error
	// EditIdentity replaces the identity file, which may be empty, with the result of edit. It
	// returns when every running node uses the new file.
	EditIdentity(ctx context.Context, edit func(text []byte) ([]byte, error)) error
}

// A Proxy forwards requests to an upstream emulator and mirrors its IAM. It is safe for concurrent
// use.
type Proxy struct {
	upstream  *url.URL
	transport *http.Transport
	cluster   Cluster
	mirror    *mirror
	log       *slog.Logger
}

// NewProxy returns a proxy to the emulator at upstream. It does not connect.
func NewProxy(upstream string, c Cluster, log *slog.Logger) (*Proxy, error) {
	u, err := url.Parse(upstream)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, errors.New("must be an http or https URL without a path or credentials, such as http://127.0.0.1:5000")
	}
	u = &url.URL{Scheme: u.Scheme, Host: u.Host}
	transport := &http.Transport{
		DialContext:        (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		DisableCompression: true, // an object stored with Content-Encoding: gzip must arrive unchanged
		IdleConnTimeout:    time.Minute, MaxIdleConnsPerHost: 32,
	}
	return &Proxy{upstream: u, transport: transport, cluster: c, log: log, mirror: newMirror(iamClient{u.String(), transport}, c, log)}, nil
}

// Sync copies the IAM identities and policies of the upstream AWS emulator into the cluster. If
// that emulator refuses or drops connections, the error wraps [ErrUnreachable].
func (p *Proxy) Sync(ctx context.Context) error { return p.mirror.sync(ctx, true, accessKey{}) }

// ServeHTTP implements [http.Handler].
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := p.cluster.CheckDevelopmentKeys(); err != nil {
		reject(w, r, "AccessDenied", err.Error())
		return
	}
	r = r.WithContext(r.Context()) // copy, because the server still uses the original Body
	r.Body = httpserver.Stream(w, r)
	proxy := &httputil.ReverseProxy{
		Rewrite: p.rewrite, Transport: p.transport, FlushInterval: -1,
		ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if errors.Is(err, errMirror) { // a retry would repeat a change that has succeeded
				writeError(w, r, http.StatusBadRequest, "IAMMirrorFailed", err.Error())
				return
			}
			writeError(w, r, http.StatusBadGateway, "BadGateway", fmt.Sprintf("The emulator at %s (--forward-to) did not respond: %v", p.upstream, err))
		},
	}
	action, changes, err := iamChange(r)
	if err != nil {
		reject(w, r, "ValidationError", err.Error())
		return
	}
	if changes {
		// A client that disconnects must not leave a change unmirrored.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeTimeout)
		defer cancel()
		r = r.Clone(ctx)
		r.Header.Del("Accept-Encoding") // the response is parsed
		proxy.ModifyResponse = func(resp *http.Response) error { return p.afterChange(ctx, Service(r), action, resp) }
	}
	proxy.ServeHTTP(metadataWriter{w}, r)
}

// rewrite directs a request to the upstream. It keeps the Host header, from which the upstream
// takes S3 bucket names and builds the URLs that it returns.
func (p *Proxy) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = p.upstream.Scheme, p.upstream.Host, r.In.URL.RawQuery
	if name, _, _ := strings.Cut(r.In.Host, ":"); name == "kms" {
		r.Out.Host = "" // moto would take this common container name for the service to call
	}
	r.Out.Header.Del("Expect") // this server sends the 100 Continue
	account, ok := sigv4.DevelopmentAccountOf(sigv4.ScopeAccessKey(r.In))
	if !ok {
		account = sigv4.DevelopmentAccount
	}
	r.Out.Header.Set(accountHeader, cmp.Or(r.In.Header.Get(accountHeader), account))
}

// iamChange reports whether r may change the upstream's IAM, and returns its action if it has one.
// If it reads r.Body, it replaces it with a copy.
func iamChange(r *http.Request) (action string, changes bool, err error) {
	if service := Service(r); service != "iam" && service != "cloudformation" {
		return "", r.Method == http.MethodPost && r.URL.Path == "/moto-api/reset", nil
	}
	body, err := readControlBody(r.Body)
	if err != nil {
		return "", false, fmt.Errorf("cannot read the request: %w", err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	form, _ := url.ParseQuery(string(body)) // the upstream reports malformed parameters
	action = cmp.Or(form.Get("Action"), r.URL.Query().Get("Action"))
	for _, prefix := range []string{"Get", "List", "Describe"} {
		if strings.HasPrefix(action, prefix) {
			return action, false, nil
		}
	}
	return action, true, nil
}

var errMirror = errors.New("the emulator behind --forward-to applied the request, but Meridian could not mirror its IAM")

// afterChange mirrors IAM before resp is sent to the client.
func (p *Proxy) afterChange(ctx context.Context, service, action string, resp *http.Response) error {
	body, err := readControlBody(resp.Body)
	resp.Body.Close()
	if err != nil {
		return err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	failed := resp.StatusCode >= http.StatusMultipleChoices
	if failed && service == "iam" { // a failed stack, by contrast, may have created some roles
		return nil
	}
	var created struct {
		Key accessKey `xml:"CreateAccessKeyResult>AccessKey"`
	}
	if action == "CreateAccessKey" { // the only response that contains the secret
		err = xml.Unmarshal(body, &created)
	}
	if err == nil {
		err = p.mirror.sync(ctx, service != "iam" || strings.Contains(action, "AccessKey"), created.Key)
	}
	if err != nil && !failed {
		return fmt.Errorf("%w: %w", errMirror, err)
	}
	return nil
}

func readControlBody(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, maxControlBody+1))
	if len(body) > maxControlBody {
		return nil, fmt.Errorf("the body is larger than %d bytes", maxControlBody)
	}
	return body, err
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
