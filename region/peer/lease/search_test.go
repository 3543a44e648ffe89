package lease

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// repeat calls f now and then at random intervals shorter than d.
func (w *simulation) repeat(d time.Duration, f func()) {
	f()
	w.push(w.upTo(d), nil, func() { w.repeat(d, f) })
}

// randomNode returns a random node that has been started at least once.
func (w *simulation) randomNode() *process {
	for {
		if p := w.nodes[w.IntN(maxNodes)]; p != nil {
			return p
		}
	}
}

// leaderless reports whether p cannot reach a running leader.
func (w *simulation) leaderless(p *process) bool {
	if p.leader < 0 {
		return true
	}
	l := w.nodes[p.leader]
	return l.lead == nil || l.down || l.pausedUntil > w.now || !w.reaches(l, p)
}

// simulate runs client requests and random faults for four lease durations.
func (w *simulation) simulate() {
	w.repeat(Length/2, func() { // nodes without a leader start elections
		for _, i := range w.Perm(maxNodes) {
			if p := w.nodes[i]; p != nil && w.leaderless(p) {
				w.elect(p)
			}
		}
	})
	w.repeat(20*time.Millisecond, func() { w.checkReads(w.IntN(keys + 1)) })
	w.repeat(20*time.Millisecond, func() {
		for _, p := range w.nodes {
			if p != nil && !p.down {
				w.write(p, w.IntN(keys))
			}
		}
	})
	w.repeat(Length/4<<w.IntN(5), func() {
		if w.odds > 0 {
			w.injectFault(w.randomNode())
		}
	})
	w.run(4 * Length)
}

// checkReads reads key on a random node and, once that read completes, on every node.
func (w *simulation) checkReads(key int) {
	read := func(p *process, done func()) {
		if p != nil && !p.down && p.pausedUntil <= w.now {
			w.read(p, key, w.version(key, w.observed), done)
		}
	}
	read(w.randomNode(), func() {
		for _, p := range w.nodes {
			read(p, func() {})
		}
	})
}

// injectFault injects a random crash, partition, pause, slow link, election or membership change.
func (w *simulation) injectFault(p *process) {
	d := w.upTo(2 * Length)
	switch w.IntN(10) {
	case 0:
		w.kill(p, d)
	case 1: // partition p and restart all other nodes
		p.side = 1 - p.side
		for _, other := range w.nodes {
			if other != nil && other != p {
				w.kill(other, d/20)
			}
		}
		w.push(d/10, nil, func() { w.elect(w.randomNode()) })
	case 2:
		if p.pausedUntil = w.now + d; w.frozen {
			p.offset -= d
		}
		for key := range keys + 1 { // reads that queued up during the pause
			w.push(d, p, func() { w.read(p, key, w.version(key, w.observed), func() {}) })
		}
	case 3:
		p.side = 1 - p.side
	case 4:
		w.elect(w.randomNode())
	case 5, 6:
		id := w.IntN(maxNodes)
		for _, leader := range w.nodes {
			if leader != nil && !leader.down {
				w.changeMembership(leader, id)
			}
		}
	case 7:
		if p.conn != nil {
			p.conn.broken = true
		}
	case 8: // graceful shutdown
		if l := p.conn; l != nil && !p.down {
			w.sendToLeader(l, p.holder.End(w.clock(p)))
			w.push(time.Millisecond, p, func() { w.kill(p, d) })
		}
	case 9:
		p.latency = d / 4
	}
}

// kill crashes p and restarts it after d. Leaders may detect that the process is dead.
func (w *simulation) kill(p *process, d time.Duration) {
	if p.down {
		return
	}
	p.down = true
	w.push(d, nil, func() { w.start(*p) })
	for _, leader := range w.nodes {
		if leader == nil || leader.lead == nil {
			continue
		}
		r := leader.lead
		w.after(leader, 0, func() {
			s := r.lease.Newest(name(p.id))
			w.after(leader, 0, func() {
				if w.nodes[p.id].down {
					w.after(leader, 0, func() { r.lease.Revoke(s) })
				}
			})
		})
	}
}

// heal stops injecting faults, waits for recovery and returns the members that cannot serve reads.
func (w *simulation) heal() (unavailable []string) {
	w.odds = 0
	for _, p := range w.nodes {
		if p != nil {
			p.side, p.pausedUntil = 0, 0
			p.applyLag, p.latency = 0, 0
		}
	}
	w.run(w.now + 4*Length)
	served := map[string]bool{}
	for _, p := range w.nodes {
		if p != nil && !p.down {
			w.read(p, keys, w.observed, func() { served[name(p.id)] = true })
		}
	}
	w.run(w.now + Length/5)
	for _, m := range w.members {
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
