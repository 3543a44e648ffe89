package controlapi

import (
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// NetworkFault disturbs the traffic between two Regions or nodes. It replaces an earlier fault of
// the same kind, endpoints and direction. Each end can be a list with commas, or REGION/majority,
// which injects one fault for each link. A Region then means its nodes that the other end does not name.
type NetworkFault struct {
	Kind        fault.Kind `json:"kind"`                  // partition, delay, drop or duplicate
	A           string     `json:"a"`                     // a Region, a node (us-east-1/2), a role, or a list
	B           string     `json:"b"`                     // like a
	OneWay      bool       `json:"oneWay,omitempty"`      // affect only traffic from a to b
	Latency     string     `json:"latency,omitempty"`     // for delay: the latency to add
	Jitter      string     `json:"jitter,omitempty"`      // for delay: the maximum random deviation from latency
	Probability float64    `json:"probability,omitempty"` // for drop and duplicate: the chance per message
	For         string     `json:"for,omitempty"`         // remove the fault after this duration; default never
}

// rule validates f, a network fault to inject between A and B, and converts it to a rule that begins at now. The
// rule expires after f.For, if that is set, and has the ends as they were written.
func (f NetworkFault) rule(now time.Time) (fault.Rule, error) {
	rule := fault.Rule{Kind: f.Kind, A: f.A, B: f.B, OneWay: f.OneWay, P: f.Probability}
	var lifetime time.Duration
	durations := []struct {
		name, text string
		into       *time.Duration
	}{
		{"latency", f.Latency, &rule.Latency},
		{"jitter", f.Jitter, &rule.Jitter},
		{"for", f.For, &lifetime},
	}
	for _, field := range durations {
		if field.text == "" {
			continue
		}
		const noUpperLimit = math.MaxInt64
		d, err := parseDuration(field.name, field.text, noUpperLimit)
		if err != nil {
			return rule, invalid("%s %.40q must be a positive duration, such as 250ms or 5s", field.name, field.text)
		}
		*field.into = d
	}
	if lifetime > 0 {
		rule.Until = now.Add(lifetime)
	}
	if err := faultspec.ValidateRule(rule); err != nil {
		return rule, invalid("%v", err)
	}
	spec := faultspec.Lookup(string(f.Kind))
	switch {
	case f.For != "" && lifetime == 0:
		return rule, invalid("for must be greater than zero")
	case !spec.Takes("latency") && (f.Latency != "" || f.Jitter != ""):
		return rule, invalid("latency and jitter apply only to the kind delay")
	case !spec.Takes("probability") && f.Probability != 0:
		return rule, invalid("probability applies only to the kinds drop and duplicate")
	}
	return rule, nil
}

func (s *Server) addNetworkFault(r request, f NetworkFault) (Fault, error) {
	if _, err := f.rule(time.Now()); err != nil { // before a Region is started for it
		return Fault{}, err
	}
	r, ends, err := s.expand(r, f.A, f.B)
	if err != nil {
		return Fault{}, err
	}
	for _, link := range ends.Links {
		if err := faultspec.CheckCovers(link[0], link[1], r.cluster.File.NodesOf); err != nil {
			return Fault{}, invalid("%v", err)
		}
	}
	template, err := f.rule(time.Now())
	if err != nil {
		return Fault{}, err
	}
	active, err := r.cluster.Client().Faults()
	if err != nil {
		return Fault{}, err
	}

	rules := ends.Rules(template)
	var links []Fault
	for i, rule := range rules {
		links = append(links, networkFault(rule).withRemoval())
		// Repeating another test's two-way fault with its ends swapped must not change how it is listed.
		swapped := rule
		swapped.A, swapped.B = rule.B, rule.A
		if !rule.OneWay && slices.Contains(active, swapped) {
			rules[i] = swapped
		}
	}
	added := links[0]
	if faultspec.HasList(f.A, f.B) {
		added.Links = links
	}
	return added, r.cluster.AddFaults(r.Context(), rules...)
}

// expand returns the links between the two ends of a network fault, and starts their Regions on demand.
func (s *Server) expand(r request, a, b string) (request, faultspec.Expansion, error) {
	if err := faultspec.CheckEnds(a, b); err != nil {
		return r, faultspec.Expansion{}, invalid("%v", err)
	}
	r, err := s.withRegions(r, faultspec.Members(a, b)...)
	if err != nil {
		return r, faultspec.Expansion{}, err
	}
	r.cluster.Client().AwaitElections(r.Context(), faultspec.Members(a, b)...)
	ends, err := faultspec.Expand(r.Context(), a, b, r.cluster.Client().Resolve)
	if _, ok := errors.AsType[faultspec.EndsError](err); ok {
		err = invalid("%v", err)
	}
	return r, ends, err
}

// healBetween removes the network faults on the links between two ends.
func (s *Server) healBetween(r request, a, b string) error {
	if err := faultspec.CheckHeal(a, b); err != nil {
		return invalid("%v", err)
	}
	return s.removeBetween(r, a, b, func(fault.Rule) bool { return true })
}

// removeBetween removes the selected network faults between two ends. It removes none if an end is a role that may
// have meant another node when one of them was injected.
func (s *Server) removeBetween(r request, a, b string, selected func(fault.Rule) bool) error {
	r, ends, err := s.expand(r, a, b)
	if err != nil {
		return err
	}
	active, err := r.cluster.Client().Faults()
	if err != nil {
		return err
	}
	for _, f := range active {
		if selected(f) && !ends.Joins(f.A, f.B) && faultspec.MayHaveJoined(a, b, f.A, f.B) {
			return errorf(http.StatusConflict, "nothing was healed, because a role may have moved since the %s "+
				"between %s and %s: run `meridian heal %[2]s %[3]s` for that fault, or `meridian heal %s %s` for the "+
				"node that has the role now", f.Kind, f.A, f.B, ends.Links[0][0], ends.Links[0][1])
		}
	}
	matches := func(rule fault.Rule) bool { return selected(rule) && ends.Joins(rule.A, rule.B) }
	return r.cluster.RemoveFaults(r.Context(), matches)
}

func (s *Server) addPartition(r request, p Partition) (Partition, error) {
	if len(p.Regions) != 2 || p.Regions[0] == p.Regions[1] {
		return p, invalid("regions must list two different Regions")
	}
	if faultspec.HasList(p.Regions...) {
		return p, invalid("regions must list two single Regions: for a list at either end, use POST /faults")
	}
	partition := NetworkFault{Kind: fault.Partition, A: p.Regions[0], B: p.Regions[1], OneWay: p.OneWay}
	_, err := s.addNetworkFault(r, partition)
	return p, err
}

func listPartitions(r request, _ none) (Partitions, error) {
	active, err := r.cluster.Client().Faults()
	list := []Partition{}
	for _, f := range active {
		if f.Kind == fault.Partition {
			list = append(list, Partition{Regions: []string{f.A, f.B}, OneWay: f.OneWay})
		}
	}
	return Partitions{list}, err
}

// removePartitions leaves the other faults on the same links active.
func (s *Server) removePartitions(r request, _ none) (none, error) {
	isPartition := func(rule fault.Rule) bool { return rule.Kind == fault.Partition }
	query := r.URL.Query()
	if !query.Has("regions") {
		return none{}, r.cluster.RemoveFaults(r.Context(), isPartition)
	}
	pair := strings.Split(query.Get("regions"), ",")
	if len(pair) != 2 || slices.Contains(pair, "") || faultspec.HasList(pair...) {
		return none{}, invalid("regions must name two Regions, such as us-east-1,eu-west-1")
	}
	return none{}, s.removeBetween(r, pair[0], pair[1], isPartition)
}
