package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Upper bounds on a fault's start time or duration, and on a clock jump.
const (
	maxAt   = 7 * 24 * time.Hour
	maxJump = 400 * 24 * time.Hour
)

// A Fault is one scheduled failure to inject, such as killing a node or partitioning two Regions.
type Fault struct {
	At       time.Duration `json:"atNanos"`            // offset from the start of the load
	For      time.Duration `json:"forNanos,omitempty"` // duration; 0 for one-shot faults
	Kind     Kind          `json:"kind"`
	Places   []string      `json:"places,omitempty"`
	By       time.Duration `json:"byNanos,omitempty"` // added latency, or size of a clock jump
	P        float64       `json:"p,omitempty"`
	Mode     string        `json:"mode,omitempty"`     // of an outage, as in a fault rule
	Attempts string        `json:"attempts,omitempty"` // as in a fault rule
	File     string        `json:"file,omitempty"`     // the kind of file to corrupt
	Count    int           `json:"count,omitempty"`    // the most requests to fail, as in a fault rule
}

// String formats the fault in schedule file syntax, without its start time.
func (f Fault) String() string {
	words := append([]string{string(f.Kind)}, f.Places...)
	for _, a := range f.spec().arguments {
		if value := a.format(f); value != "" {
			words = append(words, a.keyword, value)
		}
	}
	if f.For > 0 {
		words = append(words, "for", f.For.String())
	}
	return strings.Join(words, " ")
}

// Validate returns an error if the fault's kind, targets or parameters are invalid.
func (f Fault) Validate() error {
	s, err := specOf(f.Kind)
	switch {
	case err != nil:
		return err
	case len(f.Places) != s.places:
		return fmt.Errorf("%s takes %d target(s), not %d", f.Kind, s.places, len(f.Places))
	case f.At < 0 || f.At > maxAt:
		return fmt.Errorf("start time %s must be between 0 and %s", f.At, maxAt)
	case s.lasts && f.For <= 0:
		return fmt.Errorf("%s requires a duration, such as `for 5s`", f.Kind)
	case s.lasts && f.For > maxAt:
		return fmt.Errorf("duration %s must be at most %s", f.For, maxAt)
	case !s.lasts && f.For != 0:
		return fmt.Errorf("%s takes no duration: remove `for`", f.Kind)
	}
	for _, a := range s.arguments {
		if err := a.check(f); err != nil {
			return err
		}
	}
	return f.checkPlaces(s.targets)
}

// checkPlaces validates the syntax of the fault's targets. It does not check that they exist in the
// cluster.
func (f Fault) checkPlaces(allowed targetForm) error {
	for _, p := range f.Places {
		region, node, deep := strings.Cut(p, "/")
		badNode := deep && (node == "" || strings.ContainsAny(node, "/ \t"))
		if region == "" || len(p) > 100 || badNode {
			return fmt.Errorf("invalid target %q: use a Region, a node such as us-east-1/2, "+
				"us-east-1/leader, or us-east-1/majority", p)
		}
		if formOf(p)&allowed == 0 {
			return fmt.Errorf("fault %s cannot target %s", f.Kind, p)
		}
	}
	if len(f.Places) == 2 && f.Places[0] == f.Places[1] {
		return fmt.Errorf("target %s is given twice: name two different nodes or Regions", f.Places[0])
	}
	return nil
}

func formOf(place string) targetForm {
	_, node, deep := strings.Cut(place, "/")
	switch {
	case !deep:
		return aRegion
	case node == "majority":
		return aMajority
	}
	return aNode
}

// regions returns the Regions in which the fault affects individual nodes. The result is empty for
// faults on inter-Region links and for cluster-wide faults.
func (f Fault) regions() (names []string) {
	exclusive := f.spec().exclusive
	for _, p := range f.Places {
		if exclusive || formOf(p) != aRegion {
			names = append(names, regionOf(p))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// quorumLostIn returns the Region that loses its Raft quorum while the fault is active, or "" if
// none does. With fewer than three nodes, the quorum needs all of them, so any fault of one can cost it.
func (f Fault) quorumLostIn(nodes int) string {
	stopsMajority := f.spec().stops && formOf(f.Places[0]) != aNode
	affectsNeededNode := nodes < 3 && len(f.regions()) > 0
	if stopsMajority || affectsNeededNode {
		return regionOf(f.Places[0])
	}
	return ""
}

// failsRequestsIn returns the Region in which the fault may make requests fail, or "".
func (f Fault) failsRequestsIn() string {
	if slices.Contains([]Kind{Outage, Latency, Throttle, Error, LostResponse, clog}, f.Kind) {
		return regionOf(f.Places[0])
	}
	return ""
}

func regionOf(place string) string {
	region, _, _ := strings.Cut(place, "/")
	return region
}
