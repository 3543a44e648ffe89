package faultspec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// A Fault is a kind of fault with its targets and parameters.
type Fault struct {
	Spec    *Spec
	Targets []string
	Values  Values
	For     time.Duration // 0 if it has no duration
}

// String returns the short form of the fault, such as "delay A B by 2s for 5s". Printed schedules and replay
// files have this text, and it seeds a fault's random choices, so it must not change.
func (f Fault) String() string {
	words := append([]string{f.Spec.Name}, f.Targets...)
	for _, p := range f.Spec.Params {
		value := quote(f.Values[p.Name])
		switch {
		case value == "":
		case p.keyword != "":
			words = append(words, p.keyword, value)
		case p.noFlag:
			words = append(words, value)
		case p.Type == Switch:
			words = append(words, "--"+p.Name)
		default:
			words = append(words, "--"+p.Name, value)
		}
	}
	if f.For > 0 {
		words = append(words, "for", f.For.String())
	}
	return strings.Join(words, " ")
}

// Validate checks the number of targets and the parameters of a fault that is written in the given place. The
// targets' names and the duration are left to the caller.
func (f Fault) Validate(where Where) error {
	s := f.Spec
	if n := len(f.Targets); n < s.Targets.Min || n > s.Targets.Max {
		nearest := min(max(n, s.Targets.Min), s.Targets.Max)
		return s.usageError("takes %d target(s), not %d", nearest, n)
	}
	if err := noderole.CheckCommand(s.Name, f.Targets...); err != nil {
		return err
	}
	if s.TakesLists() && len(f.Targets) == 2 {
		if err := CheckEnds(f.Targets[0], f.Targets[1]); err != nil {
			return err
		}
	}
	for _, p := range s.Params {
		given := f.Values.Has(p.Name)
		switch {
		case given && !p.availableIn(where):
			return OnlyIn(p.only, s.Spelling()+" with --"+p.Name)
		case given:
			if err := p.check(f.Values[p.Name], where); err != nil {
				return err
			}
		case p.Required && p.noFlag:
			return s.usageError("needs a value")
		case p.Required && p.availableIn(where):
			return s.usageError("needs --%s", p.Name)
		}
	}
	switch {
	case s.IsRule:
		rule := f.Rule()
		return rule.Validate()
	case s.Name == "lag":
		_, err := f.Lag()
		return err
	case f.Values.Duration("jitter") > f.Values.Duration("latency"):
		return errors.New("--jitter must be at most --latency")
	}
	return nil
}

// usageError returns an error that begins with the kind's name, and ends with its synopsis.
func (s *Spec) usageError(format string, args ...any) error {
	return fmt.Errorf("%s %s; usage: %s", s.Spelling(), fmt.Sprintf(format, args...), s.Usage())
}

// NetworkRule returns the rule of a fault between two targets, without an expiry. Its ends are as they were written.
func (f Fault) NetworkRule() fault.Rule {
	return fault.Rule{
		Kind:    f.Spec.Network,
		A:       f.Targets[0],
		B:       f.Targets[1],
		OneWay:  f.Values.Has("one-way") || f.Spec.Name == "one-way",
		Latency: f.Values.Duration("latency"),
		Jitter:  f.Values.Duration("jitter"),
		P:       f.Values.Float("probability"),
	}
}

// ValidateRule is like [fault.Rule.Validate] for a rule whose ends may be lists.
func ValidateRule(r fault.Rule) error {
	if err := CheckEnds(r.A, r.B); err != nil {
		return err
	}
	r.A, r.B = Members(r.A)[0], Members(r.B)[0] // Expand resolves the other members
	return r.Validate()
}

// Rule returns the fault rule of a kind with IsRule, without an expiry.
func (f Fault) Rule() rules.Rule {
	v := f.Values
	seed, _ := strconv.ParseUint(v["seed"], 10, 64) // 0 if it is not set
	return rules.Rule{
		Effect:      rules.Effect(f.Spec.Name),
		Region:      strings.Join(f.Targets, ","),
		Operation:   v["operation"],
		Account:     v["account"],
		Caller:      v["caller"],
		Key:         v["key"],
		Skip:        v.Int("skip"),
		Count:       v.Int("count"),
		Probability: rules.Probability(v.Float("probability")),
		Seed:        seed,
		Attempts:    v["attempts"],
		Error:       v["error"],
		Message:     v["message"],
		Latency:     rules.Delay(v["latency"]),
		Mode:        v["mode"],
	}
}

// A Lag replaces the lag profile with Preset or, if that is nil, changes one delay in it.
type Lag struct {
	Preset  *lagprofile.Profile
	Link    lagprofile.Link // empty means all links
	OneWay  bool
	Class   lagprofile.Class // empty means all classes of delay between Regions
	Latency time.Duration
}

// Apply returns the profile that results from the active one.
func (l Lag) Apply(active lagprofile.Profile) lagprofile.Profile {
	if l.Preset != nil {
		return *l.Preset
	}
	return active.With(l.Link, !l.OneWay, l.Class, lagprofile.Fixed(l.Latency))
}

// Lag returns the change that a fault of the kind lag makes.
func (f Fault) Lag() (Lag, error) {
	v := f.Values
	if v.Has("profile") && len(v) == 1 {
		return presetLag(v["profile"])
	}
	if v.Has("profile") || !v.Has("latency") {
		return Lag{}, f.Spec.usageError("takes either a profile or --latency")
	}
	l := Lag{OneWay: v.Has("one-way"), Latency: v.Duration("latency")}
	if v["class"] != allClasses {
		l.Class = lagprofile.Class(v["class"])
	}
	ends := strings.Split(v["link"], ",")
	switch {
	case l.Latency > lagprofile.MaxDelay:
		return l, fmt.Errorf("lag of %v exceeds the maximum of %v", l.Latency, lagprofile.MaxDelay)
	case !v.Has("link"):
		return l, nil
	case len(ends) != 2 || slices.Contains(ends, ""):
		return l, errors.New("--link takes two Regions, such as us-east-1,eu-west-1")
	case slices.Contains(lagprofile.LocalClasses(), l.Class):
		return l, fmt.Errorf("lag class %s applies within a Region, not to a link: remove the Region names", l.Class)
	}
	l.Link = lagprofile.Link{From: ends[0], To: ends[1]}
	return l, nil
}

// presetLag reads no files, because a scenario or a saved schedule must mean the same on every machine.
func presetLag(name string) (Lag, error) {
	if strings.ContainsAny(name, "./") {
		return Lag{}, OnlyIn(Command, "lag set with a file")
	}
	preset, err := lagprofile.Preset(name)
	if err != nil {
		names := lagprofile.Presets()
		return Lag{}, fmt.Errorf("unknown lag profile %.60q; valid values: %s%s",
			name, strings.Join(names, ", "), typo.Hint(name, names))
	}
	return Lag{Preset: &preset}, nil
}
