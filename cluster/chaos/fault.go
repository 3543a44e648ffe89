package chaos

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/typo"
	"github.com/meridian-kms/meridian/region/fault"
)

// Kind identifies a type of injected fault.
type Kind string

// Fault kinds. A fault's target is a Region, a node (us-east-1/2), the Raft leader
// (us-east-1/leader), or the leader plus enough followers to form a majority (us-east-1/majority).
const (
	Kill       Kind = "kill"
	Pause      Kind = "pause"
	Cut        Kind = "cut"
	OneWay     Kind = "one-way"
	Flap       Kind = "flap"
	Isolate    Kind = "isolate"
	Swizzle    Kind = "swizzle"
	Delay      Kind = "delay"
	Drop       Kind = "drop"
	Duplicate  Kind = "duplicate"
	WipeBroker Kind = "wipe-broker"
	Clock      Kind = "clock"
	Roll       Kind = "roll"
	Replace    Kind = "replace"
	Add        Kind = "add"
	Remove     Kind = "remove"
)

// kindDescriptions explains each fault kind in the HTML report.
var kindDescriptions = map[Kind]string{
	Kill:       "kills a node or Region, and restarts it when the fault ends",
	Pause:      "pauses a node or Region until the fault ends",
	Cut:        "partitions two nodes or Regions",
	OneWay:     "blocks traffic in one direction between two nodes or Regions",
	Flap:       "repeatedly partitions and heals two nodes or Regions",
	Isolate:    "partitions a node or Region from all others",
	Swizzle:    "partitions the links between Regions one at a time, then heals them in a different order",
	Delay:      "delays messages between two nodes or Regions",
	Drop:       "drops messages between two nodes or Regions with a given probability",
	Duplicate:  "duplicates messages between two nodes or Regions with a given probability",
	WipeBroker: "drops every message between Regions",
	Clock:      "advances the clocks of all Regions",
	Roll:       "restarts a Region's nodes one at a time",
	Replace:    "replaces a node with a new one that has an empty disk",
	Add:        "adds a node to a Region, and removes it when the fault ends",
	Remove:     "removes a node, and adds a new one with the same name when the fault ends",
}

// A faultSyntax describes the arguments that a fault kind takes in a schedule.
type faultSyntax struct {
	places int
	amount string // keyword before the numeric argument; empty if there is none
	lasts  bool   // whether the fault requires a For duration
}

// faultSyntaxes returns the argument syntax of every fault kind.
func faultSyntaxes() map[Kind]faultSyntax {
	return map[Kind]faultSyntax{
		Kill: {1, "", true}, Pause: {1, "", true},
		Cut: {2, "", true}, OneWay: {2, "", true}, Flap: {2, "", true}, Isolate: {1, "", true}, Swizzle: {0, "", true},
		Delay: {2, "by", true}, Drop: {2, "p", true}, Duplicate: {2, "p", true}, WipeBroker: {0, "", true},
		Add: {1, "", true}, Remove: {1, "", true},
		Clock: {0, "ahead", false}, Roll: {1, "", false}, Replace: {1, "", false},
	}
}

func syntaxOf(k Kind) (faultSyntax, bool) {
	s, ok := faultSyntaxes()[k]
	return s, ok
}

// Upper bounds on a fault's start time or duration, and on a clock jump.
const (
	maxAt   = 7 * 24 * time.Hour
	maxJump = 366 * 24 * time.Hour
)

// A Fault is one scheduled failure to inject, such as killing a node or partitioning two Regions.
type Fault struct {
	At     time.Duration `json:"atNanos"`            // offset from the start of the load
	For    time.Duration `json:"forNanos,omitempty"` // duration; 0 for one-shot faults
	Kind   Kind          `json:"kind"`
	Places []string      `json:"places,omitempty"`
	By     time.Duration `json:"byNanos,omitempty"` // added latency, or size of a clock jump
	P      float64       `json:"p,omitempty"`
}

// String formats the fault in schedule file syntax, without its start time.
func (f Fault) String() string {
	words := append([]string{string(f.Kind)}, f.Places...)
	switch s, _ := syntaxOf(f.Kind); s.amount {
	case "by", "ahead":
		words = append(words, s.amount, f.By.String())
	case "p":
		words = append(words, "p", strconv.FormatFloat(f.P, 'g', -1, 64))
	}
	if f.For > 0 {
		words = append(words, "for", f.For.String())
	}
	return strings.Join(words, " ")
}

// Validate returns an error if the fault's kind, targets or parameters are invalid.
func (f Fault) Validate() error {
	s, ok := syntaxOf(f.Kind)
	switch {
	case !ok:
		var kinds []string
		for k := range faultSyntaxes() {
			kinds = append(kinds, string(k))
		}
		slices.Sort(kinds)
		return fmt.Errorf("unknown fault %q%s; valid faults are %s", f.Kind, typo.Hint(string(f.Kind), kinds), strings.Join(kinds, ", "))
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
	case s.amount == "by" && (f.By <= 0 || f.By > fault.MaxLatency):
		return fmt.Errorf("delay %s must be greater than 0 and at most %s", f.By, fault.MaxLatency)
	case s.amount == "ahead" && (f.By < time.Second || f.By > maxJump):
		return fmt.Errorf("clock jump %s must be between 1s and %s", f.By, maxJump)
	case s.amount == "p" && !(f.P > 0 && f.P <= 1):
		return fmt.Errorf("probability %v must be greater than 0 and at most 1", f.P)
	}
	return f.checkPlaces()
}

// checkPlaces validates the syntax of the fault's targets. It does not check that they exist in the
// cluster.
func (f Fault) checkPlaces() error {
	for _, p := range f.Places {
		region, node, deep := strings.Cut(p, "/")
		if region == "" || len(p) > 100 || deep && node == "" || strings.ContainsAny(node, "/ \t") {
			return fmt.Errorf("invalid target %q: use a Region, a node such as us-east-1/2, us-east-1/leader, or us-east-1/majority", p)
		}
		onlyOne := f.Kind != Kill && f.Kind != Pause
		if onlyOne && node == "majority" || (f.Kind == Replace || f.Kind == Remove) && !deep || (f.Kind == Roll || f.Kind == Add) && deep {
			return fmt.Errorf("fault %s cannot target %s", f.Kind, p)
		}
	}
	if len(f.Places) == 2 && f.Places[0] == f.Places[1] {
		return fmt.Errorf("target %s is given twice: name two different nodes or Regions", f.Places[0])
	}
	return nil
}

// regions returns the Regions in which the fault affects individual nodes. The result is empty for
// faults on inter-Region links and for cluster-wide faults.
func (f Fault) regions() (names []string) {
	switch f.Kind {
	case Kill, Pause, Roll, Replace, Add, Remove:
		return []string{regionOf(f.Places[0])}
	}
	for _, p := range f.Places {
		if strings.Contains(p, "/") && !slices.Contains(names, regionOf(p)) {
			names = append(names, regionOf(p))
		}
	}
	slices.Sort(names)
	return names
}

// quorumLostIn returns the Region that loses its Raft quorum while the fault is active, or "" if
// none does.
func (f Fault) quorumLostIn(nodes int) string {
	if f.Kind != Kill && f.Kind != Pause {
		return ""
	}
	region, node, deep := strings.Cut(f.Places[0], "/")
	if !deep || node == "majority" || nodes < 3 {
		return region
	}
	return ""
}

func regionOf(place string) string {
	region, _, _ := strings.Cut(place, "/")
	return region
}
