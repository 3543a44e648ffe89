package clients_test

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// This file records correct executions of a real server. The checkers must accept every one.

// A setup is a way to start a server.
type setup struct {
	regions    []string
	nodes      int
	lag, level string
	persistent bool
	dropIn     bool
	flags      []string
}

func (s setup) start(t *testing.T) server {
	options := bubbletest.Options{Options: operate.Options{Nodes: s.nodes}}
	options.Change = func(c *node.Config) {
		if s.dropIn {
			c.Cluster.DropIn = true
		}
		if s.nodes > 1 && s.level != "" {
			c.Machine.OnWrite = testkit.DelayApplies(c.Machine.OnWrite)
		}
	}
	if s.persistent {
		options.DataDir = t.TempDir()
	}
	flags := append([]string{"--allow-stale-reads", "--regions", strings.Join(s.regions, ",")}, s.flags...)
	if s.lag != "" {
		flags = append(flags, "--lag", s.lag)
	}
	if s.level != "" {
		flags = append(flags, "--consistency", s.level)
	}
	return server{Cluster: bubbletest.Serve(t, options, flags...), t: t}
}

// relaxed returns the nth combination of a lag profile and a consistency level. The numbers of both
// are coprime, so that neighbors differ in both.
func relaxed(n int) setup {
	profiles := lagprofile.Presets()
	o := setup{regions: []string{east, west}, nodes: 1, lag: profiles[n%len(profiles)], level: levels[n%len(levels)]}
	if o.level != "default" {
		o.nodes = 3
	}
	return o
}

func combinations() int { return len(lagprofile.Presets()) * len(levels) }

func (s server) api() *controlapi.Client {
	return &controlapi.Client{URL: "http://" + s.File.Addr(s.File.Port), HTTP: s.HTTP}
}

// healAndSweep removes all faults and ends the recording with a sweep, if the Regions converge.
func (s server) healAndSweep() {
	ctx, api := s.t.Context(), s.api()
	kmstest.OK(s.t, api.Do(ctx, "POST", "/heal", input{"all": true}, nil))
	kmstest.OK(s.t, api.Do(ctx, "PUT", "/lag", input{"profile": "instant"}, nil))
	if err := s.sweepWithin(20 * time.Second); err != nil {
		s.t.Log(err)
	}
}

// mustAccept fails the test if a checker rejects the recording. It then keeps a copy.
func mustAccept(t *testing.T, text []byte) {
	t.Helper()
	found := violations(t, text)
	if found == nil {
		return
	}
	file := filepath.Join(os.TempDir(), "meridian-"+strings.ReplaceAll(t.Name(), "/", "-")+".jsonl")
	kmstest.OK(t, os.WriteFile(file, text, 0o600))
	t.Errorf("the checkers reject %s:\n%s", file, strings.Join(found, "\n"))
}

// TestClaimsAreAccepted runs the conformance claims without lag, and then once under each lag profile and
// each consistency level.
func TestClaimsAreAccepted(t *testing.T) {
	t.Parallel()
	set, err := compare.Builtin()
	kmstest.OK(t, err)
	claims, err := set.Choose("identifiers", "regions")
	kmstest.OK(t, err)
	setups := []setup{{regions: []string{east, west}}}
	if sizetest.IsLong(t) {
		claims = set.Claims
		for n := range len(lagprofile.Presets()) {
			setups = append(setups, relaxed(n))
		}
	}
	for _, o := range setups {
		t.Run(o.lag+" "+o.level, func(t *testing.T) {
			var text []byte
			synctest.Test(t, func(t *testing.T) {
				s := o.start(t)
				text = s.recording(func() {
					e := endpoint.Endpoint{URL: s.api().URL, HTTP: s.HTTP}
					_, err := compare.Run(t.Context(), claims, e, compare.Options{Regions: o.regions})
					kmstest.OK(t, err)
					s.healAndSweep()
				})
			})
			mustAccept(t, text)
		})
	}
}

// TestScenariosAreAccepted runs each scenario as written, and then under a lag profile and a consistency
// level. Those may make its expectations fail, which only ends the recording early.
func TestScenariosAreAccepted(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	library, err := scenario.Library()
	kmstest.OK(t, err)
	for n, script := range library {
		script.Text += "\n" // unlike a built-in scenario, an edited one is never skipped because of lag
		var setups []setup
		switch {
		case sizetest.IsLong(t):
			setups = []setup{{}, relaxed(n)}
		case strings.HasPrefix(script.Name, "it-comes-back"): // takeovers have the most exceptions
			setups = []setup{{}}
		}
		for _, o := range setups {
			o.regions = script.Regions
			o.nodes = max(o.nodes, script.Nodes)
			t.Run(strings.TrimSpace(script.Name+" "+o.lag+" "+o.level), func(t *testing.T) {
				var text []byte
				synctest.Test(t, func(t *testing.T) {
					s := o.start(t)
					text = s.recording(func() {
						backend := live.Running(s.Cluster.Cluster.Cluster, true)
						report := scenario.Run(t.Context(), script, backend, io.Discard, scenario.Options{})
						if o.lag == "" && report.Verdict != scenario.Passed && report.Verdict != scenario.Skipped {
							t.Errorf("verdict = %s (%s), want passed or skipped", report.Verdict, report.Reason)
						}
						kmstest.OK(t, backend.Close())
						s.healAndSweep()
					})
				})
				mustAccept(t, text)
			})
		}
	}
}

// TestRandomRecordingsAreAccepted records random clients while an operator injects faults, moves the
// clock, resets the server, restores a Region and takes keys over. MERIDIAN_TEST_SIZE is the number of
// seeds, and MERIDIAN_TEST_SEED the first one.
func TestRandomRecordingsAreAccepted(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	first := sizetest.Seed(t, 1)
	for n := range sizetest.Budget(t, 2) {
		t.Run(strconv.Itoa(first+n), func(t *testing.T) {
			var text []byte
			synctest.Test(t, func(t *testing.T) { text = recordRandom(t, uint64(first+n)) })
			mustAccept(t, text)
		})
	}
}

// subset returns each of values with probability p. Trials that leave features out reach states that
// the others destroy (swarm testing).
func subset[T any](d dice, p float64, values []T) []T {
	return slices.DeleteFunc(slices.Clone(values), func(T) bool { return !d.chance(p) })
}

func randomSetup(d dice) setup {
	o := setup{nodes: 1}
	if d.chance(0.12) {
		o = relaxed(d.IntN(combinations()))
	}
	o.regions = []string{east, west, "us-west-2"}[:2+d.IntN(2)]
	o.persistent = d.chance(0.12)
	flags := []string{"--eventual-consistency", "--wait-for-replicas"}
	if !o.persistent {
		flags = append(flags, "--fixed-clock=2030-01-01", "--fixed-ids=a")
	}
	o.flags = subset(d, 0.1, flags)
	return o
}

func newTraffic(d dice, s server, regions []string) *traffic {
	x := &traffic{server: s, regions: regions, tokens: map[string]string{}}
	x.operations = slices.Concat(subset(d, 0.4, operationGroups)...)
	x.operations = append(x.operations, "DescribeKey", "DescribeKey", "Encrypt", "Decrypt", "ReplicateKey")
	x.levels = []string{""}
	return x
}

func recordRandom(t *testing.T, seed uint64) []byte {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	o := randomSetup(d)
	t.Logf("%+v", o)
	x := newTraffic(d, o.start(t), o.regions)
	x.levels = append(x.levels, subset(d, 0.15, levels)...)
	actions := subset(d, 0.25, operatorActions)
	switch {
	case o.persistent:
		actions = append(actions, restoreRegion)
	case d.chance(0.15):
		actions = append(actions, reset)
	}
	play := func(rounds int) {
		for range rounds {
			x.round(d, actions)
		}
	}
	play(oneOf(d, 0, 0, 10))
	return x.recording(func() {
		play(80)
		x.healAndSweep()
	})
}

// round runs a few clients, and sometimes an operator, at the same time.
func (tr *traffic) round(d dice, actions []operatorAction) {
	if len(tr.keys) < 2 || d.chance(0.05) {
		tr.createKey(d)
	}
	pause := func(d dice) {
		if d.chance(0.1) { // virtual time costs CPU time
			time.Sleep(oneOf(d, time.Millisecond, time.Millisecond, 30*time.Millisecond, 600*time.Millisecond))
		}
	}
	var running sync.WaitGroup
	for range 1 + d.IntN(3) {
		own := d.fork()
		running.Go(func() {
			for range 1 + own.IntN(6) {
				pause(own)
				tr.request(own)
			}
		})
	}
	if len(actions) > 0 && d.chance(0.15) {
		pause(d)
		ctx, cancel := context.WithTimeout(tr.t.Context(), 20*time.Second)
		defer cancel()
		if err := oneOf(d, actions...)(ctx, tr, d.fork()); err != nil {
			tr.t.Log(err) // a failed action is part of the test
		}
	}
	running.Wait()
}

type operatorAction func(context.Context, *traffic, dice) error

var operatorActions = []operatorAction{
	advanceClock, advanceClock, partition, setLag, addRule, restartNode, bypass, forcePromote,
	func(_ context.Context, tr *traffic, _ dice) error { return tr.sweepWithin(time.Second) },
}

func advanceClock(ctx context.Context, tr *traffic, d dice) error {
	_, err := tr.api().AdvanceClock(ctx, oneOf(d, time.Second, time.Hour, 4*day, 7*day, 8*day, 90*day, 366*day))
	return err
}

func partition(ctx context.Context, tr *traffic, d dice) error {
	if d.chance(0.5) {
		return errors.Join(tr.api().Heal(ctx), tr.api().Do(ctx, "POST", "/replication/resume", input{}, nil))
	}
	if d.chance(0.3) {
		return tr.PauseSync(ctx, oneOf(d, tr.regions...), true)
	}
	return tr.api().Do(ctx, "POST", "/partitions", input{"regions": []string{east, oneOf(d, tr.regions[1:]...)}}, nil)
}

func setLag(ctx context.Context, tr *traffic, d dice) error {
	in := input{"profile": oneOf(d, append(lagprofile.Presets(), "instant", "instant")...)}
	if d.chance(0.5) {
		in = input{"class": oneOf(d, lagprofile.Classes()...), "latency": oneOf(d, "50ms", "3s", "1h")}
	}
	return tr.api().Do(ctx, "PUT", "/lag", in, nil)
}

func addRule(ctx context.Context, tr *traffic, d dice) error {
	r := oneOf(
		d,
		rules.Rule{Effect: rules.StaleRead},
		rules.Rule{Effect: rules.LostResponse},
		rules.Rule{Effect: rules.ShortPage},
		rules.Rule{Effect: rules.Error, Error: "DisabledException"},
		rules.Rule{Effect: rules.Latency, Latency: "2s"},
	)
	r.Count = 5
	r.Probability = 0.5
	_, err := tr.api().AddRule(ctx, r)
	return err
}

func restartNode(ctx context.Context, tr *traffic, d dice) error {
	nodes, err := tr.api().OnNodes(ctx, "kill", oneOf(d, tr.regions...)+"/leader")
	if err != nil {
		return err
	}
	if d.chance(0.3) {
		_ = advanceClock(ctx, tr, d) // fails while a Region is down, but takes effect when it returns
	}
	time.Sleep(oneOf(d, 0, 3*time.Second))
	_, err = tr.api().OnNodes(tr.t.Context(), "start", nodes...)
	return err
}

func reset(ctx context.Context, tr *traffic, d dice) error {
	err := tr.api().Reset(ctx)
	tr.createKey(d)
	return err
}

// bypass sends a request through the admin API.
func bypass(ctx context.Context, tr *traffic, d dice) (err error) {
	g := tr.client(d)
	g.Send = func(ctx context.Context, r requestgen.Request) (response requestgen.Response) {
		err = tr.Client().Call(ctx, r.Region, r.Account, r.Operation, r.Input, &response.Output)
		response.OK = err == nil
		return response
	}
	tr.step(ctx, d, g, oneOf(d, tr.operations...))
	return err
}

func forcePromote(ctx context.Context, tr *traffic, d dice) error {
	region := oneOf(d, tr.regions...)
	if d.chance(0.2) {
		_, err := tr.FenceLost(ctx, region, operate.FenceOptions{Force: true, AcceptDataLoss: true})
		return err
	}
	k := tr.key(d)
	_, err := tr.ForcePromote(ctx, client.KeyName{ID: k.ID, Account: k.Account}, region, true)
	return err
}

func restoreRegion(_ context.Context, tr *traffic, d dice) error {
	afterBackup := func() {
		for range 10 {
			tr.request(d)
		}
	}
	return tr.restore(oneOf(d, tr.regions...), oneOf(d, afterBackup, afterBackup, nil))
}

// restore backs a Region up, calls afterBackup, and rebuilds the Region from the backup. If afterBackup is
// nil, it rebuilds the Region empty.
func (s server) restore(region string, afterBackup func()) error {
	ctx := s.t.Context()
	from := operate.RecoverOptions{Force: true, Empty: afterBackup == nil}
	if afterBackup != nil {
		from.Backup = filepath.Join(s.t.TempDir(), "backup")
		from.Keys = []string{filepath.Join(s.t.TempDir(), "rings")}
		if _, err := s.Backup(ctx, region, from.Backup); err != nil {
			return err
		}
		afterBackup()
		if err := s.BackupRing(region, from.Keys[0]); err != nil {
			return err
		}
	}
	if _, err := s.api().OnNodes(ctx, "kill", region); err != nil {
		return err
	}
	_, err := s.RecoverRegion(ctx, region, from)
	return err
}
