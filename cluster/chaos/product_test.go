package chaos_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/leak"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/shrink"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// A property is something that users rely on.
type property string

const (
	alive      property = "the server keeps running and every request ends"
	reported   property = "requests experience what the server reports"
	converges  property = "the Regions converge"
	resets     property = "a reset gives a new server"
	seeding    property = "clients see a seed file applied completely or not at all"
	isolated   property = "a fault affects only what it names"
	documented property = "every response is a documented one"
	sameInAll  property = "every mode gives the same responses"
	checkers   property = "the checkers of chaos tests pass"
)

// TestProductSearch uses the whole server from the outside, in virtual time. A seed chooses how the
// server is started, and what concurrent clients send to the KMS API and to every route of the control
// API; see [plan]. The test checks each [property].
//
// It plays a few seeds, or continues for MERIDIAN_TEST_SIZE. A failure is shrunk in at most
// MERIDIAN_SEARCH_SHORTEN runs.
func TestProductSearch(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const few, long = 8, 300 // seeds
	routes, began := loadRoutes(t), time.Now()
	length := sizetest.Duration(t, 0)
	s := search{more: func(played int, _ *counters) bool {
		if length == 0 {
			return played < sizetest.Budget(t, few)
		}
		return time.Since(began) < length
	}}
	s.play = func(t *testing.T, a attempt, stats *counters) *violation {
		return (&productSearch{routes: routes, stats: stats}).run(t, a.plan(routes))
	}
	s.shrink = func(t *testing.T, a attempt, failure outcome) (attempt, outcome) {
		budget := clustertest.Setting(t, "MERIDIAN_SEARCH_SHORTEN", 200)
		a, failure = shrinkPlan(a.plan(routes), a, failure, budget, func(a attempt) outcome { return s.try(t, a) })
		t.Logf("these steps reproduce it:\n%v", a.plan(routes))
		return a, failure
	}
	all := s.run(t)
	if all.get("seeds") < long || t.Failed() {
		return
	}
	for _, name := range productSituations(routes) {
		if all.get(name) == 0 {
			t.Errorf("the search is too weak: it never counted %q", name)
		}
	}
}

// plan returns the steps of the seed's plan that the attempt takes.
func (a attempt) plan(routes []route) plan {
	p := newPlan(a.Seed, routes)
	if a.Steps != nil {
		p.steps = slices.DeleteFunc(p.steps, func(s step) bool { return !slices.Contains(a.Steps, s.number) })
	}
	return p
}

// shrinkPlan removes steps from a, whose plan is p, as long as it violates the same property. It calls try at
// most budget times.
func shrinkPlan(p plan, a attempt, failure outcome, budget int, try func(attempt) outcome) (attempt, outcome) {
	steps := []int{} // not nil, which would mean all
	for _, s := range p.steps {
		steps = append(steps, s.number)
	}
	a.Steps = shrink.List(steps, func(fewer []int) bool {
		if budget == 0 {
			return false
		}
		budget--
		again := try(attempt{Test: a.Test, Seed: a.Seed, Steps: fewer})
		if again.Violated != failure.Violated {
			return false
		}
		failure = again
		return true
	})
	return a, failure
}

type productSearch struct {
	routes []route
	stats  *counters
}

// violation is the first failed check of a run.
type violation struct {
	property property
	text     string
	log      []string // the requests and the server's log before it
}

// run executes a plan and returns its first violation, or nil.
func (s *productSearch) run(t *testing.T, p plan) *violation {
	if !p.compareModes {
		return s.inFixture(t, p.seed, p.mode, func(fx *fixture) { fx.play(p) })
	}
	other := defaultMode()
	if p.mode.String() == other.String() {
		other = mode{up: true, persistent: true, nodes: 1, regions: p.mode.regions}
	}
	var want []string
	if found := s.inFixture(t, p.seed, other, func(fx *fixture) { want = fx.transcript(p) }); found != nil {
		return found
	}
	return s.inFixture(t, p.seed, p.mode, func(fx *fixture) {
		for i, got := range fx.transcript(p) {
			s.stats.count("responses compared across modes")
			if got != want[i] {
				fx.violate(sameInAll, "step %d gets\n%s\nbut under `%v` it gets\n%s", p.steps[i].number, got, other, want[i])
			}
		}
	})
}

// stallTimeout is the real time after which a run counts as stuck. Virtual time stands still while a
// goroutine spins or waits for a mutex, so no deadline in the bubble would expire.
const stallTimeout = 15 * time.Minute

// inFixture starts a server in a new bubble, calls use, and returns the first violation or nil.
func (s *productSearch) inFixture(t *testing.T, seed uint64, m mode, use func(*fixture)) *violation {
	watchdog := time.AfterFunc(stallTimeout, func() { panic(t.Name() + " is stuck; SIGQUIT shows where") })
	defer watchdog.Stop()
	w := &fixture{productSearch: s, mode: m, canary: leak.New(), recovered: map[string]time.Time{}}
	w.round.number = roundsPerPlan
	inBubble(t, seed, func(t *testing.T) {
		w.t = &serverT{T: t, w: w}
		w.ctx = t.Context()
		if m.persistent {
			w.dir = nodetest.TempDir(t)
		}
		w.start()
		w.newHistory()
		w.endRound()
		use(w)
	})
	return w.violation
}

// fixture is a running server with what its clients know.
type fixture struct {
	*productSearch
	t      testing.TB
	ctx    context.Context
	mode   mode
	dir    string // empty in memory
	server *bubbletest.Cluster
	url    string
	canary leak.Canary
	ticks  atomic.Int64 // orders events that happen at the same virtual time

	// These fields change only between rounds.
	round     roundInfo
	whenNew   map[string]string    // the result of describeServer at the start
	listed    faultList            // before this round
	atStart   faultList            // the settings when the server last started
	lastCall  uint64               // the end of the request log before this round
	recovered map[string]time.Time // when each Region must have a leader again
	resets    int
	unpaged   bool // lists are read without a page size
	history   *bytes.Buffer
	recorder  *history.Recorder // writes to history

	mu        sync.Mutex
	keys      [keySlots]*key
	created   []*key // since the last reset
	added     faultList
	exchanges []*exchange // of this round

	logMu     sync.Mutex
	log       []string
	violation *violation
}

// roundInfo holds the constraints on the steps of one round.
type roundInfo struct {
	number        int
	changesFaults bool
	resets        bool
	advancesClock bool
}

func (fx *fixture) start() {
	o := bubbletest.Options{DataDir: fx.dir}
	if fx.mode.up {
		o.Options = operate.Options{Regions: fx.mode.regions, Nodes: fx.mode.nodes, Consistency: fx.mode.level}
		o.StaleReads.Allow = true
		if fx.mode.eventual {
			o.StaleReads.WindowMillis = eventual.DefaultWindow.Milliseconds()
		}
		fx.server = bubbletest.New(fx.t, o)
		fx.setInitialLag()
		if fx.mode.seeded {
			fx.seedRunningCluster()
		}
	} else {
		fx.serve(o)
	}
	fx.url = "http://" + fx.server.File.Addr(fx.server.File.Port)
	fx.atStart = fx.listFaults()
}

// serve runs `meridian serve`. With a seed file, clients use its names from the start of the first node.
func (fx *fixture) serve(o bubbletest.Options) {
	flags := fx.mode.flags()
	if fx.mode.seeded {
		flags = append(flags, "--seed-file", fx.writeSeedFile())
	}
	var first sync.Once
	var stop func()
	var early http.Client
	o.Change = func(config *node.Config) {
		first.Do(func() {
			early.Transport = network.HTTP(config.Machine.Network)
			stop = fx.useSeededNames(&early)
		})
	}
	fx.server = bubbletest.Serve(fx.t, o, flags...)
	stop()
	early.CloseIdleConnections()
}

// play runs the rounds of p, heals the server and runs the checkers. It stops at a violation.
func (fx *fixture) play(p plan) {
	if !fx.mode.persistent {
		fx.whenNew = fx.describeServer()
	}
	for _, steps := range append(p.rounds(), []step{{round: roundsPerPlan + 1, action: checkHeal}}) {
		fx.playRound(steps)
		if fx.violated() {
			return
		}
	}
	fx.runCheckers()
}

func (fx *fixture) playRound(steps []step) {
	fx.round = roundInfo{number: steps[0].round, resets: steps[0].action == checkReset}
	byClient := map[int][]step{}
	controllers := map[int]bool{} // the clients that may change faults
	for _, s := range steps {
		byClient[s.client] = append(byClient[s.client], s)
		if c := s.control; c != nil && c.method != "GET" && c.ID != "waitConverged" {
			controllers[s.client] = true
			fx.round.changesFaults = true
			fx.round.resets = fx.round.resets || (c.ID == "reset" && !fx.mode.persistent)
			fx.round.advancesClock = fx.round.advancesClock || c.ID == "advanceClock"
		}
	}
	if fx.round.resets {
		defer fx.forgetKeys()
	}
	var clients []func()
	for _, own := range byClient {
		clients = append(clients, func() {
			for _, s := range own {
				time.Sleep(s.delay)
				fx.take(s, len(controllers) == 1 && controllers[s.client])
			}
		})
	}
	fx.logf("round %d", fx.round.number)
	stopSeedClients := func() {}
	if fx.round.resets {
		stopSeedClients = fx.useSeededNames(fx.server.HTTP)
	}
	concurrently(clients)
	stopSeedClients()
	fx.countSituations(steps)
	fx.endRound()
}

// take takes one step. alone means that no other client changes the faults in this round.
func (fx *fixture) take(s step, alone bool) {
	switch {
	case fx.violated():
	case s.kms != nil:
		fx.kms(s.kms)
	case s.control != nil:
		fx.control(s.control, alone)
	case s.action == checkReports:
		fx.checkReports()
	case s.action == checkHeal:
		fx.checkHeal()
	case s.action == checkReset:
		fx.checkReset()
	case s.action == restart:
		if err := fx.server.Close(); err != nil {
			fx.violate(alive, "shutdown: %v", err)
		}
		fx.start()
	}
}

// checkAlive reports whether the server still runs.
func (fx *fixture) checkAlive() bool {
	now, cancel := context.WithCancel(fx.ctx)
	cancel()
	err := fx.server.Wait(now)
	if err != nil {
		fx.violate(alive, "the server exited: %v", err)
	}
	return err == nil
}

// violate records a failed check. Only the first one counts, because it may cause the others.
func (fx *fixture) violate(p property, format string, args ...any) {
	fx.logMu.Lock()
	defer fx.logMu.Unlock()
	if fx.violation == nil {
		fx.violation = &violation{property: p, text: fmt.Sprintf(format, args...), log: fx.log}
	}
}

func (fx *fixture) violated() bool {
	fx.logMu.Lock()
	defer fx.logMu.Unlock()
	return fx.violation != nil
}

func (fx *fixture) logf(format string, args ...any) {
	fx.logMu.Lock()
	defer fx.logMu.Unlock()
	fx.log = append(fx.log, time.Now().Format("04:05.000 ")+strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// serverT passes the server's log and errors to the fixture, so that a failing run can be repeated while
// it is shrunk.
type serverT struct {
	*testing.T
	w *fixture
}

func (t *serverT) Log(args ...any)                   { t.Logf("%s", fmt.Sprint(args...)) }
func (t *serverT) Error(args ...any)                 { t.Errorf("%s", fmt.Sprint(args...)) }
func (t *serverT) Errorf(format string, args ...any) { t.w.violate(alive, format, args...) }

func (t *serverT) Logf(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); !strings.Contains(line, "level=INFO") {
		t.w.logf("server: %s", line)
	}
}

func concurrently(tasks []func()) {
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(task)
	}
	running.Wait()
}

func TestShrinkPlanKeepsTheSameViolation(t *testing.T) {
	routes, needed := loadRoutes(t), []int{4, 5, 30}
	tries := 0
	try := func(a attempt) outcome {
		tries++
		if slices.ContainsFunc(needed, func(n int) bool { return !slices.Contains(a.Steps, n) }) {
			return outcome{Violated: alive}
		}
		return outcome{Violated: resets, Text: fmt.Sprint(a.Steps)}
	}
	a := attempt{Seed: 1}
	small, failure := shrinkPlan(a.plan(routes), a, outcome{Violated: resets}, 200, try)
	if !slices.Equal(small.Steps, needed) || failure.Text != fmt.Sprint(needed) || len(small.plan(routes).steps) != 3 {
		t.Errorf("got %v and %v, want the steps %v", small, failure, needed)
	}
	tries = 0
	shrinkPlan(a.plan(routes), a, failure, 3, try)
	if tries != 3 {
		t.Errorf("%d tries with a budget of 3", tries)
	}
}
