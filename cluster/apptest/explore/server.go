package explore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
)

const (
	// convergeTimeout bounds the wait for replication after a change of a multi-Region key.
	convergeTimeout = 30 * time.Second
	// maxCalls bounds the calls recorded in one run, in case the command retries in a tight loop.
	maxCalls = 100_000
)

// A server is the private cluster of one run.
type server struct {
	cluster  *inprocess.Cluster
	api      *controlapi.Client
	options  *Options
	rules    rules.Set            // the command's own
	settings replication.Settings // at startup

	accessCode string // for the test libraries, if an identity file closes the control API

	// mu is held for the whole of each request, except while a rule makes it wait. Serving one at a
	// time gives each log record a single cause, and makes runs repeatable.
	mu     sync.Mutex
	setup  setup
	active *recording // nil during --setup, reruns and --check
}

func startServer(ctx context.Context, o *Options) (s *server, err error) {
	s = &server{options: o, setup: newSetup()}
	config := &inprocess.ServeConfig{
		Log: o.Log,
		Gateway: gateway.Config{
			Version:      o.Version,
			Rules:        &s.rules,
			Intercept:    s.intercept,
			InterceptSTS: s.interceptSTS,
			ExtraRoutes:  s.addRoutes,
		},
	}
	config.Regions, config.Seeds = o.Regions, o.Seeds
	config.OnDemand = o.OnDemand
	if o.Configure != nil {
		if err := o.Configure(ctx, config); err != nil {
			return nil, err
		}
	}
	started, err := inprocess.Serve(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	gateway, err := controlapi.ForCluster(started.Client())
	if err != nil {
		return nil, errors.Join(err, started.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.api = started, controlapi.Direct(started.Cluster)
	s.accessCode = gateway.AccessCode
	s.settings, _ = s.cluster.Client().ReplicationSettings() // Start has just read them
	return s, nil
}

func (s *server) url() string {
	file := s.cluster.Client().Layout
	return "http://" + file.Addr(file.Port)
}

// regions returns the cluster's Regions, including those started on demand.
func (s *server) regions() []string { return s.cluster.Client().Layout.Names() }

// provideRegions is an [attach.RegionsFunc].
func (s *server) provideRegions(ctx context.Context, wanted []string) []string {
	if err := s.cluster.StartRegions(ctx, wanted...); err != nil {
		s.options.Log.Error("cannot start the Regions of a test", "err", err)
	}
	return s.regions()
}

// stoppedRegions returns the Regions that the command has stopped.
func (s *server) stoppedRegions() (names []string) {
	alive := func(node string) bool { return process.Node(s.cluster.Dir, node).Alive() }
	for _, region := range s.cluster.Client().Layout.Regions {
		if !slices.ContainsFunc(region.Names(), alive) {
			names = append(names, region.Name)
		}
	}
	return names
}

// begin ends the --setup phase, and starts to record calls in r and to inject its fault.
func (s *server) begin(ctx context.Context, r *recording) error {
	if err := s.cluster.StartRegions(ctx, r.fault.Region); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.endInitialSetup(ctx); err != nil {
		return err
	}
	if err := s.startFault(ctx, r); err != nil {
		return err
	}
	s.active = r
	return nil
}

// beginLoad notes that the service's start-up is over.
func (s *server) beginLoad() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active != nil {
		s.active.underLoad = true
	}
}

// end stops the recording, and undoes the fault and the command's own rules and outages.
func (s *server) end(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.active
	s.active = nil
	clear(s.setup.open) // the command may have died in set-up code
	if err := s.endFault(ctx, r); err != nil {
		return err
	}
	return s.restore(ctx)
}

// restore removes the command's own rules, and starts the Regions that it has stopped.
func (s *server) restore(ctx context.Context) error {
	s.rules.Clear()
	stopped := s.stoppedRegions()
	for _, region := range stopped {
		if err := s.api.StartRegion(ctx, region); err != nil {
			return err
		}
	}
	if len(stopped) > 0 {
		s.awaitReplication(ctx)
	}
	return nil
}

// intercept is the gateway's [rules.Interceptor].
func (s *server) intercept(ctx context.Context, req *rules.Request, next func() rules.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx = context.WithoutCancel(ctx) // a client's timeout must not leave a fault half injected
	call := newCall(req)
	isSetup := s.setup.covers(req.Account)
	var resp rules.Response
	if s.active == nil || isSetup {
		req.OnWait = s.unlockWhileWaiting
		resp = next()
	} else {
		resp = s.serveRecorded(ctx, s.active, req, call, next)
	}
	if !call.mutating() || resp.Error != nil {
		return
	}
	if isSetup && req.Operation == "CreateKey" && resp.Status == http.StatusOK {
		s.setup.labelCreatedKey(req.Region, resp.Body)
	}
	if bytes.Contains(req.Body, []byte("mrk-")) {
		s.awaitReplication(ctx)
	}
}

// unlockWhileWaiting lets other requests be served until resume is called.
func (s *server) unlockWhileWaiting() (resume func()) {
	s.mu.Unlock()
	return s.mu.Lock
}

// isReplicationImpaired reports whether the command or the fault has slowed or cut replication.
func (s *server) isReplicationImpaired() bool {
	faults, _ := s.cluster.Client().Faults() // if the files are unreadable, a wait is bounded anyway
	settings, _ := s.cluster.Client().ReplicationSettings()
	lagging := !reflect.DeepEqual(settings.Lag, s.settings.Lag)
	return lagging || len(faults) > 0 || len(settings.Paused) > 0 || len(s.stoppedRegions()) > 0
}

// awaitReplication waits until all Regions have a change, so that only the injected fault can make
// a response stale. It does not wait if replication is disturbed.
func (s *server) awaitReplication(ctx context.Context) {
	if s.isReplicationImpaired() {
		return
	}
	if err := s.api.WaitConverged(ctx, convergeTimeout); err != nil {
		s.options.Log.Warn("continuing before the Regions have converged", "err", err)
	}
}

// sendAsRoot sends a request as the root user of account. It bypasses the gateway, so it gets no fault
// and is not recorded.
func (s *server) sendAsRoot(ctx context.Context, region, account, operation string, in kmsapi.Input, out any) error {
	return s.cluster.Client().Call(ctx, region, account, operation, in, out)
}
