package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

type (
	// processAction kills, stops, starts, restarts, pauses or resumes node processes.
	processAction struct {
		act     world.Act
		targets []string
	}
	// healAction removes the network faults between from and to, or all faults if both are empty.
	healAction struct{ from, to string }
	// wipeAction drops all messages in flight between Regions.
	wipeAction struct{}
	// advanceAction moves every Region's clock forward by d.
	advanceAction struct {
		d    time.Duration
		text string // d as it was written
	}
	// repeatAction runs its nested steps a fixed number of times.
	repeatAction struct {
		times int
		steps []step
	}
)

// faultAction injects a network fault.
type faultAction struct{ fault world.Fault }

func (f *faultAction) needs() []world.Feature { return linkFeature(f.fault) }

func (f *faultAction) run(ctx context.Context, r *runner) error {
	if err := r.checkCovers(f.fault); err != nil {
		return err
	}
	r.warnOfOneWay(f.fault)
	return r.inject(ctx, f.fault)
}

// checkCovers rejects a fault that would do nothing on the backend.
func (r *runner) checkCovers(f world.Fault) error {
	return faultspec.CheckCovers(r.expand(f.From), r.expand(f.To), r.backend.Nodes)
}

func (r *runner) inject(ctx context.Context, f world.Fault) error {
	f.From, f.To = r.expand(f.From), r.expand(f.To)
	return r.backend.Fault(ctx, f)
}

// linkFeature returns the backend features that a fault requires, which depend on whether its links
// are inside a Region or between Regions. A list can have both kinds.
func linkFeature(f world.Fault) (features []world.Feature) {
	inside, between := faultspec.LinkScopes(f.From, f.To)
	if inside {
		features = append(features, world.IntraRegionFaults)
	}
	if inside && f.Kind != world.Partition {
		features = append(features, world.NodeMessages)
	}
	if between {
		features = append(features, world.InterRegionFaults)
	}
	return features
}

// isolateAction partitions a node or Region from all others.
type isolateAction struct {
	target string
	faults []world.Fault
}

func (a *isolateAction) needs() (all []world.Feature) {
	for _, f := range a.faults {
		all = append(all, linkFeature(f)...)
	}
	return all
}

func (a *isolateAction) run(ctx context.Context, r *runner) error {
	if len(a.faults) == 1 { // otherwise, one of them is between Regions
		if err := r.checkCovers(a.faults[0]); err != nil {
			return err
		}
	}
	for _, f := range a.faults {
		if err := r.inject(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// flapAction repeatedly partitions and heals a network link.
type flapAction struct {
	fault world.Fault
	times int
}

// flapTime is how long a flapping link stays down, and then up, in each cycle.
const flapTime = 300 * time.Millisecond

func (f *flapAction) needs() []world.Feature { return linkFeature(f.fault) }

func (f *flapAction) run(ctx context.Context, r *runner) error {
	if err := r.checkCovers(f.fault); err != nil {
		return err
	}
	r.warnOfOneWay(f.fault)
	for range f.times {
		if err := r.inject(ctx, f.fault); err != nil {
			return err
		}
		if err := r.sleep(ctx, flapTime); err != nil {
			return err
		}
		if err := r.backend.Heal(ctx, r.expand(f.fault.From), r.expand(f.fault.To)); err != nil {
			return err
		}
		if err := r.sleep(ctx, flapTime); err != nil {
			return err
		}
	}
	return nil
}

func (*healAction) needs() []world.Feature { return []world.Feature{world.InterRegionFaults} }

func (h *healAction) run(ctx context.Context, r *runner) error {
	return r.backend.Heal(ctx, r.expand(h.from), r.expand(h.to))
}

func (*wipeAction) needs() []world.Feature { return []world.Feature{world.Brokers} }

func (*wipeAction) run(ctx context.Context, r *runner) error { return r.backend.WipeBroker(ctx) }

func (p *processAction) needs() []world.Feature {
	if p.act == world.Pause || p.act == world.Resume {
		return []world.Feature{world.ProcessPauses}
	}
	return []world.Feature{world.Processes}
}

func (p *processAction) run(ctx context.Context, r *runner) error {
	for _, target := range p.targets {
		if noderole.Of(target) == noderole.Leader && (p.act == world.Start || p.act == world.Resume) {
			r.hints = append(r.hints, "the current leader is already running: to bring back a former one, "+
				"write `save $old = "+target+"` before its fault")
		}
	}
	return r.backend.Act(ctx, p.act, r.expandAll(p.targets)...)
}

func (*advanceAction) needs() []world.Feature { return []world.Feature{world.Clock} }

func (a *advanceAction) run(ctx context.Context, r *runner) error { return r.backend.Advance(ctx, a.d) }

func (a *repeatAction) needs() []world.Feature { return needsOf(a.steps) }

func needsOf(steps []step) (all []world.Feature) {
	for _, st := range steps {
		all = append(all, st.action.needs()...)
	}
	return all
}

func (a *repeatAction) run(ctx context.Context, r *runner) error {
	for range a.times {
		if err := r.runSteps(ctx, a.steps); err != nil {
			return err
		}
	}
	return nil
}

// meanwhileAction decrypts saved ciphertexts continuously while its nested steps run. It fails if
// any decryption fails.
type meanwhileAction struct {
	ciphertexts []string
	places      []string
	steps       []step
}

func (m *meanwhileAction) needs() []world.Feature { return needsOf(m.steps) }

// run runs the block's steps while it repeatedly decrypts the saved ciphertexts in the background, in each of the
// block's Regions or nodes (places). It fails if any decryption did, or if there was none.
func (m *meanwhileAction) run(ctx context.Context, r *runner) error {
	var ciphertexts []savedCiphertext
	for _, name := range m.ciphertexts {
		s, err := r.ciphertext(name)
		if err != nil {
			return err
		}
		ciphertexts = append(ciphertexts, s)
	}
	places := r.expandAll(m.places) // now, because the block's steps write variables concurrently
	var tally decryptTally
	decryptAll := func(ctx context.Context) {
		for i, s := range ciphertexts {
			for _, place := range places {
				failure, err := s.decrypt(ctx, r.backend, place)
				if ctx.Err() != nil { // an interrupted decryption does not count
					return
				}
				if err != nil {
					failure = err.Error()
				}
				tally.add(r, m.ciphertexts[i], place, failure)
			}
		}
	}
	stop := r.backend.Meanwhile(ctx, decryptAll) // calls it again and again until stop
	err := r.runSteps(ctx, m.steps)
	stop()
	tally.mu.Lock()
	defer tally.mu.Unlock()
	r.decrypts += tally.tries // the total for the report
	switch {
	case err != nil:
		return err
	case tally.failures > 0:
		got := fmt.Sprintf("%d of %d decryptions failed; first failure: %s", tally.failures, tally.tries, tally.first)
		return &mismatchError{want: "every decryption to succeed", got: got}
	case tally.tries == 0:
		return &mismatchError{want: "at least one decryption during the meanwhile block", got: "no decryptions"}
	}
	return nil
}

// decryptTally counts the background decryptions of a meanwhile block.
type decryptTally struct {
	mu       sync.Mutex
	tries    int
	failures int
	first    string // describes the first failure
}

// add counts one decryption of the named ciphertext in a Region or node. failure is empty if it succeeded.
func (t *decryptTally) add(r *runner, name, place, failure string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tries++
	if failure == "" {
		return
	}
	t.failures++
	if t.first == "" {
		t.first = fmt.Sprintf("%s in %s at %s: %s", name, place, formatSeconds(r.backend.Now()-r.start), failure)
	}
}

// sleepAction lets time pass.
type sleepAction struct{ d time.Duration }

func (*sleepAction) needs() []world.Feature { return nil }

func (a *sleepAction) run(ctx context.Context, r *runner) error { return r.sleep(ctx, a.d) }

// sleep lets the backend run for at least d of its own, possibly virtual, time.
func (r *runner) sleep(ctx context.Context, d time.Duration) error {
	for until := r.backend.Now() + d; r.backend.Now() < until; {
		if err := r.runInterval(ctx); err != nil {
			return err
		}
	}
	return nil
}
