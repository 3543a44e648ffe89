package chaos_test

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// mode is a way to run the server.
type mode struct {
	up         bool // a simulated machine per node, as under `meridian up`; otherwise `meridian serve`
	persistent bool // without it, links between Regions are lazy and the server can be reset
	onDemand   bool
	eventual   bool   // started with --eventual-consistency
	seeded     bool   // started with a seed file
	lag        string // the lag profile at start, if any
	level      string // the cluster's consistency level, if any
	nodes      int
	regions    []string // those that clients use
}

// defaultMode is `meridian serve` without flags, which the test libraries also run.
func defaultMode() mode {
	regions := append(operate.DefaultRegions(), "us-west-2", "sa-east-1", "ca-central-1")
	return mode{onDemand: true, nodes: 1, regions: regions}
}

func randomMode(r *rand.Rand) mode {
	listed := []string{"us-east-1", "eu-west-1", "us-west-2"}[:2+r.IntN(2)]
	m := defaultMode()
	switch r.IntN(8) {
	case 0:
		m = mode{up: true, persistent: true, nodes: 3, regions: listed[:2]}
	case 1:
		m = mode{up: true, persistent: true, nodes: 1, regions: listed}
	case 2:
		m = mode{persistent: true, nodes: 1, regions: listed}
	case 3:
		m = mode{nodes: 1, regions: listed}
	case 4:
		m.persistent = true
	}
	m.eventual = r.IntN(5) == 0
	return m
}

var levels = []string{"default", "eventual", "session", "bounded=50", "strong", "flapping"}

// relaxed returns m with the nth combination of a lag profile and a consistency level. A level matters
// only with several nodes per Region.
func (m mode) relaxed(n int) mode {
	profiles := lagprofile.Presets()
	m.lag = profiles[n%len(profiles)]
	if m.nodes > 1 {
		m.level = levels[n/len(profiles)%len(levels)]
	}
	return m
}

// flags returns the flags of the mode that need no path.
func (m mode) flags() []string {
	flags := []string{"--allow-stale-reads"}
	if !m.onDemand {
		flags = append(flags, "--regions", strings.Join(m.regions, ","))
	}
	if m.eventual {
		flags = append(flags, "--eventual-consistency")
	}
	if m.lag != "" {
		flags = append(flags, "--lag", m.lag)
	}
	if m.level != "" {
		flags = append(flags, "--consistency", m.level)
	}
	return flags
}

func (m mode) String() string {
	command := "serve"
	switch {
	case m.up:
		command = fmt.Sprintf("up --nodes %d", m.nodes)
	case m.persistent:
		command = "serve --data DIR"
	}
	if m.seeded {
		command += " --seed-file FILE"
	}
	return "meridian " + command + " " + strings.Join(m.flags(), " ")
}

// A plan is everything that a seed decides: the mode and the steps.
//
// The steps are grouped in rounds. In a round, clients run concurrently, and each takes its own steps
// in order. Between rounds no request is in flight, so the server's list of faults is exact.
type plan struct {
	seed  uint64
	mode  mode
	steps []step
	// compareModes replaces the usual run. The plan's KMS requests are sent one at a time, without
	// faults, in two modes.
	compareModes bool
}

// A step is one action of a client. Exactly one of kms, control and action is set.
type step struct {
	number        int // position in the seed's full plan
	round, client int
	delay         time.Duration // before the step

	kms     *kmsRequest
	control *controlRequest
	action  action
}

// An action is a step that runs alone in its round.
type action string

const (
	checkReports action = "compare status and faults with what requests experience"
	checkReset   action = "reset, and compare with a new server"
	checkHeal    action = "heal --all, and check convergence"
	restart      action = "restart the server"
)

func (s step) String() string {
	text := string(s.action)
	switch {
	case s.kms != nil:
		text = s.kms.String()
	case s.control != nil:
		text = s.control.String()
	}
	if s.delay > 0 {
		text = fmt.Sprintf("after %v, %s", s.delay, text)
	}
	return fmt.Sprintf("%3d  round %d, client %d: %s", s.number, s.round, s.client, text)
}

func (p plan) String() string {
	lines := []string{p.mode.String()}
	for _, s := range p.steps {
		lines = append(lines, s.String())
	}
	return strings.Join(lines, "\n")
}

// rounds returns the steps by round.
func (p plan) rounds() (rounds [][]step) {
	for i, s := range p.steps {
		if i == 0 || s.round != p.steps[i-1].round {
			rounds = append(rounds, nil)
		}
		last := len(rounds) - 1
		rounds[last] = append(rounds[last], s)
	}
	return rounds
}

const roundsPerPlan = 24

// newPlan derives a plan from seed.
func newPlan(seed uint64, routes []route) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{seed: seed, mode: randomMode(r), compareModes: seed%8 == 0}
	p.mode.seeded = seed%2 == 1
	if seed%3 == 0 && !p.compareModes {
		p.mode = p.mode.relaxed(int(seed / 3))
	}
	for round := 1; round <= roundsPerPlan; round++ {
		if a := randomAction(r, p.mode); a != "" {
			p.steps = append(p.steps, step{round: round, client: 1, action: a})
			continue
		}
		clients, generate := 1+r.IntN(4), generator.clientSteps
		if r.IntN(10) == 0 {
			clients, generate = 5, generator.collidingStep
		}
		for i := range clients {
			g := generator{Rand: rand.New(rand.NewPCG(seed, r.Uint64())), seed: seed, mode: p.mode, routes: routes}
			for _, s := range generate(g) {
				s.round = round
				s.client = i + 1
				p.steps = append(p.steps, s)
			}
		}
	}
	for i := range p.steps {
		p.steps[i].number = i + 1
		if k := p.steps[i].kms; k != nil {
			k.seed = seed<<16 + uint64(i)
		}
	}
	if p.compareModes {
		p.mode.eventual = false
		p.steps = slices.DeleteFunc(p.steps, func(s step) bool { return s.kms == nil })
	}
	return p
}

// randomAction returns the action of a round, or "" for a round of concurrent clients.
func randomAction(r *rand.Rand, m mode) action {
	switch n := r.IntN(24); {
	case n < 4:
		return checkReports
	case n == 4:
		return checkHeal
	case n == 5 && !m.persistent:
		return checkReset
	case n == 5 && !m.up:
		return restart
	}
	return ""
}

// generator generates the steps of one client in one round.
type generator struct {
	*rand.Rand
	seed   uint64
	mode   mode
	routes []route
	focus  string // if set, the Region that the next requests usually name
}

func oneOf[T any](g generator, values ...T) T { return values[g.IntN(len(values))] }

func (g generator) chance(p float64) bool { return g.Float64() < p }

// region prefers the first Regions, so that faults and requests often meet.
func (g generator) region() string {
	if g.focus != "" && g.chance(0.7) {
		return g.focus
	}
	n := len(g.mode.regions)
	return g.mode.regions[min(g.IntN(n), g.IntN(n+1))]
}

func (g generator) clientSteps() (steps []step) {
	for range 1 + g.IntN(3) {
		first := len(steps)
		if g.chance(0.5) {
			steps = append(steps, g.kmsSteps()...)
		} else {
			steps = append(steps, g.controlSteps()...)
		}
		if g.chance(0.3) {
			steps[first].delay = oneOf(g, time.Millisecond, 10*time.Millisecond, 100*time.Millisecond, time.Second)
		}
	}
	if g.chance(0.2) { // as a test does before it asserts
		steps = append(steps, step{control: g.controlRequest(findRoute(g.routes, "waitConverged"))})
	}
	return steps
}

// collidingStep returns a request that starts or stops nodes. All clients of its round send one at the
// same instant, which is when such requests can race.
func (g generator) collidingStep() []step {
	id := oneOf(g, "reset", "reset", "startRegion", "startRegion", "startNodes", "restartNodes", "stopRegion", "heal")
	return []step{{control: g.controlRequest(findRoute(g.routes, id))}}
}

// followUps lists, by route, the routes that a user is likely to call next for the same Region.
var followUps = map[string][]string{
	"stopRegion":   {"startRegion", "startNodes", "heal"},
	"killNodes":    {"startRegion", "startNodes"},
	"stopNodes":    {"startRegion", "startNodes"},
	"startRegion":  {"waitConverged"},
	"startNodes":   {"waitConverged"},
	"restartNodes": {"waitConverged"},
	"heal":         {"waitConverged"},
}

// controlSteps returns a request to any route, and sometimes its follow-ups.
func (g generator) controlSteps() (steps []step) {
	rt := g.route()
	if followUps[rt.ID] != nil {
		g.focus = g.region()
	}
	for {
		steps = append(steps, step{control: g.controlRequest(rt)})
		if followUps[rt.ID] == nil || g.chance(0.4) {
			return steps
		}
		if g.chance(0.5) { // writes that must replicate later
			steps = append(steps, g.kmsSteps()...)
		}
		rt = findRoute(g.routes, oneOf(g, followUps[rt.ID]...))
	}
}

// route chooses a route. Each seed favors a few routes that change something, because a defect
// usually needs the same two or three to meet (swarm testing).
//
// The choice uses weighted rendezvous hashing. A route that is added to the API then replaces only
// the steps that it wins, and a seed that is kept as a regression test otherwise keeps its plan.
func (g generator) route() (chosen route) {
	sample := g.Uint64()
	best := math.Inf(1)
	for _, rt := range g.routes {
		weight := 1.0
		if rt.method != "GET" {
			weight = 2
			if uniformHash(g.seed, rt.ID) < 0.25 {
				weight = 16
			}
		}
		if score := -math.Log(uniformHash(sample, rt.ID)) / weight; score < best {
			chosen, best = rt, score
		}
	}
	return chosen
}

// uniformHash maps its arguments to a number in [0, 1).
func uniformHash(n uint64, name string) float64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return rand.New(rand.NewPCG(n, h.Sum64())).Float64()
}
