package lease

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// repeat calls f now and then at random intervals shorter than d.
func (sim *simulation) repeat(d time.Duration, f func()) {
	f()
	sim.push(sim.upTo(d), nil, func() { sim.repeat(d, f) })
}

// randomNode returns a random node that has been started at least once.
func (sim *simulation) randomNode() *process {
	for {
		if p := sim.nodes[sim.IntN(maxNodes)]; p != nil {
			return p
		}
	}
}

// leaderless reports whether p cannot reach a running leader.
func (sim *simulation) leaderless(p *process) bool {
	if p.leader < 0 {
		return true
	}
	l := sim.nodes[p.leader]
	return l.lead == nil || l.down || l.pausedUntil > sim.now || !sim.reaches(l, p)
}

// simulate runs client requests and random faults for four lease durations.
func (sim *simulation) simulate() {
	sim.repeat(Length/2, func() { // nodes without a leader start elections
		for _, i := range sim.Perm(maxNodes) {
			if p := sim.nodes[i]; p != nil && sim.leaderless(p) {
				sim.elect(p)
			}
		}
	})
	sim.repeat(20*time.Millisecond, func() { sim.checkReads(sim.IntN(keys + 1)) })
	sim.repeat(20*time.Millisecond, func() {
		for _, p := range sim.nodes {
			if p != nil && !p.down {
				sim.write(p, sim.IntN(keys))
			}
		}
	})
	sim.repeat(Length/4<<sim.IntN(5), func() {
		if sim.odds > 0 {
			sim.injectFault(sim.randomNode())
		}
	})
	sim.run(4 * Length)
}

// checkReads reads key on a random node and, once that read completes, on every node.
func (sim *simulation) checkReads(key int) {
	read := func(p *process, done func()) {
		if p != nil && !p.down && p.pausedUntil <= sim.now {
			sim.read(p, key, sim.version(key, sim.observed), done)
		}
	}
	read(sim.randomNode(), func() {
		for _, p := range sim.nodes {
			read(p, func() {})
		}
	})
}

// injectFault injects a random crash, partition, pause, slow link, election or membership change.
func (sim *simulation) injectFault(p *process) {
	d := sim.upTo(2 * Length)
	switch sim.IntN(10) {
	case 0:
		sim.kill(p, d)
	case 1: // partition p and restart all other nodes
		p.side = 1 - p.side
		for _, other := range sim.nodes {
			if other != nil && other != p {
				sim.kill(other, d/20)
			}
		}
		sim.push(d/10, nil, func() { sim.elect(sim.randomNode()) })
	case 2:
		if p.pausedUntil = sim.now + d; sim.frozen {
			p.offset -= d
		}
		for key := range keys + 1 { // reads that queued up during the pause
			sim.push(d, p, func() { sim.read(p, key, sim.version(key, sim.observed), func() {}) })
		}
	case 3:
		p.side = 1 - p.side
	case 4:
		sim.elect(sim.randomNode())
	case 5, 6:
		id := sim.IntN(maxNodes)
		for _, leader := range sim.nodes {
			if leader != nil && !leader.down {
				sim.changeMembership(leader, id)
			}
		}
	case 7:
		if p.conn != nil {
			p.conn.broken = true
		}
	case 8: // graceful shutdown
		if l := p.conn; l != nil && !p.down {
			sim.sendToLeader(l, p.holder.End(sim.clock(p)))
			sim.push(time.Millisecond, p, func() { sim.kill(p, d) })
		}
	case 9:
		p.latency = d / 4
	}
}

// kill crashes p and restarts it after d. Leaders may detect that the process is dead.
func (sim *simulation) kill(p *process, d time.Duration) {
	if p.down {
		return
	}
	p.down = true
	sim.push(d, nil, func() { sim.start(*p) })
	for _, leader := range sim.nodes {
		if leader == nil || leader.lead == nil {
			continue
		}
		r := leader.lead
		sim.after(leader, 0, func() {
			s := r.lease.Newest(name(p.id))
			sim.after(leader, 0, func() {
				if sim.nodes[p.id].down {
					sim.after(leader, 0, func() { r.lease.Revoke(s) })
				}
			})
		})
	}
}

// heal stops injecting faults, waits for recovery and returns the members that cannot serve reads.
func (sim *simulation) heal() (unavailable []string) {
	sim.odds = 0
	for _, p := range sim.nodes {
		if p != nil {
			p.side, p.pausedUntil = 0, 0
			p.applyLag, p.latency = 0, 0
		}
	}
	sim.run(sim.now + 4*Length)
	served := map[string]bool{}
	for _, p := range sim.nodes {
		if p != nil && !p.down {
			sim.read(p, keys, sim.observed, func() { served[name(p.id)] = true })
		}
	}
	sim.run(sim.now + Length/5)
	for _, m := range sim.members {
		if !served[m.ID] {
			unavailable = append(unavailable, m.ID)
		}
	}
	return unavailable
}

// TestSearch runs seeded fault simulations. It checks safety (no stale reads) and liveness (after
// healing, writes succeed and every member serves reads locally).
func TestSearch(t *testing.T) {
	sizetest.Slow(t)
	reads, writes, leaseMisses := 0, 0, 0
	seeds := uint64(sizetest.Budget(t, 300))
	for seed := range seeds {
		w := newSimulation(seed)
		w.simulate()
		if seed%8 == 0 {
			before := w.writes
			if unavailable := w.heal(); w.stale == "" && (len(unavailable) > 0 || w.writes == before) {
				t.Errorf("seed %d: %d writes completed after healing; members that cannot serve reads: %v", seed, w.writes-before, unavailable)
			}
		}
		if w.stale != "" {
			t.Fatalf("seed %d: %s", seed, w.stale)
		}
		reads, writes, leaseMisses = reads+w.reads, writes+w.writes, leaseMisses+w.leaseMisses
	}
	t.Logf("%d simulations: %d reads and %d writes completed, %d reads without a lease", seeds, reads, writes, leaseMisses)
}
