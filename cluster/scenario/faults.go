package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// This file parses the steps that inject faults. A test of package chaos compares them with its table.

// scheduleOnly lists the faults of chaos schedules that no backend of scenarios can inject.
var scheduleOnly = [...]string{
	"swizzle", "roll", "replace", "add", "remove", "rotate", "move-primary",
	"outage", "latency", "throttle", "error", "lost-response",
	"power-loss", "slow-disk", "hung-disk", "full-disk", "failing-disk", "corrupt", "skew",
	"starve", "clog", "divide", "reelect", "lose-region", "converge",
}

// respell translates a fault from the words of a chaos schedule to those of a scenario. It returns other
// steps unchanged.
func respell(verb string, words []string) (string, []string) {
	has := func(i int, keyword string) bool { return len(words) == i+2 && words[i] == keyword }
	arrow := 0
	if slices.Contains(words, "->") {
		arrow = 1
	}
	switch {
	case verb == "cut":
		return "partition", words
	case verb == "one-way" && len(words) > 1 && arrow == 0:
		return "partition", slices.Concat(words[:1], []string{"->"}, words[1:])
	case verb == "one-way":
		return "partition", words
	case verb == "wipe-broker":
		return "wipe", slices.Concat([]string{"broker"}, words)
	case verb == "clock" && has(0, "ahead"):
		return verb, []string{"advance", words[1]}
	case verb == "lag" && has(0, "by"):
		return verb, []string{"all", words[1]}
	case verb == "delay" && has(2+arrow, "by"), (verb == "drop" || verb == "duplicate") && has(2+arrow, "p"):
		return verb, slices.Concat(words[:2+arrow], words[3+arrow:])
	}
	return verb, words
}

// checkFaultStep rejects what only a chaos schedule can express.
func checkFaultStep(verb string, words []string) error {
	if slices.Contains(scheduleOnly[:], verb) {
		return fmt.Errorf("scenarios cannot inject the fault %s: use a schedule of `meridian chaos`", verb)
	}
	undo := map[string]string{
		"partition": "heal", "isolate": "heal", "delay": "heal", "drop": "heal", "duplicate": "heal",
		"kill": "start", "pause": "resume",
	}[verb]
	if n := len(words); undo != "" && n > 2 && words[n-2] == "for" {
		return fmt.Errorf("in a scenario, a fault lasts until a later `%s` step: remove `for %s`", undo, words[n-1])
	}
	return nil
}

// parseIsolate parses "isolate TARGET" into partitions from every Region, for a node including its own.
func (p *parser) parseIsolate(words []string) (action, error) {
	if len(words) != 1 {
		return nil, errors.New("usage: isolate NODE|REGION")
	}
	target := words[0]
	own, _, isNode := strings.Cut(target, "/")
	regions := slices.DeleteFunc(slices.Clone(p.s.Regions), func(region string) bool { return region == own })
	if isNode {
		regions = append(regions, own) // last, because it changes which node REGION/leader means
	}
	a := &isolateAction{target: target}
	for _, region := range regions {
		a.faults = append(a.faults, world.Fault{Kind: world.Partition, From: target, To: region})
	}
	return a, p.checkPlace(target)
}

// parseFault parses "partition A B", "delay A B DURATION", "drop A B PROBABILITY", "duplicate A B
// PROBABILITY" or "flap A B COUNT". With "A -> B", the fault affects one direction.
func (p *parser) parseFault(verb string, words []string) (action, error) {
	f := world.Fault{Kind: world.FaultKind(verb)}
	if len(words) > 1 && words[1] == "->" {
		f.OneWay = true
		words = slices.Delete(slices.Clone(words), 1, 2)
	}
	want := 3
	if verb == "partition" {
		want = 2
	}
	if len(words) != want {
		return nil, errors.New("usage: partition A B, delay A B 2s, drop A B 0.3, duplicate A B 0.3 or flap A B 5; " +
			"use A -> B for one direction")
	}
	f.From, f.To = words[0], words[1]
	if err := errors.Join(p.checkPlace(f.From), p.checkPlace(f.To)); err != nil {
		return nil, err
	}
	var err error
	switch verb {
	case "delay":
		f.Latency, err = parseDuration(words[2])
	case "drop", "duplicate":
		f.P, err = strconv.ParseFloat(words[2], 64)
		if err != nil || !(f.P > 0 && f.P <= 1) {
			err = fmt.Errorf("invalid probability %q: must be greater than 0 and at most 1", words[2])
		}
	case "flap":
		f.Kind = world.Partition
		n, err := strconv.Atoi(words[2])
		if err != nil || n < 1 || n > maxRepeat {
			return nil, fmt.Errorf("invalid count %q: must be 1 to %d", words[2], maxRepeat)
		}
		return &flapAction{f, n}, nil
	}
	return &faultAction{f}, err
}

func (p *parser) parseHeal(words []string) (action, error) {
	switch len(words) {
	case 0:
		return &healAction{}, nil
	case 2:
		return &healAction{words[0], words[1]}, errors.Join(p.checkPlace(words[0]), p.checkPlace(words[1]))
	}
	return nil, errors.New("usage: heal, or heal A B")
}
