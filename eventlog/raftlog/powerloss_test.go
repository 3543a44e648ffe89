package raftlog_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestPowerLoss repeatedly cuts power to one, two or three nodes, keeping a random fraction of the
// unsynced data. Every acknowledged record must end up applied exactly once on every node.
func TestPowerLoss(t *testing.T) {
	sizetest.Slow(t)
	small := raftlog.Snapshots{Threshold: 20, Trailing: 8, Interval: time.Second}
	for _, c := range []struct {
		name    string
		options options
	}{
		{"whole log", options{}},
		{"many snapshots", options{snapshots: small}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var sum runStats
			shown := func() bool {
				return sum.crashes > 0 && sum.acked > 0 && sum.unknown > 0 && sum.regressed > 0 && (sum.snapshots > 0 || c.options.snapshots != small)
			}
			for seed := 0; seed < sizetest.Budget(t, 1) || seed < 50 && !shown(); seed++ {
				o := runPowerLoss(t, uint64(seed), c.options)
				if o.err != nil {
					t.Errorf("seed %d: %v", seed, o.err)
				}
				sum.add(o)
			}
			t.Logf("%+v", sum)
			if !shown() {
				t.Error("the runs did not exercise every failure mode")
			}
		})
	}
}

// TestVoteSurvivesPowerLoss checks that a node votes for one candidate per term across crashes.
// Otherwise a term could have two leaders.
func TestVoteSurvivesPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, net := options{bootstrap: members(3)}, logtest.NewNetwork(nil)
		s, err := start(net, "n1", vfs.NewCrashableMem(), o)
		if err != nil {
			t.Fatal(err)
		}
		for _, req := range []struct {
			candidate string
			want      bool
		}{{"n2", true}, {"n3", false}, {"n2", true}} {
			if got, err := net.RequestVote(s.addr, req.candidate, 1000); err != nil || got != req.want {
				t.Errorf("the vote for %s was granted: %v, %v", req.candidate, got, err)
			}
			disk := s.fs.CrashClone(vfs.CrashCloneCfg{})
			mustStop(t, s)
			if s, err = start(net, "n1", disk, o); err != nil {
				t.Fatal(err)
			}
		}
		mustStop(t, s)
	})
}

// TestPowerLossDetectsInjectedBugs checks that the power-loss test fails when a durability bug is
// injected.
func TestPowerLossDetectsInjectedBugs(t *testing.T) {
	sizetest.Slow(t)
	for what, o := range map[string]options{
		"Raft's log not synced":       {unsyncedLog: true},
		"applied index not persisted": {forgetful: true, duration: 8 * time.Second},
	} {
		t.Run(what, func(t *testing.T) {
			const most = 40
			for seed := range most {
				if out := runPowerLoss(t, uint64(seed), o); out.err != nil {
					t.Logf("seed %d: %v", seed, out.err)
					return
				}
			}
			t.Errorf("injected bug was not detected in %d seeds", most)
		})
	}
}

// runStats summarizes one power-loss run.
type runStats struct {
	crashes   int
	acked     int
	unknown   int // appends that returned ErrUnknown
	regressed int // restarts that lost unsynced applied state
	snapshots int // snapshot files on disk at the end of the run
	err       error
}

func (s *runStats) add(other runStats) {
	s.crashes += other.crashes
	s.acked += other.acked
	s.unknown += other.unknown
	s.regressed += other.regressed
	s.snapshots += other.snapshots
}

func runPowerLoss(t *testing.T, seed uint64, o options) (out runStats) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(seed, 7))
		o.latency = func() time.Duration { return time.Duration(rand.Int64N(int64(6 * time.Millisecond))) }
		p := &powerLoss{cluster: newCluster(t, o), options: o, rand: r, counts: map[string]*count{}}
		p.run(&out)
	})
	return out
}

// count bounds a counter's valid value: at least acked and at most tried.
type count struct{ acked, tried uint64 }

type powerLoss struct {
	*cluster
	options options
	rand    *rand.Rand
	counts  map[string]*count
}

func (p *powerLoss) run(out *runStats) {
	end := time.Now().Add(cmp.Or(p.options.duration, 30*time.Second))
	for time.Now().Before(end) && out.err == nil {
		ctx, stop := context.WithCancel(context.Background())
		client := make(chan struct{})
		servers := append([]*server(nil), p.servers...)
		go func() {
			defer close(client)
			p.append(ctx, servers, out)
		}()
		time.Sleep(time.Duration(p.rand.Int64N(int64(4 * time.Second))))
		out.err = p.crash(out, func() {
			stop()
			<-client
		})
	}
	if out.err == nil {
		out.err = p.converge()
	}
	for _, s := range p.servers {
		if list, err := s.fs.List("snapshots"); err == nil {
			out.snapshots += len(list)
		}
		if err := s.stop(); err != nil && out.err == nil {
			out.err = err
		}
		if out.err == nil {
			out.err = verify(s.fs)
		}
	}
	time.Sleep(10 * time.Second) // let in-flight RPCs of stopped nodes time out
}

// append increments random counters through the current leader until ctx is done.
func (p *powerLoss) append(ctx context.Context, servers []*server, out *runStats) {
	for ctx.Err() == nil {
		for _, s := range servers {
			l := s.log.Leadership()
			if !l.Leader {
				continue
			}
			name := fmt.Sprintf("k%02d", rand.IntN(20))
			c := p.counts[name]
			if c == nil {
				c = &count{}
				p.counts[name] = c
			}
			_, err := s.log.Append(ctx, logtest.AddTo(l.Term, name))
			switch {
			case err == nil:
				c.acked, c.tried = c.acked+1, c.tried+1
				out.acked++
			case errors.Is(err, eventlog.ErrUnknown):
				c.tried++
				out.unknown++
			}
		}
		time.Sleep(time.Millisecond)
	}
}

// crash cuts power to a random set of nodes simultaneously and restarts them from the surviving
// data.
func (p *powerLoss) crash(out *runStats, stop func()) error {
	which := p.rand.Perm(3)[:1+p.rand.IntN(3)]
	kept := map[int]*vfs.MemFS{}
	for _, i := range which {
		p.net.Partition(p.servers[i].addr)
	}
	for _, i := range which {
		kept[i] = p.servers[i].fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: p.rand.IntN(101), RNG: p.rand})
	}
	stop()
	for _, i := range which {
		out.crashes++
		at := p.servers[i].state.Applied().Index
		if err := p.servers[i].stop(); err != nil {
			return err
		}
		s, err := start(p.net, p.servers[i].addr, kept[i], p.options)
		p.servers[i] = s
		if err != nil {
			p.servers[i] = &server{fs: kept[i]}
			return fmt.Errorf("restart after power loss: %w", err)
		}
		if s.state.Applied().Index < at {
			out.regressed++
		}
	}
	return nil
}

// converge waits for all nodes to reach the same state and checks every counter against its bounds.
func (p *powerLoss) converge() error {
	for range 600 {
		time.Sleep(100 * time.Millisecond)
		at := p.servers[0].state.Meta()
		if at == p.servers[1].state.Meta() && at == p.servers[2].state.Meta() && p.hasLeader() {
			break
		}
	}
	for name, c := range p.counts {
		for i, s := range p.servers {
			if got := logtest.Count(s.state, name); got < c.acked || got > c.tried {
				return fmt.Errorf("node %d has count %d for %s: acknowledged %d, attempted %d", i, got, name, c.acked, c.tried)
			}
		}
	}
	for i, s := range p.servers {
		if s.state.Meta() != p.servers[0].state.Meta() {
			return fmt.Errorf("node %d ends at %+v, node 0 at %+v", i, s.state.Meta(), p.servers[0].state.Meta())
		}
	}
	return nil
}

func (p *powerLoss) hasLeader() bool {
	for _, s := range p.servers {
		if s.log.Leadership().Leader {
			return true
		}
	}
	return false
}

func verify(fs vfs.FS) error {
	r, err := statedb.Verify(fs, "state", logtest.Counters{}, nil)
	if err != nil {
		return err
	}
	if len(r.Problems) > 0 {
		return fmt.Errorf("verify: %q", r.Problems)
	}
	return nil
}
