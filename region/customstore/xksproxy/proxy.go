package xksproxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
)

// XKS operation names, as they appear in URI paths.
const (
	health   = "health"
	metadata = "metadata"
	encrypt  = "encrypt"
	decrypt  = "decrypt"
)

// Proxy is an XKS proxy server. Create one with [Open].
type Proxy struct {
	Host string // host name in the key store's XksProxyUriEndpoint

	dir          string
	log          *slog.Logger
	verifier     sigv4.Verifier
	certificates certificates
	settings     func() *Settings
	wait         func(context.Context, time.Duration) error // sleeps in real or virtual time
}

// newProxy returns a proxy that uses the given settings and no files.
func newProxy(host string, settings func() *Settings, log *slog.Logger) (*Proxy, error) {
	p := &Proxy{Host: host, log: log, settings: settings, wait: wake.Sleep}
	p.verifier = sigv4.Verifier{
		Service: xks.Service, Now: time.Now, Regions: func(string) bool { return true }, Credentials: p.credential,
	}
	authority, err := xks.NewAuthority("Authority of "+host, time.Now())
	p.certificates = certificates{host: host, authority: authority}
	return p, err
}

// Open loads the proxy in dir. If none exists, it creates one with a new access key and the keys key-1
// to key-3. The proxy follows later changes to its settings file. Open also writes two files for
// clients: the proxy's CA certificate, and the input for CreateCustomKeyStore.
func Open(dir, host string, log *slog.Logger) (*Proxy, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if _, err := Read(dir); errors.Is(err, fs.ErrNotExist) {
		if err := layout.WriteFile(settingsFile(dir), newSettings(), 0o600); err != nil {
			return nil, err
		}
	}
	settings := layout.Follow(settingsFile(dir), func() (*Settings, error) {
		s, err := Read(dir)
		if err != nil {
			log.Warn("cannot load the settings; keeping the previous ones", "err", err)
		}
		return s, err
	})
	s, err := settings.Load()
	if err != nil {
		return nil, err
	}
	p, err := newProxy(host, func() *Settings {
		s, _ := settings.Load() // on error, Load returns the last valid settings
		return s
	}, log)
	if err != nil {
		return nil, err
	}
	p.dir = dir
	if err := layout.WriteText(p.authorityFile(), p.certificates.authority.PEM(), 0o644); err != nil {
		return nil, err
	}
	return p, layout.WriteFile(p.StoreInput(), s.storeInput(host), 0o600)
}

func (p *Proxy) authorityFile() string { return filepath.Join(p.dir, "authority.pem") }

// StoreInput returns the path of an input file for `aws kms create-custom-key-store
// --cli-input-json`.
func (p *Proxy) StoreInput() string { return filepath.Join(p.dir, "store.json") }

// Route returns the route by which clients reach the proxy when it listens on address.
func (p *Proxy) Route(address string) xks.Route {
	return xks.Route{Address: address, Authority: p.authorityFile()}
}

// Settings returns the proxy's current settings.
func (p *Proxy) Settings() *Settings { return p.settings() }

func (p *Proxy) credential(id, token string, _ time.Time) (sigv4.Credential, error) {
	for _, c := range p.Settings().Credentials {
		if c.AccessKeyID == id && token == "" {
			return sigv4.Credential{Secret: c.Secret, Principal: kmsapi.Principal{AccessKeyID: id}}, nil
		}
	}
	return sigv4.Credential{}, sigv4.ErrUnknown
}

// connStateKey is the context key for the connFingerprint at the time a connection was accepted.
type connStateKey struct{}

// connFingerprint summarizes the settings that affect connection setup. When it changes, older
// connections are closed on their next request.
func (s *Settings) connFingerprint() string {
	client := s.ClientAuthority + " " + s.ClientName
	if s.Fault.affectsConnections() {
		return client + " " + string(s.Fault)
	}
	return client
}

// Serve serves requests on l until ctx is done, then closes l.
func (p *Proxy) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           p,
		MaxHeaderBytes:    16 << 10,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		IdleTimeout:       5 * time.Minute,
		ErrorLog:          slog.NewLogLogger(p.log.Handler(), slog.LevelWarn),
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, connStateKey{}, p.Settings().connFingerprint())
		},
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(p.listen(l)); ctx.Err() == nil {
		return err
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	s := p.Settings()
	if r.Context().Value(connStateKey{}) != s.connFingerprint() {
		panic(http.ErrAbortHandler) // makes net/http close the connection
	}
	operation, key, err := s.route(r)
	var response any
	var meta xks.Metadata
	if err == nil {
		if r.Method != http.MethodPost {
			w.Header().Set("Allow", http.MethodPost)
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		response, meta, err = p.handle(s, operation, key, r)
	}
	outcome := p.write(r.Context(), w, s, response, err)
	p.log.Info(cmp.Or(operation, r.URL.Path),
		"key", key, "answer", outcome, "took", time.Since(start),
		"kmsOperation", meta.Operation, "kmsRequestId", meta.Request,
		"awsPrincipalArn", meta.Principal, "kmsKeyArn", meta.Key)
}

// route extracts the operation and key ID from the request path.
func (s *Settings) route(r *http.Request) (operation, key string, err error) {
	rest, ok := strings.CutPrefix(r.URL.Path, s.Path+"/")
	if ok && rest == health {
		return health, "", nil
	}
	if parts := strings.Split(rest, "/"); ok && len(parts) == 3 && parts[0] == "keys" && parts[1] != "" {
		switch parts[2] {
		case metadata, encrypt, decrypt:
			return parts[2], parts[1], nil
		}
	}
	return "", "", errorf(xks.InvalidURIPathException, "unknown URI path %.200q", r.URL.Path)
}

// handle reads a request, verifies its SigV4 signature and executes it.
func (p *Proxy) handle(s *Settings, operation, key string, r *http.Request) (any, xks.Metadata, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, xks.MaxBody+1))
	switch {
	case err != nil:
		return nil, xks.Metadata{}, errorf(xks.ValidationException, "the request body is truncated")
	case len(body) > xks.MaxBody:
		return nil, xks.Metadata{}, errorf(xks.UnsupportedOperationException,
			"the request is longer than %d bytes", xks.MaxBody)
	}
	if _, fault := p.verifier.Verify(r, body); fault != nil {
		return nil, xks.Metadata{}, errorf(xks.AuthenticationFailedException, "%+q", fault.Error())
	}
	return s.operate(operation, key, body)
}

// write sends the response, applying any injected delay or fault, and returns the outcome for
// logging.
func (p *Proxy) write(ctx context.Context, w http.ResponseWriter, s *Settings, response any, err error) string {
	status, outcome := http.StatusOK, "success"
	if apiErr := (*apiError)(nil); errors.As(err, &apiErr) {
		status = apiErr.Name.Status()
		outcome = string(apiErr.Name)
		response = (*xks.ErrorResponse)(apiErr)
	}
	body, err := json.Marshal(response)
	if err != nil {
		panic(err) // the response types always marshal
	}
	if s.DelayMillis > 0 && p.wait(ctx, time.Duration(s.DelayMillis)*time.Millisecond) != nil {
		return "client disconnected"
	}
	if s.Fault.respond(ctx, w, body, p.wait) {
		return string(s.Fault)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body)
	return outcome
}
