package controlapi

import (
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/faultspec"
	"github.com/meridian-kms/meridian/region/fault"
)

// NetworkFault disturbs the traffic between two Regions or nodes. It replaces an earlier fault of
// the same kind, endpoints and direction.
type NetworkFault struct {
	Kind        fault.Kind `json:"kind"`                  // partition, delay, drop or duplicate
	A           string     `json:"a"`                     // a Region, or a node: us-east-1/2, /leader or /follower
	B           string     `json:"b"`                     // like a
	OneWay      bool       `json:"oneWay,omitempty"`      // affect only traffic from a to b
	Latency     string     `json:"latency,omitempty"`     // for delay: the latency to add
	Jitter      string     `json:"jitter,omitempty"`      // for delay: the maximum random deviation from latency
	Probability float64    `json:"probability,omitempty"` // for drop and duplicate: the chance per message
	For         string     `json:"for,omitempty"`         // remove the fault after this duration; default never
}

// rule validates f, a network fault to inject between A and B, and converts it to a rule that begins at now. The
// rule expires after f.For, if that is set.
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
	if err := rule.Validate(); err != nil {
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
	r, a, b, err := s.resolvePair(r, f.A, f.B)
	if err != nil {
		return Fault{}, err
	}
	f.A, f.B = a, b
	rule, err := f.rule(time.Now())
	if err != nil {
		return Fault{}, err
	}
	added := networkFault(rule).withRemoval()

	// Repeating another test's two-way fault with its ends swapped must not change how it is listed.
	active, err := r.cluster.Client().Faults()
	if err != nil {
		return Fault{}, err
	}
	swapped := rule
	swapped.A, swapped.B = rule.B, rule.A
	if !rule.OneWay && slices.Contains(active, swapped) {
		rule = swapped
	}
	return added, r.cluster.AddFault(r.Context(), rule)
}

// resolvePair resolves the two ends of a link to Regions or nodes. It stops at the first error, so
// that a name given twice is not reported twice.
func (s *Server) resolvePair(r request, first, second string) (_ request, a, b string, err error) {
	r, err = s.withRegions(r, first, second)
	if err != nil {
		return r, "", "", err
	}
	a, err = r.cluster.Client().ResolveLeader(r.Context(), first)
	if err != nil {
		return r, "", "", err
	}
	b, err = r.cluster.Client().ResolveLeader(r.Context(), second)
	return r, a, b, err
}

func (s *Server) addPartition(r request, p Partition) (Partition, error) {
	if len(p.Regions) != 2 || p.Regions[0] == p.Regions[1] {
		return p, invalid("regions must list two different Regions")
	}
	partition := NetworkFault{Kind: fault.Partition, A: p.Regions[0], B: p.Regions[1], OneWay: p.OneWay}
	_, err := s.addNetworkFault(r, partition)
	return p, err
}

func partitions(r request) ([]fault.Rule, error) {
	active, err := r.cluster.Client().Faults()
	return slices.DeleteFunc(active, func(f fault.Rule) bool { return f.Kind != fault.Partition }), err
}

func listPartitions(r request, _ none) (Partitions, error) {
	active, err := partitions(r)
	list := []Partition{}
	for _, f := range active {
		list = append(list, Partition{Regions: []string{f.A, f.B}, OneWay: f.OneWay})
	}
	return Partitions{list}, err
}

// removePartitions leaves the other faults on the same links active.
func (s *Server) removePartitions(r request, _ none) (none, error) {
	active, err := partitions(r)
	if err != nil {
		return none{}, err
	}
	if query := r.URL.Query(); query.Has("regions") {
		pair := strings.Split(query.Get("regions"), ",")
		if len(pair) != 2 || slices.Contains(pair, "") {
			return none{}, invalid("regions must name two Regions, such as us-east-1,eu-west-1")
		}
		var a, b string
		r, a, b, err = s.resolvePair(r, pair[0], pair[1])
		if err != nil {
			return none{}, err
		}
		active = slices.DeleteFunc(active, func(f fault.Rule) bool {
			return (f.A != a || f.B != b) && (f.A != b || f.B != a)
		})
	}
	for _, f := range active {
		err = errors.Join(err, r.cluster.RemoveFault(r.Context(), f.ID()))
	}
	return none{}, err
}
