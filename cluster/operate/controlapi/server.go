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
	"sync"
	"time"
	"unicode"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	maxBody = 1 << 20 // bytes in a request body
	// MaxWait limits a request that waits for the cluster, such as for convergence.
	MaxWait = 10 * time.Minute
	// noteHeader is the response header that carries progress messages, one per value.
	noteHeader = "Meridian-Note"
	maxNotes   = 50
)

// Server serves the control API of one cluster.
type Server struct {
	dir     layout.Dir
	program process.Program
	gateway *gateway.Gateway     // nil for [Direct]
	note    func(string, ...any) // receives progress messages; if nil, the client does
	reset   ResetFunc            // nil if the cluster cannot be reset

	onDemand func(context.Context, ...string) error // see gateway.Config.StartRegions; may be nil

	startLag         lagprofile.Profile
	startThrottle    []byte
	startConsistency eventual.Settings

	owner   *lifecycle.Owner // serializes changes to the cluster
	outages outageTable
	streams streamSet
}

// NewGateway returns a gateway that also serves the control API of the cluster in config.Dir, and the server of
// that API. It notes the current replication delays (lag profile), request quotas and eventual consistency
// window, which the API's DELETE routes restore.
//
// owner serializes the starts and stops of nodes. Pass nil unless the caller also starts and stops them. reset
// returns the cluster to its initial state, and may be nil.
func NewGateway(
	config gateway.Config, program process.Program, owner *lifecycle.Owner, reset ResetFunc,
) (*gateway.Gateway, *Server, error) {
	if owner == nil {
		owner = lifecycle.New()
	}
	s := &Server{dir: config.Dir, program: program, reset: reset, onDemand: config.StartRegions, owner: owner}
	c, err := s.open(discardNote) // loads the cluster, and ignores informational messages
	if err != nil {
		return nil, nil, err
	}
	settings, err := c.Client().ReplicationSettings()
	if err != nil {
		return nil, nil, err
	}
	s.startLag = settings.Lag
	s.startThrottle, err = faultlog.ReadQuotas(s.dir)
	if err != nil {
		return nil, nil, err
	}
	if config.Console != nil {
		config.Console = s.withClient(config.Console) // lets the web console call the API in process
	}
	// Add the API to the gateway's extra routes (Also), and keep the caller's.
	api := s.handler(admit) // admit is the access check for requests from the network
	callerRoutes := config.ExtraRoutes
	config.ExtraRoutes = func(mux *http.ServeMux) {
		mux.Handle(Prefix+"/", api)
		mux.HandleFunc("POST "+ResetPath, s.serveReset)
		if callerRoutes != nil {
			callerRoutes(mux)
		}
	}
	config.ResumeOutage = s.resumeOutage
	s.gateway = gateway.New(config)
	s.startConsistency = s.gateway.EventualConsistency().Get()
	return s.gateway, s, nil
}

// withRegions starts the named Regions, or those of the named nodes, if the cluster adds Regions on
// demand. It returns r with a cluster that includes them.
func (s *Server) withRegions(r request, names ...string) (_ request, err error) {
	if s.onDemand == nil {
		return r, nil
	}
	var regions []string
	for _, name := range names {
		regions = append(regions, layout.RegionOf(name))
	}
	if err := s.onDemand(r.Context(), regions...); err != nil {
		return r, err
	}
	r.cluster, err = s.open(r.cluster.Note)
	return r, err
}

// exclusively wraps a handler so that it runs while nothing else changes the cluster.
func exclusively[In, Out any](s *Server, handle func(request, In) (Out, error)) func(request, In) (Out, error) {
	return owned(s, lifecycle.Exclusive, handle)
}

// repairing wraps a handler that ends a fault. A waiting operation may need that, so it runs beside one.
func repairing[In, Out any](s *Server, handle func(request, In) (Out, error)) func(request, In) (Out, error) {
	return owned(s, lifecycle.Repair, handle)
}

// owned wraps a handler so that it runs as an operation of the cluster's owner. It reloads the cluster, because a
// reset may have removed Regions while the request waited.
func owned[In, Out any](
	s *Server, mode lifecycle.Mode, handle func(request, In) (Out, error),
) func(request, In) (Out, error) {
	return func(r request, in In) (out Out, err error) {
		err = s.owner.Run(r.Context(), mode, func(ctx context.Context) error {
			c, err := s.open(r.cluster.Note)
			if err != nil {
				return err
			}
			out, err = handle(request{r.WithContext(ctx), c}, in)
			return err
		})
		return out, err
	}
}

// open loads the cluster for one request, because nodes can be added and removed.
func (s *Server) open(note func(string, ...any)) (*operate.Cluster, error) {
	return operate.Open(string(s.dir), s.program, note)
}

func discardNote(string, ...any) {}

// noteList collects the progress messages of one request, which may come from several goroutines.
type noteList struct {
	mu    sync.Mutex
	lines []string
}

func (n *noteList) add(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.lines) < maxNotes {
		line := fmt.Sprintf("%.1000s", fmt.Sprintf(format, args...))
		n.lines = append(n.lines, strings.Join(strings.FieldsFunc(line, unicode.IsControl), " "))
	}
}

func (n *noteList) addTo(h http.Header) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, line := range n.lines {
		h.Add(noteHeader, line)
	}
}

// request is an authorized request with the cluster that it controls.
type request struct {
	*http.Request
	cluster *operate.Cluster
}

// accessRule returns an error if a request may not use the API.
type accessRule func(*operate.Cluster, *http.Request) error

// handler returns the control API for the requests that allow admits. It reports an unknown route or
// method as JSON, like every other error.
func (s *Server) handler(allow accessRule) http.Handler {
	mux := http.NewServeMux()
	methodsByPath := map[string][]string{}
	for _, rt := range s.routes() {
		mux.HandleFunc(rt.method+" "+Prefix+rt.path, s.routeHandler(rt, allow))
		methodsByPath[rt.path] = append(methodsByPath[rt.path], rt.method)
	}
	for path, methods := range methodsByPath {
		mux.HandleFunc(Prefix+path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			choices := strings.Join(methods, " or ")
			writeError(w, errorf(http.StatusMethodNotAllowed, "method %.20s is not allowed: use %s", r.Method, choices))
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, errorf(http.StatusNotFound, "unknown route %.100q: see %s/openapi.json", r.URL.Path, Prefix))
	})
	return mux
}

// routeHandler returns the handler that serves rt and writes its result or error. Progress notes go to
// s.note if it is set, and otherwise into the response's header.
func (s *Server) routeHandler(rt route, allow accessRule) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var notes noteList
		note := notes.add
		if s.note != nil {
			note = s.note
		}
		ctx := freshness.Print(r.Context(), discardNote)
		result, err := s.serve(rt, r.WithContext(ctx), allow, note)
		writeNotices(ctx, w.Header())
		notes.addTo(w.Header())
		if err != nil {
			writeError(w, err)
			return
		}
		if lines, ok := result.(stream); ok {
			lines.writeTo(w)
			return
		}
		writeJSON(w, rt.status, result)
	}
}

// serve loads the cluster, checks the request's access with allow, then the route's preconditions and the query
// parameters, and calls the route's handler. note receives informational messages for the client.
func (s *Server) serve(rt route, r *http.Request, allow accessRule, note func(string, ...any)) (any, error) {
	c, err := s.open(note)
	if err != nil {
		return nil, err
	}
	if err := allow(c, r); err != nil {
		return nil, err
	}
	if rt.needsGateway && s.gateway == nil {
		return nil, errorf(http.StatusServiceUnavailable,
			"the cluster's gateway is not running: start it with `meridian up --detach`")
	}
	if rt.waitsForSeeding && s.gateway != nil {
		// Wait while the cluster is reset or its initial keys are created. That can change it, so c is reloaded.
		c, err = s.awaitSeeding(r.Context(), rt, c)
		if err != nil {
			return nil, err
		}
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalid("invalid query: %v", err)
	}
	for name := range query {
		if !slices.Contains(rt.query, name) {
			accepted := cmp.Or(strings.Join(rt.query, ", "), "none")
			return nil, invalid("unknown query parameter %.40q: this route accepts %s", name, accepted)
		}
	}
	return rt.serve(request{r, c})
}

// awaitSeeding waits while the cluster is reset or seeded, and returns it as it is afterwards. While a
// running cluster is seeded, only the routes that show keys wait.
func (s *Server) awaitSeeding(ctx context.Context, rt route, c *operate.Cluster) (*operate.Cluster, error) {
	gate := s.gateway.Gate()
	if closed, _ := gate.State(); !closed && gate.Scope() == nil {
		return c, nil
	}
	showsKeys := strings.HasPrefix(rt.path, "/keys") || rt.path == "/explain"
	if err := gate.AwaitOpenFor(ctx, MaxWait, func(*adminapi.HoldScope) bool { return showsKeys }); err != nil {
		return nil, errorf(http.StatusGatewayTimeout, "%v: try again", err)
	}
	return s.open(c.Note)
}

// admit is the access rule for requests from the network.
func admit(c *operate.Cluster, r *http.Request) error {
	if err := checkNotForged(r); err != nil {
		return err
	}
	return authorize(c, r)
}

// checkNotForged rejects requests that a page on another site could have made a browser send. The
// JSON content type forces a CORS preflight, which is never granted, even in a browser that sends
// neither Origin nor Sec-Fetch-Site. httpserver.Guard has already checked the Host header against
// DNS rebinding.
func checkNotForged(r *http.Request) error {
	if err := checkSameOrigin(r); err != nil {
		return err
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	if r.Method == http.MethodDelete && r.ContentLength == 0 {
		return nil // the method itself forces a preflight
	}
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media != "application/json" {
		return errorf(http.StatusUnsupportedMediaType,
			"%s requests need the header Content-Type: application/json, even without a body", r.Method)
	}
	return nil
}

// checkSameOrigin rejects a request that a browser has marked as coming from another site.
func checkSameOrigin(r *http.Request) error {
	asPost := r.WithContext(r.Context())
	asPost.Method = http.MethodPost // CrossOriginProtection skips GET, but reads need protection too
	if new(http.CrossOriginProtection).Check(asPost) != nil {
		return errorf(http.StatusForbidden, "cross-origin requests are not allowed")
	}
	return nil
}

// authorize checks the bearer token if the cluster requires an access code.
func authorize(c *operate.Cluster, r *http.Request) error {
	if !AccessCodeRequired(c.Client()) {
		return nil
	}
	if code, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok && ValidAccessCode(c.Dir, code) {
		return nil
	}
	return errorf(http.StatusUnauthorized,
		"missing or expired access code: run `meridian console` on the cluster's machine "+
			"and send the code from its URL as Authorization: Bearer CODE")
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

// asError chooses the status code for err.
func asError(err error) *Error {
	e, ok := errors.AsType[*Error](err)
	switch {
	case ok:
		return e
	case errors.Is(err, operate.ErrUsage):
		return &Error{Status: http.StatusBadRequest, Message: withoutPrefix(err, operate.ErrUsage)}
	case errors.Is(err, lifecycle.ErrClosed):
		return &Error{Status: http.StatusServiceUnavailable, Message: err.Error()}
	case errors.Is(err, operate.ErrUnknown):
		return &Error{Status: http.StatusGatewayTimeout, Message: err.Error()}
	case errors.Is(err, errkind.NotFound):
		return &Error{Status: http.StatusNotFound, Message: err.Error()}
	case errors.Is(err, errkind.Conflict):
		return &Error{Status: http.StatusConflict, Message: err.Error()}
	case errors.As(err, new(*url.Error)): // a node stopped while it served the request
		return &Error{Status: http.StatusGatewayTimeout, Message: "a node did not respond: " + err.Error()}
	}
	return &Error{Status: http.StatusInternalServerError, Message: err.Error()}
}

// withoutPrefix returns err's text without that of the sentinel error that it wraps.
func withoutPrefix(err, sentinel error) string {
	return strings.ReplaceAll(err.Error(), sentinel.Error()+": ", "")
}

func writeError(w http.ResponseWriter, err error) {
	e := *asError(err)
	e.Advice = advice.Parts(err)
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
	if text, ok := v.(encoded); ok {
		_, _ = w.Write(text) // fails only if the client has disconnected
		return
	}
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}
