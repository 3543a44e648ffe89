package modelcheck

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// View is what a client in one Region sees of the key during a fault, and what it can still do.
type View struct {
	Region   string   `json:"region"`
	Primary  string   `json:"primary,omitempty"`  // as DescribeKey reports it
	Replicas []string `json:"replicas,omitempty"` // as DescribeKey reports them
	Rotating bool     `json:"rotating,omitempty"` // GetKeyRotationStatus reports an unfinished rotation
	// Details has what the outcome's Keys do not imply, in this order: "of REGION" for a replica's primary,
	// "rotating", and "lists REGION" or "omits REGION" if the reported members differ from the keys that exist.
	Details []string `json:"details,omitempty"`

	// The result of each operation, if it were the next request. An ignored one succeeds, but changes nothing.
	Accepts []string `json:"accepts,omitempty"`
	Ignores []string `json:"ignores,omitempty"`
	Rejects []string `json:"rejects,omitempty"`
	// Summary abbreviates those three lists for a table; see [SummaryLegend].
	Summary string `json:"summary"`

	checks []string // scenario lines that verify the results, as far as that leaves the key unchanged
}

// SummaryLegend explains [View.Summary].
const SummaryLegend = "all: use (Encrypt, Decrypt), disable, delete, rotate, replicate and move " +
	"(UpdatePrimaryRegion)\n" +
	"A request in parentheses succeeds without an effect. One that needs an unreachable Region does not finish."

const (
	encrypt = "Encrypt"
	decrypt = "Decrypt"

	// spareRegion is a target for ReplicateKey that never has the key.
	spareRegion = "eu-spare-1"
)

// probes lists the operations that a View reports.
var probes = []struct {
	operation string
	word      string // in View.Summary; empty if the result always equals the previous one
	usual     bool   // an enabled primary accepts it
}{
	{encrypt, "use", true},
	{decrypt, "", true},
	{Enable, "enable", false},
	{Disable, "disable", true},
	{Schedule, "delete", true},
	{Cancel, "cancel", false},
	{Rotate, "rotate", true},
	{Replicate, "replicate", true},
	{Update, "move", true},
}

// views returns each Region's view during the fault. keys has what they report.
func (x *search) views(at *regions, keys []Key) []View {
	var views []View
	for i, r := range at[:len(x.Regions)] {
		v := View{Region: r.name()}
		if !x.outage.down[i] && r.key.Live() {
			v.Primary = r.key.ReportedPrimary()
			for _, m := range r.key.Shared.Members {
				if !m.Gone && m.Region != v.Primary {
					v.Replicas = append(v.Replicas, m.Region)
				}
			}
			v.Rotating = r.key.Shared.RotatingOnDemand()
			v.Details = x.details(&v, keys)
			x.probe(&v, at, r)
		}
		v.Summary = v.summarize()
		views = append(views, v)
	}
	return views
}

// details returns [View.Details].
func (x *search) details(v *View, keys []Key) (details []string) {
	var primaries []string
	for _, k := range keys {
		if k.Role == "PRIMARY" {
			primaries = append(primaries, k.Region)
		}
	}
	isImplied := v.Primary == v.Region || len(v.Replicas) == 1 || slices.Equal(primaries, []string{v.Primary})
	if !isImplied {
		details = append(details, "of "+v.Primary)
	}
	if v.Rotating {
		details = append(details, "rotating")
	}

	for i, k := range keys {
		exists := k.State != Missing
		if k.State == Silent { // a client knows only what that Region had before
			exists = x.initial.regions[i].key.Live()
		}
		isListed := k.Region == v.Primary || slices.Contains(v.Replicas, k.Region)
		switch {
		case isListed && !exists:
			details = append(details, "lists "+k.Region)
		case exists && !isListed:
			details = append(details, "omits "+k.Region)
		}
	}
	return details
}

// probe tries each operation in Region r, and adds the results to v.
func (x *search) probe(v *View, at *regions, r *region) {
	for _, p := range probes {
		c := Call{Region: r.name(), Operation: p.operation}
		var t *transition
		switch p.operation {
		case encrypt, decrypt: // they are not commands
			if r.key.Allows(p.operation) == nil {
				v.Accepts = append(v.Accepts, p.operation)
			} else {
				v.Rejects = append(v.Rejects, p.operation)
			}
			continue
		case Replicate:
			c.Target = spareRegion
			t = r.decideIn(append(slices.Clip(x.Regions), spareRegion), r.command(c), 0)
			c.Target = x.Regions[(r.index+1)%len(x.Regions)] // a rejection does not depend on the target
		case Update:
			c, t = x.bestMove(at, r)
		default:
			t = r.call(c)
		}

		switch {
		case t == nil:
			v.Rejects = append(v.Rejects, p.operation)
		case t.to != nil:
			v.Accepts = append(v.Accepts, p.operation)
		case t.response.Code == "":
			v.Ignores = append(v.Ignores, p.operation)
			v.checks = append(v.checks, requestLine(c))
		default:
			v.Rejects = append(v.Rejects, p.operation)
			v.checks = append(v.checks, requestLine(c), "expect error "+t.response.Code)
		}
	}
}

// bestMove returns the UpdatePrimaryRegion in r that has an effect, or else one that succeeds, or else one that fails.
// The transition is nil if there is no Region to move to.
func (x *search) bestMove(at *regions, r *region) (best Call, result *transition) {
	for _, target := range x.Regions {
		if target == r.name() && family.IsPrimary(target, r.key) {
			continue
		}
		c := Call{Region: r.name(), Operation: Update, Target: target}
		t := x.atomicCall(at, &c, x.outage).transition
		if t.to != nil {
			return c, t
		}
		if result == nil || t.response.Code == "" {
			best, result = c, t
		}
	}
	return best, result
}

// summarize returns [View.Summary], which names the exceptions to "all" if that is shorter.
func (v *View) summarize() string {
	var listed, exceptions []string
	for _, p := range probes {
		switch {
		case p.word == "":
		case slices.Contains(v.Accepts, p.operation):
			listed = append(listed, p.word)
		case !p.usual:
		case slices.Contains(v.Ignores, p.operation):
			listed = append(listed, "("+p.word+")")
			exceptions = append(exceptions, "("+p.word+")")
		default:
			exceptions = append(exceptions, p.word)
		}
	}
	switch len(exceptions) {
	case 0:
		return "all"
	case 1, 2:
		return "all but " + strings.Join(exceptions, " ")
	}
	if len(listed) == 0 {
		return "nothing"
	}
	return strings.Join(listed, " ")
}
