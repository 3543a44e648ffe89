package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
)

// maxAt limits a fault's start time and duration.
const maxAt = 7 * 24 * time.Hour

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
	// Flags holds, by name, the flags of the fault's command that no other field holds, such as "jitter" or
	// "operation". A flag without a value has "true".
	Flags map[string]string `json:"flags,omitempty"`
}

// newFault converts a parsed fault. It is the inverse of [Fault.declared].
func newFault(at time.Duration, parsed faultspec.Fault) Fault {
	v := parsed.Values
	f := Fault{
		At:       at,
		For:      parsed.For,
		Kind:     Kind(parsed.Spec.Name),
		Places:   parsed.Targets,
		By:       cmp.Or(v.Duration("latency"), v.Duration("by")),
		P:        v.Float("probability"),
		Mode:     v["mode"],
		Attempts: v["attempts"],
		File:     v["file"],
		Count:    v.Int("count"),
	}
	inFields := f.declared().Values
	flags := maps.Clone(v)
	maps.DeleteFunc(flags, func(name, _ string) bool { return inFields.Has(name) })
	if len(flags) > 0 {
		f.Flags = flags
	}
	return f
}

// declared returns the fault with the parameters that its kind declares.
func (f Fault) declared() faultspec.Fault {
	v := faultspec.Values{"mode": f.Mode, "attempts": f.Attempts, "file": f.File}
	maps.Copy(v, f.Flags)
	if f.By != 0 { // no kind has both
		v["latency"] = f.By.String()
		v["by"] = f.By.String()
	}
	if f.P != 0 {
		v["probability"] = strconv.FormatFloat(f.P, 'g', -1, 64)
	}
	if f.Count != 0 {
		v["count"] = strconv.Itoa(f.Count)
	}
	spec := *f.spec()
	spec.Name = string(f.Kind) // even if it is an alias, or unknown
	maps.DeleteFunc(v, func(name, value string) bool { return value == "" || !spec.Takes(name) })
	return faultspec.Fault{Spec: &spec, Targets: f.Places, Values: v, For: f.For}
}

// String formats the fault in schedule file syntax, without its start time.
func (f Fault) String() string { return f.declared().String() }

// Validate returns an error if the fault's kind, targets or parameters are invalid.
func (f Fault) Validate() error {
	s, err := faultspec.Find(string(f.Kind), faultspec.AnySchedule)
	if err != nil {
		return err
	}
	if err := cmp.Or(f.declared().Validate(faultspec.AnySchedule), f.checkPlaces()); err != nil {
		return err
	}
	switch {
	case f.At < 0 || f.At > maxAt:
		return fmt.Errorf("start time %s must be between 0 and %s", f.At, maxAt)
	case s.Timed && f.For <= 0:
		return fmt.Errorf("in a schedule, %s requires a duration: add one, such as --for 5s", s.Spelling())
	case s.Timed && f.For > maxAt:
		return fmt.Errorf("duration %s must be at most %s", f.For, maxAt)
	case !s.Timed && f.For != 0:
		return fmt.Errorf("%s takes no duration: remove --for", s.Spelling())
	}
	return nil
}

var placeSyntax = regexp.MustCompile(`^[a-zA-Z][\w-]*(/\w+)?$`)

// checkPlaces validates the syntax of the fault's targets. It does not check that they exist in the
// cluster.
func (f Fault) checkPlaces() error {
	forms := f.spec().Targets.Forms
	hasList := f.spec().TakesLists() && faultspec.HasList(f.Places...) // which may repeat a member
	if hasList {
		forms = faultspec.AnyForm
	}
	takesOneNode := forms&faultspec.Node != 0 && forms&faultspec.Majority == 0
	for i, p := range f.members() {
		form := faultspec.FormOf(p)
		switch {
		case len(p) > 100 || !placeSyntax.MatchString(p):
			return fmt.Errorf("invalid target %.100q: use a Region, a node such as us-east-1/2, "+
				"us-east-1/leader, us-east-1/follower or us-east-1/majority", p)
		case f.Kind == Add && form == faultspec.Node: // the end of the fault could remove a node that it did not add
			return faultspec.OnlyIn(faultspec.Command, "add with a node in place of its Region")
		case form == faultspec.Majority && takesOneNode:
			return fmt.Errorf("fault %s cannot target a majority: %w", f.spec().Spelling(), noderole.CheckSingle(p))
		case form&forms == 0:
			return fmt.Errorf("fault %s cannot target %s", f.spec().Spelling(), p)
		case !hasList && form != faultspec.Region && slices.Contains(f.Places[:i], p):
			return fmt.Errorf("target %s is given twice: name different nodes", p)
		}
	}
	return nil
}

// members returns the fault's targets, with each list replaced by its members.
func (f Fault) members() []string {
	if !f.spec().TakesLists() {
		return f.Places
	}
	return faultspec.Members(f.Places...)
}

// splitsRegion reports whether the fault is on the links among all nodes of one Region.
func (f Fault) splitsRegion() bool {
	return f.spec().Targets.Min == 2 && len(f.Places) == 2 && f.Places[0] == f.Places[1]
}

// regions returns the Regions in which the fault affects individual nodes. The result is empty for
// faults on inter-Region links and for cluster-wide faults.
func (f Fault) regions() (names []string) {
	exclusive := f.spec().Exclusive || f.splitsRegion()
	for _, p := range f.members() {
		if exclusive || faultspec.FormOf(p) != faultspec.Region {
			names = append(names, regionOf(p))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// costsQuorum reports whether a Region with this many voters can lose its Raft quorum while the fault is active. With
// fewer than three, the quorum needs all of them, so any fault of one can cost it.
func (f Fault) costsQuorum(region string, nodes int) bool {
	switch {
	case !slices.Contains(f.regions(), region):
		return false
	case nodes < 3 || f.splitsRegion():
		return true
	case !f.spec().Stops:
		return false
	}
	running := nodes
	for _, p := range f.Places {
		if regionOf(p) != region {
			continue
		}
		if faultspec.FormOf(p) != faultspec.Node {
			return true
		}
		running--
	}
	return running <= nodes/2
}

// failsRequestsIn reports whether the fault may make requests fail in a Region that has a quorum.
func (f Fault) failsRequestsIn(region string) bool {
	if f.spec().IsRule {
		return len(f.Places) == 0 || slices.Contains(f.Places, region)
	}
	return f.Kind == clog && regionOf(f.Places[0]) == region
}

func regionOf(place string) string {
	region, _, _ := strings.Cut(place, "/")
	return region
}
