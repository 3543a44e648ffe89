package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/fault"
)

// Timing of fault injection.
const (
	leaderTimeout = 5 * time.Second // limit for finding a Region's Raft leader
	actionTimeout = 3 * time.Minute // limit for injecting or reverting a fault, including retries
	flapInterval  = 400 * time.Millisecond
)

// Applied records when and where a scheduled fault was actually injected.
type Applied struct {
	Fault Fault    `json:"fault"`
	Text  string   `json:"text"`
	Nodes []string `json:"nodes,omitempty"` // nodes or Regions that the targets resolved to
	Begin int64    `json:"begin"`           // nanoseconds since recording began
	End   int64    `json:"end"`
	Error string   `json:"error,omitempty"` // set if injecting or reverting the fault failed
	Late  string   `json:"late,omitempty"`  // first timeout error, if the fault overran its schedule
}

// A nemesis injects the faults of a schedule into a cluster. The name comes from Jepsen.
type nemesis struct {
	dir     string
	program process.Program
	rec     *history.Recorder
	note    func(string, ...any)
	begun   atomic.Int64 // number of faults so far

	mu      sync.Mutex
	applied []Applied
	locks   map[string]chan struct{} // per-Region mutex for node faults
}

func newNemesis(c *cluster.Cluster, rec *history.Recorder, note func(string, ...any)) *nemesis {
	n := &nemesis{dir: string(c.Dir), program: c.Program, rec: rec, note: note, locks: map[string]chan struct{}{}}
	for _, r := range c.File.Names() {
		n.locks[r] = make(chan struct{}, 1)
	}
	return n
}

// play injects each scheduled fault at its start time and returns once all have been reverted.
// Canceling ctx reverts active faults immediately and skips the rest.
func (n *nemesis) play(ctx context.Context, s Schedule) []Applied {
	var wg sync.WaitGroup
	for _, f := range s {
		wg.Go(func() {
			sleep(ctx, f.At)
			if ctx.Err() == nil {
				n.applyExclusive(ctx, f)
			}
		})
	}
	wg.Wait()
	slices.SortFunc(n.applied, func(a, b Applied) int { return int(a.Begin - b.Begin) })
	return n.applied
}

// applyExclusive applies f once no other fault is affecting nodes in the same Regions.
func (n *nemesis) applyExclusive(ctx context.Context, f Fault) {
	for _, r := range f.regions() {
		if lock := n.locks[r]; lock != nil {
			lock <- struct{}{}
			defer func() { <-lock }()
		}
	}
	if ctx.Err() == nil {
		n.apply(ctx, f)
	}
}

// apply injects one fault, reverts it and appends the result to n.applied.
func (n *nemesis) apply(ctx context.Context, f Fault) {
	a := Applied{Fault: f, Text: f.String(), Begin: n.rec.Now()}
	owner := fmt.Sprintf("chaos-%d", n.begun.Add(1))
	inj := &injector{ctx: ctx, cleanupCtx: context.WithoutCancel(ctx), rec: n.rec, a: &a, owner: owner}
	var err error
	if inj.c, err = cluster.Open(n.dir, n.program, func(string, ...any) {}); err == nil {
		err = inj.do(f)
	}
	a.End = n.rec.Now()
	switch {
	case errors.Is(err, cluster.ErrUnknown): // a timeout, due to load or overlapping faults
		a.Late = cmp.Or(a.Late, err.Error())
	case err != nil:
		a.Error = err.Error()
		n.note("%s: %v", a.Text, err)
	}
	n.rec.Mark("ended: " + a.Text)
	n.mu.Lock()
	n.applied = append(n.applied, a)
	n.mu.Unlock()
}

// An injector injects and reverts one fault.
type injector struct {
	c          *cluster.Cluster
	ctx        context.Context // the run's context; canceling it shortens the fault
	cleanupCtx context.Context // never canceled, so that the fault is always reverted
	rec        *history.Recorder
	a          *Applied
	owner      string // marks the fault's rules, so that reverting it leaves overlapping faults active
}

// do injects the fault, waits for its duration and reverts it.
func (inj *injector) do(f Fault) error {
	places, err := inj.places(f)
	inj.a.Begin = inj.rec.Now()
	inj.rec.Mark("begun: " + inj.a.Text + resolvedSuffix(places, f.Places))
	if err != nil {
		return err
	}
	switch f.Kind {
	case Kill:
		return inj.during(f.For, inj.nodes((*cluster.Cluster).Kill, places), inj.retrying(inj.nodes((*cluster.Cluster).Start, places)))
	case Pause:
		return inj.during(f.For, inj.nodes((*cluster.Cluster).Pause, places), inj.nodes((*cluster.Cluster).Resume, places))
	case Flap:
		return inj.flap(f, places)
	case Swizzle:
		return inj.swizzle(f)
	case Clock:
		err := inj.bounded(func(ctx context.Context) error {
			return inj.c.AdvanceClock(ctx, f.By, func(view.DueEvent) error { return nil })
		})
		if errors.Is(err, cluster.ErrUnknown) { // an unreachable Region's clock advances on recovery
			return nil
		}
		return err
	case Roll:
		return inj.bounded(func(ctx context.Context) error { return inj.c.RollingRestart(ctx, places...) })
	case Replace:
		return inj.bounded(inj.retrying(func(ctx context.Context) error {
			_, err := inj.c.Replace(ctx, places[0], true)
			return err
		}))
	}
	if f.Kind == Add || f.Kind == Remove {
		return inj.resize(f, places[0])
	}
	rules := inj.rules(f, places)
	return inj.during(f.For, inj.rulesOn(rules), inj.rulesOff(rules))
}

// resize temporarily adds or removes a node, and then restores the Region's original node count and
// names.
func (inj *injector) resize(f Fault, place string) error {
	name := place
	if n, ok := inj.c.File.Node(place); ok && n.Remote {
		return fmt.Errorf("cannot remove and re-add %s: it runs on another machine and would be re-created on this one", place)
	}
	add := inj.retrying(func(ctx context.Context) error {
		did, err := inj.c.Add(ctx, name, false)
		name = cmp.Or(did.Name, name)
		return err
	})
	remove := inj.retrying(func(ctx context.Context) error {
		if name == regionOf(name) { // the node was never added
			return nil
		}
		_, err := inj.c.Remove(ctx, name, true)
		return err
	})
	if f.Kind == Add {
		return inj.during(f.For, add, remove)
	}
	return inj.during(f.For, remove, add)
}

// places resolves a fault's targets, such as "us-east-1/leader", to node and Region names. It
// ignores cancellation of the run, which the report would otherwise show as a missing leader.
func (inj *injector) places(f Fault) (found []string, err error) {
	for _, p := range f.Places {
		var names []string
		region, node, deep := strings.Cut(p, "/")
		switch {
		case node == "leader" || node == "majority":
			leader, err := inj.leader(region)
			if err != nil {
				return nil, err
			}
			names = []string{leader}
			if node == "majority" {
				names = inj.majority(region, leader)
			}
		case !deep && (f.Kind == Kill || f.Kind == Pause):
			names, err = inj.c.Client().Resolve(inj.cleanupCtx, p)
		default:
			var place string
			place, err = inj.c.Client().ResolveLeader(inj.cleanupCtx, p)
			names = []string{place}
		}
		if err != nil {
			return nil, err
		}
		found = append(found, names...)
	}
	inj.a.Nodes = found
	return found, nil
}

// leader returns the Region's Raft leader. It polls for up to leaderTimeout, because an earlier
// fault may have triggered an election.
func (inj *injector) leader(region string) (name string, err error) {
	ctx, cancel := context.WithTimeout(inj.cleanupCtx, leaderTimeout)
	defer cancel()
	for {
		if name, err = inj.c.Client().ResolveLeader(ctx, region+"/leader"); err == nil || ctx.Err() != nil {
			return name, err
		}
		sleep(ctx, 50*time.Millisecond)
	}
}

func (inj *injector) majority(region, leader string) []string {
	r, _ := inj.c.File.Region(region)
	names := []string{leader}
	for _, n := range r.Nodes {
		if n.Name != leader && len(names) <= len(r.Nodes)/2 {
			names = append(names, n.Name)
		}
	}
	return names
}

// An action injects or reverts a fault.
type action func(context.Context) error

func (inj *injector) nodes(do func(*cluster.Cluster, context.Context, ...string) error, names []string) action {
	return func(ctx context.Context) error { return do(inj.c, ctx, names...) }
}

// bounded runs an action with a timeout. Canceling the run does not interrupt the action, which
// could leave a fault half applied.
func (inj *injector) bounded(do action) error {
	ctx, cancel := context.WithTimeout(inj.cleanupCtx, actionTimeout)
	defer cancel()
	return do(ctx)
}

// retrying wraps an idempotent action so that it repeats while its outcome is unknown. Otherwise a
// node could still be starting when the next fault begins, making that fault more severe than
// scheduled.
func (inj *injector) retrying(do action) action {
	return func(ctx context.Context) error {
		for {
			err := do(ctx)
			if !errors.Is(err, cluster.ErrUnknown) || ctx.Err() != nil {
				return err
			}
			inj.a.Late = cmp.Or(inj.a.Late, err.Error())
			sleep(ctx, 100*time.Millisecond)
		}
	}
}

// during injects a fault, waits for d and reverts the fault, even if injection partly failed.
func (inj *injector) during(d time.Duration, begin, end action) error {
	err := inj.bounded(begin)
	sleep(inj.ctx, d)
	return errors.Join(err, inj.bounded(end))
}

// rules translates a network fault into the cluster's fault injection rules.
func (inj *injector) rules(f Fault, places []string) (rules []fault.Rule) {
	pairs := [][2]string{}
	switch f.Kind {
	case Isolate:
		for _, other := range inj.others(places[0]) {
			pairs = append(pairs, [2]string{places[0], other})
		}
	case WipeBroker:
		pairs = inj.links()
	default:
		pairs = append(pairs, [2]string{places[0], places[1]})
	}
	for _, p := range pairs {
		r := fault.Rule{Kind: fault.Partition, A: p[0], B: p[1], OneWay: f.Kind == OneWay, P: f.P}
		switch f.Kind {
		case Delay:
			r.Kind, r.Latency, r.Jitter = fault.Delay, f.By, f.By/2
		case Drop:
			r.Kind = fault.Drop
		case Duplicate:
			r.Kind = fault.Duplicate
		case WipeBroker:
			r.Kind, r.P = fault.Drop, 1
		}
		rules = append(rules, r)
	}
	return rules
}

// others returns the Regions that must be partitioned from the given Region or node in order to
// isolate it. For a node, the result includes the node's own Region.
func (inj *injector) others(place string) (names []string) {
	for _, r := range inj.c.File.Names() {
		if r != place {
			names = append(names, r)
		}
	}
	return names
}

// links returns every unordered pair of Regions.
func (inj *injector) links() (pairs [][2]string) {
	names := inj.c.File.Names()
	for i, a := range names {
		for _, b := range names[i+1:] {
			pairs = append(pairs, [2]string{a, b})
		}
	}
	return pairs
}

func (inj *injector) rulesOn(rules []fault.Rule) action {
	return func(ctx context.Context) (err error) {
		for _, r := range rules {
			r.Owner = inj.owner
			err = errors.Join(err, inj.c.AddFault(ctx, r))
		}
		return err
	}
}

func (inj *injector) rulesOff(rules []fault.Rule) action {
	return func(ctx context.Context) (err error) {
		for _, r := range rules {
			r.Owner = inj.owner
			err = errors.Join(err, inj.c.RemoveFault(ctx, r.ID()))
		}
		return err
	}
}

// flap repeatedly partitions and heals a link for the duration of the fault.
func (inj *injector) flap(f Fault, places []string) (err error) {
	rules := inj.rules(f, places)
	for until := time.Now().Add(f.For); err == nil && inj.ctx.Err() == nil && time.Now().Before(until); {
		err = inj.during(flapInterval, inj.rulesOn(rules), inj.rulesOff(rules))
		sleep(inj.ctx, flapInterval)
	}
	return err
}

// swizzle partitions the inter-Region links one at a time and then heals them in a different order.
// Both orders are seeded from the fault's start time and text.
func (inj *injector) swizzle(f Fault) (err error) {
	links := inj.links()
	sum := fnv.New64a()
	fmt.Fprint(sum, f.At, f)
	r := newRand(sum.Sum64(), streamLinks)
	pause := f.For / time.Duration(2*len(links)+1)
	for _, i := range r.Perm(len(links)) {
		l := links[i]
		err = errors.Join(err, inj.bounded(inj.rulesOn([]fault.Rule{{Kind: fault.Partition, A: l[0], B: l[1]}})))
		sleep(inj.ctx, pause)
	}
	sleep(inj.ctx, pause)
	for _, i := range r.Perm(len(links)) {
		l := links[i]
		err = errors.Join(err, inj.bounded(inj.rulesOff([]fault.Rule{{Kind: fault.Partition, A: l[0], B: l[1]}})))
		sleep(inj.ctx, pause)
	}
	return err
}

// resolvedSuffix formats resolved node names in parentheses, or returns "" if they equal the
// fault's targets.
func resolvedSuffix(found, places []string) string {
	if slices.Equal(found, places) || len(found) == 0 {
		return ""
	}
	return " (" + strings.Join(found, ", ") + ")"
}
