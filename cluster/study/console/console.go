package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/region/layout"
)

// Path is the URL prefix of the console's static files and API. The HTML page is one level above.
const Path = "/_meridian/console/"

// console serves the web console of one cluster.
type console struct {
	http.Handler
	ctx     context.Context // canceled when the gateway shuts down
	cancel  context.CancelFunc
	inUse   sync.RWMutex // held for reading by each query, action and lesson, so that Close can wait for them
	dir     layout.Dir
	program process.Program
	page    *page.Handler
	recent  historyTail
	keys    keyCache
	logs    logWatcher
	callers callerCache
	faults  *faultlog.Log
	lesson  atomic.Pointer[live.Backend] // the backend of the lesson that is playing, or nil

	startLag string // see storedLag; as of the gateway's start
}

// New returns the console's HTTP handler for the cluster in dir. Background work stops when ctx is
// canceled. The handler is also an [io.Closer], whose Close stops that work and waits for it.
func New(ctx context.Context, dir layout.Dir, program process.Program) http.Handler {
	ctx, cancel := context.WithCancel(ctx)
	c := &console{ctx: ctx, cancel: cancel, dir: dir, program: program, faults: faultlog.Open(dir, nil)}
	c.startLag = storedLag(dir)
	c.page = page.New(ctx, c.inUse.RLocker(), c.open)
	mux := http.NewServeMux()
	mux.Handle("GET "+Path, http.StripPrefix(Path, http.FileServerFS(page.Files)))
	mux.HandleFunc("GET /_meridian/{$}", servePage)
	mux.HandleFunc("GET "+Path+"live", c.authorize(c.live))
	for _, route := range []string{
		"GET key", "GET moment", "GET calls", "GET lessons",
		"POST act", "POST try", "POST why", "POST play", "POST next", "POST help", "POST leave", "POST scenario",
		"POST observe", "POST copy",
	} {
		method, name, _ := strings.Cut(route, " ")
		limit := int64(page.MaxBody)
		if name == "copy" {
			limit = page.MaxSession
		}
		mux.HandleFunc(method+" "+Path+name, c.authorize(func(w http.ResponseWriter, r *http.Request) {
			result, err := c.page.Handle(r.Context(), name, r.URL.Query(), http.MaxBytesReader(w, r.Body, limit))
			if err != nil {
				writeHandlerError(w, err)
				return
			}
			writeJSON(w, http.StatusOK, result)
		}))
	}
	c.handleInspector(mux)
	c.Handler = withSecurityHeaders(mux)
	return c
}

// Close returns once the console no longer writes to the data directory. A lesson that is playing first
// removes the faults that it injected.
func (c *console) Close() error {
	c.cancel()
	c.inUse.Lock()
	defer c.inUse.Unlock()
	return nil
}

func servePage(w http.ResponseWriter, r *http.Request) {
	http.ServeFileFS(w, r, page.Files, "index.html")
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client disconnected
}

func writeError(w http.ResponseWriter, status int, message string) {
	writeJSON(w, status, map[string]string{"error": message})
}

// writeHandlerError responds with status 400 for invalid input and 409 for any other error.
func writeHandlerError(w http.ResponseWriter, err error) {
	status := http.StatusConflict
	if errors.Is(err, operate.ErrUsage) || errors.As(err, new(page.BadRequestError)) {
		status = http.StatusBadRequest
	}
	body := page.ErrorBody(err)
	body["error"] = strings.TrimPrefix(body["error"], operate.ErrUsage.Error()+": ")
	writeJSON(w, status, body)
}
