package converge

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/relay"
)

// model is three Regions that pass updates to each other while they report.
type model struct {
	rng      *rand.Rand
	mark     uint64
	updates  []update
	received map[string][]keyengine.Ref // since the Region's last report
	acked    map[link]uint64
	// busy, if not nil, makes later writes. It is called before each report.
	busy func()
}

type link struct {
	ref keyengine.Ref
	task
}

// update is pending at from. When to applies it, that Region gets the next one of the chain.
type update struct {
	link
	stepsLeft int
	earlier   bool // stems from a write before the wait
}

var modelRegions = []string{"a", "b", "c"}

func (m *model) write(key, from string, steps int, earlier bool) {
	to := modelRegions[(slices.Index(modelRegions, from)+1+m.rng.IntN(2))%3]
	m.updates = append(m.updates, update{link{keyengine.Ref{KeyID: key}, task{from, to}}, steps, earlier})
}

// deliver applies all updates of one key on one link, as a message with the key's latest state does.
func (m *model) deliver(l link) {
	all := m.updates
	m.updates = nil
	for _, u := range all {
		if u.link != l {
			m.updates = append(m.updates, u)
		} else if u.stepsLeft > 1 {
			m.write(l.ref.KeyID, l.to, u.stepsLeft-1, u.earlier)
		}
	}
	m.mark++
	m.acked[l] = m.mark
	m.received[l.to] = append(m.received[l.to], l.ref)
}

func (m *model) report(region string) *relay.Backlog {
	for m.rng.IntN(3) > 0 && len(m.updates) > 0 {
		m.deliver(m.updates[m.rng.IntN(len(m.updates))].link)
	}
	if m.busy != nil {
		m.busy()
	}
	if m.rng.IntN(20) == 0 {
		return nil
	}
	m.mark++
	b := &relay.Backlog{Mark: m.mark, PendingAll: true, Links: make([]relay.Lag, 2)}
	if m.rng.IntN(20) > 0 {
		b.Received, b.ReceivedAll = m.received[region], true
	}
	delete(m.received, region)
	if m.rng.IntN(20) == 0 {
		b.PendingAll = false
		return b
	}
	for _, u := range m.updates {
		if u.from == region {
			b.Pending = append(b.Pending, relay.PendingKey{Ref: u.ref, To: u.to, Delivered: m.acked[u.link]})
		}
	}
	return b
}

func (m *model) poll(context.Context, Round) (Round, bool, error) {
	round := Round{}
	for _, i := range m.rng.Perm(3) {
		round[modelRegions[i]] = m.report(modelRegions[i])
	}
	return round, true, nil
}

// TestWaitCoversEarlierWrites checks that a wait ends, and never before the last effect of an
// earlier write, however the updates move between the reports.
func TestWaitCoversEarlierWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(600) {
			m := &model{rng: rand.New(rand.NewPCG(seed, 0)), received: map[string][]keyengine.Ref{}, acked: map[link]uint64{}}
			m.write("k", "a", 1+m.rng.IntN(maxSteps), true)
			if seed%3 == 0 { // the key is never at rest
				m.busy = func() { m.write("k", "a", 1, false) }
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			err := Wait(ctx, 0, m.poll)
			cancel()
			if err != nil || slices.ContainsFunc(m.updates, func(u update) bool { return u.earlier }) {
				t.Fatalf("seed %d: Wait returned %v with the updates %+v", seed, err, m.updates)
			}
		}
	})
}

func TestWait(t *testing.T) {
	report := func(pending ...string) *relay.Backlog {
		b := &relay.Backlog{ReceivedAll: true, PendingAll: true, Links: make([]relay.Lag, 1)}
		for _, key := range pending {
			b.Pending = append(b.Pending, relay.PendingKey{Ref: keyengine.Ref{KeyID: key}, To: "a"})
		}
		return b
	}
	noLinks := &relay.Backlog{ReceivedAll: true, PendingAll: true}
	incomplete := &relay.Backlog{ReceivedAll: true, Links: make([]relay.Lag, 1)}
	for name, c := range map[string]struct {
		reports []*relay.Backlog // of Region b; the last one repeats
		rounds  int              // 0 means that the wait must time out
		pauses  bool
	}{
		"at rest":             {[]*relay.Backlog{report()}, 2, false},
		"no report":           {[]*relay.Backlog{nil}, 0, true},
		"no links":            {[]*relay.Backlog{noLinks}, 0, true},
		"an incomplete list":  {[]*relay.Backlog{incomplete}, 0, true},
		"a late report":       {[]*relay.Backlog{nil, report()}, 3, true},
		"a gap":               {[]*relay.Backlog{report(), nil, report()}, 4, true},
		"an earlier write":    {[]*relay.Backlog{report("k")}, 0, true},
		"a later write":       {[]*relay.Backlog{report(), report("k")}, 2, false},
		"earlier, then later": {[]*relay.Backlog{report("k"), report("k", "l"), report("l")}, 4, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began, rounds := time.Now(), 0
			err := Wait(ctx, 0, func(context.Context, Round) (Round, bool, error) {
				rounds++
				return Round{"a": report(), "b": c.reports[min(rounds, len(c.reports))-1]}, true, nil
			})
			if errors.Is(err, context.DeadlineExceeded) {
				rounds = 0
			}
			if paused := time.Since(began) > 0; rounds != c.rounds || paused != c.pauses {
				t.Errorf("%s: %v after %d rounds and %v, want %d rounds", name, err, rounds, time.Since(began), c.rounds)
			}
		})
	}
}

// A new leader counts its deliveries from another origin, so they must not end the old leader's wave.
func TestWaveRestartsAfterGap(t *testing.T) {
	ref := keyengine.Ref{KeyID: "k"}
	round := func(mark, delivered uint64) Round {
		pending := []relay.PendingKey{{Ref: ref, To: "b", Delivered: delivered}}
		return Round{"a": {ReceivedAll: true, PendingAll: true, Mark: mark, Pending: pending}}
	}
	var tr tracker
	tr.observe(round(5, 0))
	tr.observe(round(5, 0))
	tr.skip()
	tr.observe(round(100, 50))
	tr.observe(round(100, 50))
	if done := tr.unconverged[ref].done; done != 0 {
		t.Errorf("%d waves ended without a delivery", done)
	}
}
