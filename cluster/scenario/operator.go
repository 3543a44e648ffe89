package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lagAction configures replication delays. It either activates a preset lag profile or, if change
// is set, modifies one delay in the current profile.
type lagAction struct {
	preset lagprofile.Profile
	link   lagprofile.Link
	oneWay bool
	class  lagprofile.Class // empty means all classes of update
	delay  lagprofile.Dist
	change bool
}

func (*lagAction) needs() []world.Feature { return []world.Feature{world.Lags} }

func (l *lagAction) run(ctx context.Context, r *runner) error {
	if l.change {
		r.lag = r.currentLag().With(l.link, !l.oneWay, l.class, l.delay)
	} else {
		r.lag = l.preset
	}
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

// parseLag parses a step that configures replication delays. "lag PROFILE" selects a preset. "lag
// CLASS|all DURATION [A B | A -> B]" changes the delay of a class of updates in the current profile:
// everywhere, between Regions A and B, or only from A to B.
func (p *parser) parseLag(words []string) (action, error) {
	errUsage := errors.New("usage: lag aws-like, lag material 30s, lag all 5s A B, or lag status 5s A -> B")
	if len(words) == 1 {
		preset, err := lagprofile.Preset(words[0])
		if err != nil {
			return nil, language.Unknown("lag profile", words[0], lagprofile.Presets())
		}
		return &lagAction{preset: preset}, nil
	}
	everywhere := len(words) == 2 // CLASS DURATION
	bothWays := len(words) == 4   // CLASS DURATION A B
	oneWay := len(words) == 5     // CLASS DURATION A -> B
	if !everywhere && !bothWays && !oneWay {
		return nil, errUsage
	}
	class, err := parseLagClass(words[0])
	if err != nil {
		return nil, err
	}
	l := &lagAction{class: class, change: true} // modifies the current profile instead of replacing it
	var d time.Duration
	if words[1] != "0s" { // parseDuration rejects zero
		if d, err = parseDuration(words[1]); err != nil {
			return nil, err
		}
	}
	if !everywhere && slices.Contains(lagprofile.LocalClasses(), l.class) {
		return nil, fmt.Errorf("lag class %s applies within a Region, not to a link: remove the Region names", l.class)
	}
	if d > lagprofile.MaxDelay {
		return nil, fmt.Errorf("lag of %v exceeds the maximum of %v", d, lagprofile.MaxDelay)
	}
	l.delay = lagprofile.Fixed(d)
	switch {
	case bothWays:
		l.link = lagprofile.Link{From: words[2], To: words[3]}
	case oneWay:
		if words[3] != "->" {
			return nil, errUsage
		}
		l.link, l.oneWay = lagprofile.Link{From: words[2], To: words[4]}, true
	default:
		return l, nil
	}
	return l, errors.Join(p.checkRegion(l.link.From), p.checkRegion(l.link.To))
}

// parseLagClass parses the name of a lag class. It returns the empty class for "all".
func parseLagClass(word string) (lagprofile.Class, error) {
	names := []string{"all"}
	for _, c := range slices.Concat(lagprofile.Classes(), lagprofile.LocalClasses()) {
		names = append(names, string(c))
	}
	switch {
	case word == "all":
		return "", nil
	case !slices.Contains(names, word):
		return "", language.Unknown("class", word, names)
	}
	return lagprofile.Class(word), nil
}

// syncAction pauses or resumes a Region's replication. An empty region means all Regions.
type syncAction struct {
	region string
	pause  bool
}

func (*syncAction) needs() []world.Feature { return []world.Feature{world.Syncs} }

func (s *syncAction) run(ctx context.Context, r *runner) error {
	return r.backend.PauseSync(ctx, s.region, s.pause)
}

// parseSync parses "sync pause|resume [REGION]".
func (p *parser) parseSync(words []string) (action, error) {
	if len(words) < 1 || len(words) > 2 || (words[0] != "pause" && words[0] != "resume") {
		return nil, errors.New("usage: sync pause [REGION], or sync resume [REGION]")
	}
	s := &syncAction{pause: words[0] == "pause"}
	if len(words) == 1 {
		return s, nil
	}
	s.region = words[1]
	return s, p.checkRegion(s.region)
}

// checkRegion returns an error unless name is one of the scenario's Regions.
func (p *parser) checkRegion(name string) error {
	if !slices.Contains(p.s.Regions, name) {
		return language.Unknown("Region", name, p.s.Regions)
	}
	return nil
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

func (f *promoteAction) run(ctx context.Context, r *runner) error {
	id, ok := r.vars[f.key].(string)
	if !ok {
		return fmt.Errorf("variable %s does not hold a key ID", f.key)
	}
	account := r.accountOf(f.key)
	if account == "" {
		account = "000000000000"
	}
	return f.checkResult(r.backend.ForcePromote(ctx, account, id, f.region, f.force))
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
