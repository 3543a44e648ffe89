package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lagAction configures replication delays.
type lagAction struct{ faultspec.Lag }

func (*lagAction) needs() []world.Feature { return []world.Feature{world.LagProfiles} }

func (l *lagAction) run(ctx context.Context, r *runner) error {
	r.lag = l.Apply(*r.currentLag())
	r.lagSet = true
	return r.backend.SetLag(ctx, r.lag)
}

// currentLag returns the lag profile that this scenario last set, or a profile without delays if it
// has set none.
func (r *runner) currentLag() *lagprofile.Profile {
	if !r.lagSet {
		return &lagprofile.Profile{Name: "scenario", Seed: 1}
	}
	return &r.lag
}

// syncAction pauses or resumes a Region's replication. An empty region means all Regions.
type syncAction struct {
	region string
	pause  bool
}

func (*syncAction) needs() []world.Feature { return []world.Feature{world.SyncPauses} }

func (s *syncAction) run(ctx context.Context, r *runner) error {
	return r.backend.PauseSync(ctx, s.region, s.pause)
}

// checkRegion returns an error unless name is one of the scenario's Regions.
func (p *parser) checkRegion(name string) error {
	if slices.Contains(p.s.Regions, name) {
		return nil
	}
	err := language.Unknown("Region", name, p.s.Regions)
	if !regionPattern.MatchString(name) {
		return err
	}
	return fmt.Errorf("%w (%s)", err, p.s.regionHint(name))
}

// fenceAction fences a Region, declaring it permanently lost.
type fenceAction struct {
	region string
	operatorOptions
}

// promoteAction force-promotes a replica key to primary without the old primary's consent.
type promoteAction struct {
	key, region string
	operatorOptions
}

// operatorOptions holds the optional suffix, "by force" or "is refused", of a "fence" or
// "force-promote" step.
type operatorOptions struct {
	force        bool // proceed even if the supposedly lost Region responds
	wantRejected bool // the step expects the command to be rejected
}

// parse parses the optional suffix "by force" or "is refused".
func (o *operatorOptions) parse(words []string) error {
	switch {
	case len(words) == 0:
		return nil
	case len(words) == 2 && words[0] == "by" && words[1] == "force":
		o.force = true
		return nil
	case len(words) == 2 && words[0] == "is" && words[1] == "refused":
		o.wantRejected = true
		return nil
	}
	return fmt.Errorf("unexpected words %q: expected %q or %q", words, "by force", "is refused")
}

// checkResult checks that the operator command succeeded or was rejected, whichever the step
// expects. Backend failures are returned unchanged.
func (o *operatorOptions) checkResult(err error) error {
	var rejection *world.RejectedError
	switch rejected := errors.As(err, &rejection); {
	case rejected && !o.wantRejected:
		return &mismatchError{want: "the command to succeed", got: "rejection: " + rejection.Reason}
	case err == nil && o.wantRejected:
		return &mismatchError{want: "the command to be rejected", got: "the command succeeded"}
	case rejected:
		return nil
	}
	return err
}

func (*fenceAction) needs() []world.Feature { return []world.Feature{world.Fencing} }

func (f *fenceAction) run(ctx context.Context, r *runner) error {
	return f.checkResult(r.backend.FenceLost(ctx, f.region, f.force))
}

func (*promoteAction) needs() []world.Feature { return []world.Feature{world.Promoting} }

func (a *promoteAction) run(ctx context.Context, r *runner) error {
	id, ok := r.vars[a.key].(string)
	if !ok {
		return fmt.Errorf("variable %s does not hold a key ID", a.key)
	}
	account := r.accountOf(a.key)
	if account == "" {
		account = "000000000000"
	}
	return a.checkResult(r.backend.ForcePromote(ctx, account, id, a.region, a.force))
}

// parseFence parses "fence REGION [by force | is refused]".
func (p *parser) parseFence(words []string) (action, error) {
	if len(words) < 1 {
		return nil, errors.New("usage: fence REGION [by force | is refused]")
	}
	f := &fenceAction{region: words[0]}
	return f, errors.Join(p.checkRegion(f.region), f.parse(words[1:]))
}

// parsePromote parses "force-promote $key in REGION [by force | is refused]".
func (p *parser) parsePromote(words []string) (action, error) {
	if len(words) < 3 || words[1] != "in" {
		return nil, errors.New("usage: force-promote $key in REGION [by force | is refused]")
	}
	f := &promoteAction{key: words[0], region: words[2]}
	return f, errors.Join(p.checkVariable(f.key), p.checkRegion(f.region), f.parse(words[3:]))
}
