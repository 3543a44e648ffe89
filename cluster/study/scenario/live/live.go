package live

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Polling interval, simulated broker outage, and timeouts.
const (
	pollInterval   = 25 * time.Millisecond
	brokerOutage   = 300 * time.Millisecond
	requestTimeout = 15 * time.Second
	closeTimeout   = time.Minute
)

// Backend implements world.Backend on a cluster of real nodes.
type Backend struct {
	c          *operate.Cluster
	name       string
	fencing    bool            // whether scenarios may permanently fence Regions
	cleanup    func() error    // final cleanup step of Close
	file       *layout.Cluster // initial layout; safe to read while the cluster is being changed
	client     *http.Client
	start      time.Time
	shutdown   <-chan struct{}           // see SkipRestartsAfter; may be nil
	faults     []fault.Rule              // injected faults, which Close removes
	roleFaults map[[2]string][]roleFault // by the faultspec.Key of their ends as given
	proxies    xksproxy.Fleet
	temporary  bool  // the cluster ends with the scenario
	kept       *kept // nil until Begin, and in a temporary cluster

	mu           sync.Mutex      // held by Injected, and to write the fields below
	stoppedNodes []string        // nodes that the scenario has left killed or paused, which Close restarts
	lag          *lagChange      // nil if the scenario has set no lag profile
	wasPaused    map[string]bool // earlier state of the Regions that PauseSync changed
}

// A roleFault is a network fault that was injected with a role at one end or both.
type roleFault struct {
	rules []fault.Rule        // one for each link
	roles map[string][]string // the nodes that its roles meant
}

var _ world.Backend = (*Backend)(nil)

// Running returns a backend for a running cluster. If fencing is true, scenarios may declare
// Regions permanently lost, which affects every key in the cluster.
func Running(c *operate.Cluster, fencing bool) *Backend {
	transport := network.HTTP(c.Program.Network)
	transport.MaxIdleConnsPerHost = 8
	return &Backend{
		c:          c,
		name:       "cluster",
		fencing:    fencing,
		roleFaults: map[[2]string][]roleFault{},
		wasPaused:  map[string]bool{},
		cleanup:    func() error { return nil },
		file:       c.File,
		client:     &http.Client{Timeout: requestTimeout, Transport: transport},
		start:      time.Now(),
		proxies:    xksproxy.Fleet{Dir: c.Dir, Network: c.Program.Network},
	}
}

// Name returns the backend's name for the --world flag. It implements world.Backend.
func (be *Backend) Name() string { return be.name }

// Regions returns the Region names in configuration order. It implements world.Backend.
func (be *Backend) Regions() []string { return be.file.Names() }

// Address returns the base URL of the cluster's gateway.
func (be *Backend) Address() string { return "http://" + be.file.Addr(be.file.Port) }

// Events calls visit for each event currently in the Regions' logs.
func (be *Backend) Events(ctx context.Context, visit func(*timeline.Entry) error) error {
	return be.c.Client().Events(ctx, nil, adminapi.EventQuery{}, visit)
}

// FaultTimeline returns the cluster's faults, to be shown between its events.
func (be *Backend) FaultTimeline(ctx context.Context) ([]timeline.Fault, error) {
	history, err := be.c.FaultHistory(ctx)
	return timeline.FaultsOf(history.SinceReset(), be.c.Client().RegionClock(history)), err
}

// Nodes returns the names of a Region's nodes. It implements world.Backend.
func (be *Backend) Nodes(region string) (names []string) {
	r, ok := be.file.Region(region)
	if !ok {
		return nil
	}
	for _, n := range r.Nodes {
		names = append(names, n.Name)
	}
	return names
}

// Supports reports whether the backend supports a feature, with an error if it does not. It implements
// world.Backend.
func (be *Backend) Supports(f world.Feature) error {
	if f == world.IAMRoles {
		return fmt.Errorf("%w %s: real nodes need the role's credentials; use --world sim", world.ErrUnsupported, f)
	}
	if f == world.Fencing && !be.fencing {
		return fmt.Errorf("%w %s: fencing permanently affects every key in the cluster; pass --fencing to allow it",
			world.ErrUnsupported, f)
	}
	if p, _ := process.Supervisor(be.c.Dir).Find(); p.WholeCluster && f == world.ProcessPauses {
		return fmt.Errorf("%w %s: all nodes share one process; use `meridian up` to run each node in its own process, "+
			"and pass --world cluster", world.ErrUnsupported, f)
	}
	return nil
}

// Fault injects a network fault. It implements world.Backend.
func (be *Backend) Fault(ctx context.Context, f world.Fault) error {
	ends, err := faultspec.Expand(ctx, f.From, f.To, be.Resolve)
	if err != nil {
		return err
	}
	r := fault.Rule{
		Kind:    fault.Kind(f.Kind),
		OneWay:  f.OneWay,
		Latency: f.Latency,
		Jitter:  f.Jitter,
		P:       f.P,
		Owner:   linkfault.ScenarioOwner,
	}
	if f.For > 0 {
		r.Until = time.Now().Add(f.For)
	}
	rules := ends.Rules(r)
	be.faults = append(be.faults, rules...)
	if len(ends.Roles) > 0 {
		key := faultspec.Key(f.From, f.To)
		be.roleFaults[key] = append(be.roleFaults[key], roleFault{rules, ends.Roles})
	}
	return be.c.AddFaults(ctx, rules...)
}

// Heal removes the network faults between a and b, or all of them if both are empty. It implements
// world.Backend.
func (be *Backend) Heal(ctx context.Context, a, b string) error {
	if a == "" && b == "" {
		clear(be.roleFaults)
		return be.heal(ctx, func(fault.Rule) bool { return true })
	}
	// A role may have meant another node when the fault was injected.
	named := be.roleFaults[faultspec.Key(a, b)]
	delete(be.roleFaults, faultspec.Key(a, b))
	for _, f := range named {
		noderole.RecordAll(ctx, f.roles)
		if err := be.removeRules(ctx, f.rules); err != nil {
			return err
		}
	}
	ends, err := faultspec.Expand(ctx, a, b, be.Resolve)
	if err != nil && len(named) > 0 { // the Region has not elected another leader yet, or the roles now overlap
		return nil
	}
	if err != nil {
		return err
	}
	return be.heal(ctx, func(r fault.Rule) bool { return ends.Joins(r.A, r.B) })
}

// removeRules removes network faults at once, and leaves the others on their links.
func (be *Backend) removeRules(ctx context.Context, rules []fault.Rule) error {
	if len(rules) == 0 {
		return nil
	}
	return be.c.RemoveFaults(ctx, func(active fault.Rule) bool {
		return slices.ContainsFunc(rules, func(r fault.Rule) bool { return r.ID() == active.ID() })
	})
}

// WipeBroker implements world.Backend by briefly dropping all cross-Region messages.
func (be *Backend) WipeBroker(ctx context.Context) error {
	regions := be.Regions()
	var rules []fault.Rule
	for i, a := range regions {
		for _, b := range regions[i+1:] {
			rules = append(rules, fault.Rule{Kind: fault.Drop, A: a, B: b, P: 1, Owner: "wipe-broker"})
		}
	}
	for _, r := range rules {
		if err := be.c.AddFaults(ctx, r); err != nil {
			return err
		}
	}
	err := wake.Sleep(ctx, brokerOutage)
	for _, r := range rules {
		err = errors.Join(err, be.c.RemoveFault(ctx, r.ID()))
	}
	return err
}

// Act kills, stops, starts, restarts, pauses or resumes the target nodes. It implements world.Backend.
func (be *Backend) Act(ctx context.Context, act world.Act, targets ...string) error {
	var nodes []string
	for _, target := range targets {
		found, err := be.Resolve(ctx, target)
		if err != nil {
			return err
		}
		nodes = append(nodes, slices.DeleteFunc(found, func(n string) bool { return slices.Contains(nodes, n) })...)
	}
	if err := be.touch(nodes); err != nil {
		return err
	}

	if act != world.Start && act != world.Resume {
		be.setStopped(nodes, true) // also for a restart, in case the run is interrupted
	}
	err := be.act(ctx, act, nodes)
	if err == nil && (act == world.Start || act == world.Resume || act == world.Restart) {
		be.setStopped(nodes, false)
	}
	return err
}

func (be *Backend) act(ctx context.Context, act world.Act, nodes []string) error {
	switch act {
	case world.Kill:
		return be.c.Kill(ctx, nodes...)
	case world.Stop:
		return be.c.Stop(ctx, nodes...)
	case world.Restart:
		return be.c.Restart(ctx, nodes...)
	case world.Start:
		return be.c.Start(ctx, nodes...)
	case world.Pause:
		return be.c.Pause(ctx, nodes...)
	case world.Resume:
		return be.c.Resume(ctx, nodes...)
	}
	return fmt.Errorf("unsupported node operation %s", act)
}

func (be *Backend) setStopped(nodes []string, stopped bool) {
	be.mu.Lock()
	defer be.mu.Unlock()
	be.stoppedNodes = slices.DeleteFunc(be.stoppedNodes, func(node string) bool { return slices.Contains(nodes, node) })
	if stopped {
		be.stoppedNodes = append(be.stoppedNodes, nodes...)
	}
}

// Advance moves every Region's clock forward by d. It implements world.Backend.
func (be *Backend) Advance(ctx context.Context, d time.Duration) error {
	if err := be.checkAdvance(ctx, d); err != nil {
		return err
	}
	err := be.c.AdvanceClock(ctx, d, func(view.DueEvent) error { return nil })
	if errors.Is(err, operate.ErrRegionUnreachable) { // scenarios may advance the clock while a Region is down
		return nil
	}
	return err
}

// Proxy changes the settings of the external key store (XKS) proxy for host. It implements
// world.Backend.
func (be *Backend) Proxy(_ context.Context, host string, change func(*xksproxy.Settings) error) error {
	return be.proxies.Change(host, change)
}

// PendingKeys counts the keys that a Region has yet to replicate, plus its links that are down. A link that the user
// has partitioned counts only by its keys, because the scenario may not need it. It implements world.Backend.
func (be *Backend) PendingKeys(ctx context.Context, region string) (pending int, err error) {
	lags, unreachable := be.c.Client().Lag(ctx)
	if slices.Contains(unreachable, region) {
		return 0, fmt.Errorf("no reachable leader in Region %s", region)
	}
	for _, l := range lags {
		if l.From != region {
			continue
		}
		pending += l.PendingKeys
		if !l.LinkUp && !be.isPartitionedByUser(l.From, l.To) {
			pending++
		}
	}
	return pending, nil
}

// RunInterval lets the backend run for one polling interval. It implements world.Backend.
func (be *Backend) RunInterval(ctx context.Context) error { return wake.Sleep(ctx, pollInterval) }

// Now returns the time elapsed since the backend started. It implements world.Backend.
func (be *Backend) Now() time.Duration { return time.Since(be.start) }

// Meanwhile calls f repeatedly in the background until stop is called. It implements world.Backend.
func (be *Backend) Meanwhile(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			f(ctx)
			wake.Sleep(ctx, pollInterval)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// SkipRestartsAfter makes Close leave killed and paused nodes as they are once shutdown is closed. A node
// that starts while its cluster shuts down would outlive the cluster.
func (be *Backend) SkipRestartsAfter(shutdown <-chan struct{}) { be.shutdown = shutdown }

func (be *Backend) isShuttingDown() bool {
	select {
	case <-be.shutdown:
		return true
	default:
		return false
	}
}

// restartNodes starts the nodes that the scenario killed or paused.
func (be *Backend) restartNodes(ctx context.Context) error {
	if be.isShuttingDown() || len(be.stoppedNodes) == 0 {
		return nil
	}
	return be.c.Start(ctx, slices.Sorted(slices.Values(be.stoppedNodes))...)
}

// Close implements world.Backend.
func (be *Backend) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := be.proxies.Close()
	err = errors.Join(err, be.removeRules(ctx, be.faults)) // faults that users injected remain
	err = errors.Join(err, be.restoreSettings(ctx))
	err = errors.Join(err, be.restartNodes(ctx))
	err = errors.Join(err, be.restoreFound(ctx))
	be.client.CloseIdleConnections()
	return errors.Join(err, be.cleanup())
}
