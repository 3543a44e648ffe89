package frontdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/eventlog/seldom"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/node/metrics"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Config says what a front door stands before.
type Config struct {
	File    *layout.Cluster      // the Regions and their nodes
	Network network.Network      // nil: TCP
	Near    *forward.Near        // the nodes of this process; nil: none
	Dir     layout.Dir           // its cluster.json and record.json are followed; empty: File never changes, and nothing is recorded
	Also    func(*http.ServeMux) // adds what else each port answers; nil: nothing
	Version string               // of this program, for the metrics
	Tracer  *trace.Tracer        // nil: calls are not traced
	// RequestID names a call that came in; nil: at random.
	RequestID func() string
	Console   http.Handler // of everything below /_meridian/console/, and of /_meridian/ for browsers; nil: none
	Log       *slog.Logger // repeated lines are held back: how many there are is up to callers
}

// Door is one address for all Regions and one address for each, in front of nodes that come and go.
type Door struct {
	file     *layout.Cluster
	network  network.Network
	dir      layout.Dir
	also     func(*http.ServeMux)
	log      *slog.Logger
	tracer   *trace.Tracer
	console  http.Handler
	name     func() string   // the next call
	trust    *trust.Identity // nil: the cluster has no authority
	tempo    tempo
	regions  map[string]*pool
	counts   *counts
	recorder *recorder
	turns    *httpserver.FairQueue
	mixed    atomic.Bool // each call goes to another node than the one before, so that callers see how the states of the Region's nodes differ
}

// tempo is how long things may take.
type tempo struct {
	poll    time.Duration // between two questions whether a node is ready
	look    time.Duration // between two looks at the cluster's folder
	answer  time.Duration // until a node must have answered whether it is ready
	attempt time.Duration // until a node must have answered a call
	long    time.Duration // the same, for a call that may have an RSA key made
	search  time.Duration // for how long a call waits for a node that is ready
	turn    time.Duration // for which one node of a machine gets all calls
}

// New returns a front door that does not listen yet.
func New(c Config) *Door {
	d := &Door{
		file: c.File, network: network.Or(c.Network), dir: c.Dir, also: c.Also, log: slog.New(seldom.Handler(c.Log.Handler())), tracer: c.Tracer, console: c.Console, name: c.RequestID,
		regions: make(map[string]*pool), recorder: newRecorder(c.File.ID), counts: newCounts(c.Version),
		turns: httpserver.NewFairQueue(8 * runtime.GOMAXPROCS(0)), // most of a turn is waiting for a node
		tempo: tempo{poll: 150 * time.Millisecond, look: 250 * time.Millisecond, answer: time.Second, attempt: 6 * time.Second, long: 28 * time.Second, search: 3 * time.Second, turn: 100 * time.Millisecond},
	}
	if d.name == nil {
		d.name = uuid.NewString
	}
	for _, r := range c.File.Regions {
		d.regions[r.Name] = newPool(r, d.dial, c.Near)
	}
	return d
}

// Run listens on all ports and serves until ctx ends.
func (d *Door) Run(ctx context.Context) (err error) {
	if d.trust, err = trust.Load(d.dir, d.file, trust.Name{Role: trust.Front}); err != nil {
		return fmt.Errorf("the front door cannot load its certificate: %w", err)
	}
	var given *trust.Given
	if c := d.file.Certificate; c != nil {
		given = &trust.Given{Certificate: c.File, Key: c.Key, Log: d.log}
	}
	host := cmp.Or(d.file.Listen, d.file.Host)
	var listeners []net.Listener
	var servers []*httpserver.Server
	open := func(port int, region string) error {
		l, err := d.network.Listen(net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			return fmt.Errorf("the front door cannot listen: %w", err)
		}
		l = d.trust.Callers(l, given)
		listeners = append(listeners, l)
		servers = append(servers, httpserver.New(httpserver.Config{
			Handler: d.Handler(region), Names: d.file.CallerNames(), Turns: d.turns, Log: d.log,
			Closed: func(c net.Conn) { d.recorder.forget(c.RemoteAddr().String()) },
		}))
		return nil
	}
	err = open(d.file.Port, "")
	for _, r := range d.file.Regions {
		err = errors.Join(err, open(r.Port, r.Name))
	}
	if err != nil {
		for _, l := range listeners {
			l.Close()
		}
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { d.Watch(ctx); return nil })
	for i, s := range servers {
		g.Go(func() error {
			if err := s.Serve(listeners[i]); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
		g.Go(func() error {
			<-ctx.Done()
			grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.tempo.search)
			defer cancel()
			if s.Shutdown(grace) != nil {
				s.Close()
			}
			return nil
		})
	}
	d.log.Info("front door open", "addr", net.JoinHostPort(host, strconv.Itoa(d.file.Port)))
	return g.Wait()
}

// dial opens a connection to a node's internal port, and checks by its certificate that it is this node. If the cluster has no
// authority, it uses the node's port for callers.
func (d *Door) dial(ctx context.Context, n layout.Node, many bool) (net.Conn, error) {
	switch {
	case d.trust != nil:
		return forward.DialFront(ctx, d.trust.Dialer(d.network.DialContext, func(string) string { return n.ID }), d.file.ID, n, many)
	case many:
		return nil, forward.ErrNotShared
	}
	return d.network.DialContext(ctx, "tcp", n.KMS)
}

// Handler serves one port: that of a Region, or with an empty name the front door's own, which serves all Regions.
func (d *Door) Handler(region string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /_meridian/health", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]string{"status": "ok"})
	})
	mux.HandleFunc("GET /_meridian/ready", func(w http.ResponseWriter, _ *http.Request) {
		o, status := d.overview(), http.StatusOK
		for _, r := range o.Regions {
			if len(r.Ready) == 0 {
				status = http.StatusServiceUnavailable
			}
		}
		writeJSON(w, status, o)
	})
	mux.HandleFunc("GET /_meridian/{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Vary", "Accept")
		if d.console != nil && strings.Contains(r.Header.Get("Accept"), "text/html") { // programs take anything, or JSON
			d.console.ServeHTTP(w, r)
			return
		}
		writeJSON(w, http.StatusOK, d.overview())
	})
	if d.console != nil {
		mux.Handle("/_meridian/console/", d.console)
	}
	if d.also != nil {
		d.also(mux)
	}
	if root := d.file.Authority; len(root) > 0 {
		mux.HandleFunc("GET /_meridian/authority.pem", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/x-pem-file")
			_, _ = w.Write(trust.Bundle(root)) // an error means that the caller left
		})
	}
	mux.Handle("GET /metrics", metrics.Handler(d.counts.registry))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		began := time.Now()
		ctx, span := d.tracer.Arrive(r.Context(), "front door", r.Header)
		if span.Recording() {
			r = r.WithContext(ctx)
		}
		to, a := d.call(w, r, region)
		span.Text("meridian.region", to)
		span.Text("meridian.request_id", a.Header.Get(awsjson.RequestIDHeader))
		span.Number("http.response.status_code", int64(a.Status))
		if a.Status >= http.StatusInternalServerError {
			span.Failed("failed")
		}
		span.End(nil)
		if to == "" {
			to = "none"
		}
		d.counts.calls.WithLabelValues(to, strconv.Itoa(a.Status)).Inc()
		d.counts.duration.WithLabelValues(to).Observe(time.Since(began).Seconds())
		a.write(w)
	})
	return mux
}

// call answers one call of the API, and says which Region it was for; empty: none was found.
func (d *Door) call(w http.ResponseWriter, r *http.Request, region string) (string, answer) {
	id := d.name()
	body, fault := awsjson.ReadBody(w, r, awsjson.DefaultMaxBody)
	if fault != nil {
		return "", refusal(w, id, fault) // as a node would
	}
	p, fault := d.route(r, region)
	if fault != nil {
		return "", refusal(w, id, fault)
	}
	f := d.recorder.begin(r, p.region, body)
	a := d.pass(w, r, p, id, body)
	d.recorder.end(f, a)
	if key := sigv4.ScopeAccessKey(r); a.Status == http.StatusOK {
		d.turns.Know(key, key)
	}
	return p.region, a
}

// Overview is what the front door knows of the cluster.
type Overview struct {
	ClusterID string           `json:"clusterId"`
	Folder    string           `json:"folder,omitempty"`
	Endpoint  string           `json:"endpoint"`
	Regions   []RegionOverview `json:"regions"`
	Recording Recording        `json:"recording,omitzero"`
}

// RegionOverview is what the front door knows of a Region.
type RegionOverview struct {
	Region   string   `json:"region"`
	Endpoint string   `json:"endpoint"`
	Nodes    []string `json:"nodes"`
	Ready    []string `json:"ready"` // nodes that take calls
}

func (d *Door) overview() Overview {
	o := Overview{ClusterID: d.file.ID, Folder: string(d.dir), Endpoint: "http://" + d.file.Addr(d.file.Port), Recording: d.recorder.state()}
	for _, r := range d.file.Regions {
		ro := RegionOverview{Region: r.Name, Endpoint: "http://" + d.file.Addr(r.Port), Ready: []string{}}
		for _, n := range d.regions[r.Name].nodes() {
			ro.Nodes = append(ro.Nodes, n.name)
			if n.ready.Load() {
				ro.Ready = append(ro.Ready, n.name)
			}
		}
		o.Regions = append(o.Regions, ro)
	}
	return o
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // an error means that the caller left
}
