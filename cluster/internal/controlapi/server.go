package controlapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/accesscode"
	"github.com/meridian-kms/meridian/cluster/internal/lifecycle"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	maxBody = 1 << 20 // bytes in a request body
	// maxWait limits a request that waits for the cluster, such as for convergence.
	maxWait = 10 * time.Minute
)

// ResetFunc deletes all data, given the query parameters of the request. It returns an [*Error] to
// choose the status code.
type ResetFunc func(context.Context, url.Values) error

// Server serves the control API of one cluster.
type Server struct {
	dir     layout.Dir
	program process.Program
	door    *frontdoor.Door
	reset   ResetFunc // nil if the cluster cannot be reset

	onDemand func(context.Context, ...string) error // see frontdoor.Config.StartRegions; may be nil

	startLag      lagprofile.Profile
	startThrottle []byte

	clockLock semaphore         // serializes clock advances
	owner     *lifecycle.Owner  // serializes stopping and starting Regions, and guards outages
	outages   map[string]string // ID of the outage rule, by stopped Region
}

// semaphore is a mutex for long operations. Waiting for a sync.Mutex would stall virtual time under
// testing/synctest.
type semaphore chan struct{}

func (s semaphore) lock() (unlock func()) {
	s <- struct{}{}
	return func() { <-s }
}

// NewDoor returns a front door that also serves the control API of the cluster in config.Dir. The
// current lag profile and request quotas become the values that DELETE restores. owner is nil
// unless the caller also starts and stops nodes. reset may be nil.
func NewDoor(config frontdoor.Config, program process.Program, owner *lifecycle.Owner, reset ResetFunc) (*frontdoor.Door, *Server, error) {
	if owner == nil {
		owner = lifecycle.New()
	}
	s := &Server{dir: config.Dir, program: program, reset: reset, onDemand: config.StartRegions, clockLock: make(semaphore, 1), owner: owner, outages: map[string]string{}}
	c, err := s.open()
	if err != nil {
		return nil, nil, err
	}
	settings, err := c.Client().ReplicationSettings()
	if err != nil {
		return nil, nil, err
	}
	s.startLag = settings.Lag
	if s.startThrottle, err = readThrottle(s.dir); err != nil {
		return nil, nil, err
	}
	api, also := s.handler(), config.Also
	config.Also = func(mux *http.ServeMux) {
		mux.Handle(Prefix+"/", api)
		if also != nil {
			also(mux)
		}
	}
	s.door = frontdoor.New(config)
	return s.door, s, nil
}

// withRegions starts the named Regions if the cluster adds Regions on demand, and returns r with a
// cluster that includes them.
func (s *Server) withRegions(r request, names ...string) (_ request, err error) {
	if s.onDemand == nil {
		return r, nil
	}
	if err := s.onDemand(r.Context(), names...); err != nil {
		return r, err
	}
	r.cluster, err = s.open()
	return r, err
}

// exclusive calls op while nothing else starts or stops nodes. It reloads the cluster, because a
// reset may have removed Regions while the request waited.
func (s *Server) exclusive(r request, op func(request) error) error {
	return s.owner.Do(r.Context(), func(ctx context.Context) error {
		c, err := s.open()
		if err != nil {
			return err
		}
		return op(request{r.WithContext(ctx), c})
	})
}

// open loads the cluster for one request, because nodes can be added and removed.
func (s *Server) open() (*cluster.Cluster, error) {
	return cluster.Open(string(s.dir), s.program, func(string, ...any) {})
}

// request is an authorized request with the cluster that it controls.
type request struct {
	*http.Request
	cluster *cluster.Cluster
}

func (s *Server) handler() http.Handler {
	mux, allowed := http.NewServeMux(), map[string][]string{}
	for _, rt := range s.routes() {
		mux.HandleFunc(rt.method+" "+Prefix+rt.path, func(w http.ResponseWriter, r *http.Request) {
			// Ignore the error, which only means that the connection has no write deadline to
			// extend.
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxWait + time.Minute))
			result, err := s.serve(rt, r)
			if err != nil {
				writeError(w, err)
				return
			}
			writeJSON(w, rt.status, result)
		})
		allowed[rt.path] = append(allowed[rt.path], rt.method)
	}
	for path, methods := range allowed {
		mux.HandleFunc(Prefix+path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			writeError(w, errorf(http.StatusMethodNotAllowed, "method %.20s is not allowed: use %s", r.Method, strings.Join(methods, " or ")))
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, errorf(http.StatusNotFound, "unknown route %.100q: see %s/openapi.json", r.URL.Path, Prefix))
	})
	return mux
}

func (s *Server) serve(rt route, r *http.Request) (any, error) {
	if err := checkNotForged(r); err != nil {
		return nil, err
	}
	c, err := s.open()
	if err != nil {
		return nil, err
	}
	if err := authorize(c, r); err != nil {
		return nil, err
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalid("invalid query: %v", err)
	}
	for name := range query {
		if !slices.Contains(rt.query, name) {
			return nil, invalid("unknown query parameter %.40q: this route accepts %s", name, cmp.Or(strings.Join(rt.query, ", "), "none"))
		}
	}
	return rt.serve(request{r, c})
}

// checkNotForged rejects requests that a page on another site could have made a browser send. The
// JSON content type forces a CORS preflight, which is never granted, even in a browser that sends
// neither Origin nor Sec-Fetch-Site. httpserver.Guard has already checked the Host header against
// DNS rebinding.
func checkNotForged(r *http.Request) error {
	asPost := r.WithContext(r.Context())
	asPost.Method = http.MethodPost // CrossOriginProtection skips GET, but reads need protection too
	if new(http.CrossOriginProtection).Check(asPost) != nil {
		return errorf(http.StatusForbidden, "cross-origin requests are not allowed")
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media != "application/json" {
		return errorf(http.StatusUnsupportedMediaType, "%s requests need the header Content-Type: application/json, even without a body", r.Method)
	}
	return nil
}

// Authorize applies the API's access rule to a request for another route.
func (s *Server) Authorize(r *http.Request) error {
	c, err := s.open()
	if err != nil {
		return err
	}
	return authorize(c, r)
}

// authorize requires the cluster's access code, unless the cluster accepts the well-known
// development access keys, with which any client can already act as every account's root.
func authorize(c *cluster.Cluster, r *http.Request) error {
	if keys, err := c.Client().DevelopmentKeys(); err == nil && keys.Work {
		return nil
	}
	if code, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok && accesscode.Valid(c.Dir, code) {
		return nil
	}
	return errorf(http.StatusUnauthorized, "missing or expired access code: run `meridian console` on the cluster's machine and send the code from its URL as Authorization: Bearer CODE")
}

// decode parses a request body strictly. An empty body equals {}.
func decode(body io.Reader, v any) error {
	text, err := io.ReadAll(io.LimitReader(body, maxBody+1))
	switch {
	case err != nil:
		return invalid("cannot read the request body: %v", err)
	case len(text) > maxBody:
		return errorf(http.StatusRequestEntityTooLarge, "the request body exceeds %d bytes", maxBody)
	case len(bytes.TrimSpace(text)) == 0:
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return invalid("invalid request body: %.300s", strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return invalid("invalid request body: unexpected text after the JSON object")
	}
	return nil
}

func errorf(status int, format string, args ...any) error {
	return &Error{Status: status, Message: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return errorf(http.StatusBadRequest, format, args...) }

func writeError(w http.ResponseWriter, err error) {
	e, ok := errors.AsType[*Error](err)
	switch {
	case ok:
	case errors.Is(err, cluster.ErrUsage):
		e = &Error{http.StatusBadRequest, strings.ReplaceAll(err.Error(), cluster.ErrUsage.Error()+": ", "")}
	case errors.Is(err, lifecycle.ErrClosed):
		e = &Error{http.StatusServiceUnavailable, err.Error()}
	case errors.Is(err, cluster.ErrUnknown):
		e = &Error{http.StatusGatewayTimeout, err.Error()}
	default:
		e = &Error{http.StatusInternalServerError, err.Error()}
	}
	if e.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, e.Status, e)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Cache-Control", "no-store")
	if status == http.StatusNoContent {
		w.WriteHeader(status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}
