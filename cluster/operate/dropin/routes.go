package dropin

import (
	"context"
	"net/http"
	"strings"
)

// Routes returns a function that registers the other emulators' health, init status and state reset
// endpoints. State reset requests are forwarded to the path reset.
func Routes(s *Stages, version, reset string) func(*http.ServeMux) {
	health := func(w http.ResponseWriter, r *http.Request) { s.serveHealth(w, r, version) }
	info := func(w http.ResponseWriter, r *http.Request) {
		writeJSON(w, r, http.StatusOK, map[string]any{
			"version": version, "edition": "meridian", "is_license_activated": false,
		})
	}
	return func(mux *http.ServeMux) {
		serveReset := func(w http.ResponseWriter, r *http.Request) {
			r = r.Clone(r.Context())
			r.URL.Path = reset
			mux.ServeHTTP(w, r)
		}
		mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "" && r.Header.Get("Authorization") == "" {
				return // a health check such as curl -f http://localhost:4566
			}
			api, _ := mux.Handler(&http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL})
			api.ServeHTTP(w, r)
		})
		mux.HandleFunc("GET /health", health) // the path before LocalStack 1.3
		mux.HandleFunc("GET /_localstack/health", health)
		mux.HandleFunc("GET /_localstack/info", info)
		mux.Handle("GET /_localstack/init", s)
		mux.Handle("GET /_localstack/init/{stage}", s)
		mux.HandleFunc("POST /_localstack/state/reset", serveReset)

		mux.HandleFunc("GET /_floci/health", health)
		mux.HandleFunc("GET /_floci/info", info)
		mux.HandleFunc("GET /_floci/init", s.serveFlociInit)
		mux.HandleFunc("POST /_floci/state/reset", s.resetHandler(serveReset, "status", "OK"))

		mux.HandleFunc("GET /_ministack/health", health)
		mux.HandleFunc("GET /_ministack/ready", s.serveMiniStackReady)
		mux.HandleFunc("POST /_ministack/reset", s.resetHandler(serveReset, "reset", "ok"))
	}
}

// resetHandler adapts reset to floci and MiniStack, which report success with status 200 and one JSON field.
// With MiniStack's parameter init=1, the Ready stage's scripts run again before the response.
func (s *Stages) resetHandler(reset http.HandlerFunc, field, value string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		rerun := query.Get("init") == "1" && s.done(Ready)
		query.Del("init")
		r.URL.RawQuery = query.Encode()
		reset(onNoContent{w, func() {
			if rerun {
				s.rerun(context.WithoutCancel(r.Context()))
			}
			writeJSON(w, r, http.StatusOK, map[string]string{field: value})
		}}, r)
	}
}

// onNoContent calls respond in place of sending status 204.
type onNoContent struct {
	http.ResponseWriter
	respond func()
}

// WriteHeader implements http.ResponseWriter.
func (c onNoContent) WriteHeader(status int) {
	if status == http.StatusNoContent {
		c.respond()
		return
	}
	c.ResponseWriter.WriteHeader(status)
}

// serveFlociInit reports which stages have completed, under floci's lower-case names.
func (s *Stages) serveFlociInit(w http.ResponseWriter, r *http.Request) {
	completed := map[string]bool{}
	for _, stage := range stages() {
		completed[strings.ToLower(string(stage))] = s.done(stage)
	}
	completed["start"] = completed["ready"] // floci's start.d runs in the Ready stage
	writeJSON(w, r, http.StatusOK, map[string]any{"completed": completed})
}

// serveMiniStackReady responds with status 503 until the Ready stage has completed.
func (s *Stages) serveMiniStackReady(w http.ResponseWriter, r *http.Request) {
	status, progress := http.StatusServiceUnavailable, "running"
	if s.done(Ready) {
		status, progress = http.StatusOK, "completed"
	}
	writeJSON(w, r, status, map[string]string{"status": progress})
}
