package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// parseFault parses a step that injects or ends a fault. words begins with the step's first word.
func (p *parser) parseFault(words []string) (action, error) {
	words, err := faultspec.Split(strings.Join(words, " ")) // a command has the quotes and comments of a shell
	if err != nil {
		return nil, err
	}
	f, err := faultspec.Parse(words, faultspec.Scenario)
	if err != nil && isThrottle(words) {
		return nil, fmt.Errorf("%w. A scenario has no request quotas: to get them, run `meridian throttle aws` on "+
			"your cluster, and then the scenario with --world cluster", err)
	}
	if err != nil {
		return nil, err
	}
	for i, target := range f.Targets {
		f.Targets[i] = p.placeOf(target)
		if f.Spec.TakesLists() {
			f.Targets[i] = mapMembers(target, p.placeOf)
		}
	}
	if f.Spec.Name == "heal" && len(f.Targets) == 1 {
		return nil, errors.New("usage: heal, or heal A B")
	}
	if err := p.checkFault(f); err != nil {
		return nil, err
	}
	if f.Spec.Network != "" {
		p.faultLinks = append(p.faultLinks, faultspec.Key(f.Targets[0], f.Targets[1]))
	}
	if f.Spec.Network != "" {
		return &faultAction{networkFault(f)}, nil
	}
	switch name := f.Spec.Name; name {
	case "kill", "stop", "start", "restart", "pause", "resume":
		return &processAction{world.Act(name), f.Targets}, nil
	case "isolate":
		return p.newIsolate(f), nil
	case "flap":
		return newFlap(f)
	case "heal":
		return p.newHeal(f.Targets)
	case "wipe-broker":
		return &wipeAction{}, nil
	case "clock":
		return &advanceAction{d: f.Values.Duration("by"), text: f.Values["by"]}, nil
	case "lag":
		return p.newLag(f)
	case "sync pause", "sync resume":
		a := &syncAction{pause: name == "sync pause"}
		if len(f.Targets) == 0 {
			return a, nil
		}
		a.region = f.Targets[0]
		return a, p.checkRegion(a.region)
	}
	return nil, fmt.Errorf("no backend can inject %s", f.Spec.Spelling())
}

// isThrottle reports whether a step is the command throttle, or a schedule's rule of that name.
func isThrottle(words []string) bool {
	if len(words) > 0 && words[0] == "meridian" {
		words = words[1:]
	}
	return len(words) > 0 && words[0] == "throttle"
}

// checkFault checks a fault's targets and durations against the limits of a scenario.
func (p *parser) checkFault(f faultspec.Fault) error {
	if err := p.checkTargets(f); err != nil {
		return err
	}
	expires := f.Spec.Network != "" || f.Spec.Name == "isolate"
	longest := max(f.For, f.Values.Duration("latency"), f.Values.Duration("by"))
	switch {
	case f.For != 0 && !f.Spec.Timed:
		return fmt.Errorf("%s takes no duration: remove --for", f.Spec.Spelling())
	case f.For != 0 && !expires:
		return faultspec.OnlyIn(faultspec.Schedule, f.Spec.Spelling()+" with --for")
	case longest > maxDuration:
		return fmt.Errorf("invalid duration %v: must be at most 20 years", longest)
	}
	return nil
}

func (p *parser) checkTargets(f faultspec.Fault) error {
	if f.Spec.TakesLists() && faultspec.HasList(f.Targets...) {
		_, err := faultspec.Expand(context.Background(), f.Targets[0], f.Targets[1], p.resolveStatically)
		return err
	}
	check := p.checkPlace
	if f.Spec.Targets.Forms&faultspec.Majority != 0 {
		check = p.checkTarget
	}
	for i, target := range f.Targets {
		if err := check(target); err != nil {
			return err
		}
		if noderole.Of(target) == noderole.Follower && slices.Contains(f.Targets[:i], target) {
			return fmt.Errorf("%s means the same node both times: it moves on only once that node is down", target)
		}
	}
	return nil
}

// resolveStatically is a [faultspec.Resolver] for the time before the run. A role or variable stands for itself.
func (p *parser) resolveStatically(_ context.Context, target string) (nodes []string, _ error) {
	if faultspec.FormOf(target) != faultspec.Region {
		return []string{target}, p.checkTarget(target)
	}
	for i := range p.s.Nodes {
		nodes = append(nodes, fmt.Sprint(target, "/", i+1))
	}
	return nodes, p.checkTarget(target)
}

func networkFault(f faultspec.Fault) world.Fault {
	rule := f.NetworkRule()
	return world.Fault{
		Kind:    world.FaultKind(rule.Kind),
		From:    rule.A,
		To:      rule.B,
		OneWay:  rule.OneWay,
		Latency: rule.Latency,
		Jitter:  rule.Jitter,
		P:       rule.P,
		For:     f.For,
	}
}

// newIsolate returns partitions from every Region, for a node including its own.
func (p *parser) newIsolate(f faultspec.Fault) action {
	target := f.Targets[0]
	own, _, isNode := strings.Cut(target, "/")
	regions := slices.DeleteFunc(slices.Clone(p.s.Regions), func(region string) bool { return region == own })
	if isNode {
		regions = append(regions, own) // last, because it changes which node REGION/leader means
	}
	a := &isolateAction{target: target}
	for _, region := range regions {
		a.faults = append(a.faults, world.Fault{Kind: world.Partition, From: target, To: region, For: f.For})
	}
	return a
}

func newFlap(f faultspec.Fault) (action, error) {
	a := &flapAction{fault: networkFault(f), times: f.Values.Int("count")}
	a.fault.Kind = world.Partition
	if a.times > maxRepeat {
		return nil, fmt.Errorf("invalid count %d: must be 1 to %d", a.times, maxRepeat)
	}
	// After an election, the end of a cycle would heal the link of another node.
	for _, target := range f.Targets {
		if role := noderole.Of(target); role != "" {
			err := faultspec.OnlyIn(faultspec.Schedule, "flap with REGION/"+role)
			return nil, fmt.Errorf("%w: write `save $node = %s` first, and flap $node", err, target)
		}
	}
	return a, nil
}

// newHeal accepts roles in a list only as the name of an earlier fault; see [faultspec.CheckHeal].
func (p *parser) newHeal(ends []string) (action, error) {
	if len(ends) == 0 {
		return &healAction{}, nil
	}
	a, b := ends[0], ends[1]
	if faultspec.CheckHeal(a, b) != nil && !slices.Contains(p.faultLinks, faultspec.Key(a, b)) {
		return nil, errors.New("no earlier fault has these roles, which an election moves: " +
			"write the ends as that fault did, name the nodes, or write heal alone")
	}
	return &healAction{a, b}, nil
}

func (p *parser) newLag(f faultspec.Fault) (action, error) {
	lag, err := f.Lag()
	if lag.Link.From != "" {
		err = errors.Join(err, p.checkRegion(lag.Link.From), p.checkRegion(lag.Link.To))
	}
	return &lagAction{lag}, err
}
