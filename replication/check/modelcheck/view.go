package modelcheck

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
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
	Summary string   `json:"summary"` // abbreviates those three lists for a table

	checks []string // scenario lines that verify the results, as far as that leaves the key unchanged
}

// uses lists the cryptographic operations of each key usage. A summary has "use" if the key accepts them all.
var uses = map[string][]string{
	keyspec.EncryptDecrypt: {"Encrypt", "Decrypt"},
	keyspec.SignVerify:     {"Sign", "Verify"},
	keyspec.MAC:            {"GenerateMac", "VerifyMac"},
	keyspec.KeyAgreement:   {"DeriveSharedSecret"},
	keyspec.Encapsulation:  {"Encapsulate", "Decapsulate"},
}

// probes lists the other operations that a View reports.
var probes = []struct {
	operation string
	label     string // in View.Summary
	usual     bool   // an enabled primary accepts it
}{
	{Enable, "enable", false},
	{Disable, "disable", true},
	{Schedule, "delete", true},
	{Cancel, "cancel", false},
	{Rotate, "rotate", true},
	{Replicate, "replicate", true},
	{Update, "move", true},
}

// views returns each Region's view during the fault. keys has what they report.
func (sr *search) views(at *regions, keys []Key) []View {
	var views []View
	for i, r := range at[:len(sr.Regions)] {
		v := View{Region: r.name(), Summary: "nothing"}
		if !sr.outage.down[i] && r.key.Live() {
			v.Primary = r.key.ReportedPrimary()
			for _, m := range r.key.Record.Members {
				if !m.Gone && m.Region != v.Primary {
					v.Replicas = append(v.Replicas, m.Region)
				}
			}
			v.Rotating = r.key.Record.RotatingOnDemand()
			v.Details = sr.details(&v, keys)
			sr.probeUses(&v, at, r)
			sr.probe(&v, at, r)
			v.Summary = v.summarize(uses[r.key.Record.Usage])
		}
		views = append(views, v)
	}
	return views
}

// details returns [View.Details].
func (sr *search) details(v *View, keys []Key) (details []string) {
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
			exists = sr.initial.regions[i].key.Live()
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

// probeUses adds to v whether Region r accepts each cryptographic operation.
func (sr *search) probeUses(v *View, at *regions, r *region) {
	for _, operation := range uses[r.key.Record.Usage] {
		c := Call{Region: r.name(), Operation: operation}
		if r.key.Allows(operation) == nil && sr.authorize(at, c) == nil {
			v.Accepts = append(v.Accepts, operation)
		} else {
			v.Rejects = append(v.Rejects, operation)
		}
	}
	if r.key.Record.Spec == keyspec.SymmetricDefault {
		expectation := "expect error"
		if r.key.Allows("Encrypt") == nil {
			expectation = "expect CiphertextBlob exists"
		}
		v.checks = append(v.checks, "in "+v.Region+" Encrypt KeyId=$key Plaintext=text:hello", expectation)
	}
}

// probe is like probeUses for the operations that change the key.
func (sr *search) probe(v *View, at *regions, r *region) {
	for _, p := range probes {
		c := Call{Region: r.name(), Operation: p.operation}
		var t *transition
		switch p.operation {
		case Replicate:
			c.Target = r.name() + "0" // a Region of the same partition that never has the key
			t = r.call(c)
		case Update:
			c, t = sr.bestMove(at, r)
		default:
			t = r.call(c)
		}

		switch {
		case t == nil || sr.authorize(at, c) != nil:
			v.Rejects = append(v.Rejects, p.operation)
		case t.to != nil:
			v.Accepts = append(v.Accepts, p.operation)
		case t.response.Code == "":
			v.Ignores = append(v.Ignores, p.operation)
			v.checks = append(v.checks, requestLine(c))
		default:
			v.Rejects = append(v.Rejects, p.operation)
			if c.Operation == Replicate { // the rejection does not depend on the target, which must exist
				c.Target = sr.Regions[(r.index+1)%len(sr.Regions)]
			}
			v.checks = append(v.checks, requestLine(c), "expect error "+t.response.Code)
		}
	}
}

// bestMove returns the UpdatePrimaryRegion in r that has an effect, or else one that succeeds, or else one that fails.
// The transition is nil if there is no Region to move to.
func (sr *search) bestMove(at *regions, r *region) (best Call, result *transition) {
	for _, target := range sr.Regions {
		if target == r.name() && family.IsPrimary(target, r.key) {
			continue
		}
		c := Call{Region: r.name(), Operation: Update, Target: target}
		if sr.authorize(at, c) != nil {
			continue
		}
		t := sr.atomicCall(at, &c, sr.outage).transition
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
func (v *View) summarize(uses []string) string {
	var listed, exceptions []string
	if slices.ContainsFunc(uses, func(operation string) bool { return slices.Contains(v.Rejects, operation) }) {
		exceptions = append(exceptions, "use")
	} else {
		listed = append(listed, "use")
	}
	for _, p := range probes {
		switch {
		case slices.Contains(v.Accepts, p.operation):
			listed = append(listed, p.label)
		case !p.usual:
		case slices.Contains(v.Ignores, p.operation):
			listed = append(listed, "("+p.label+")")
			exceptions = append(exceptions, "("+p.label+")")
		default:
			exceptions = append(exceptions, p.label)
		}
	}
	switch len(exceptions) {
	case 0:
		return "all"
	case 1, 2:
		return "all but " + strings.Join(exceptions, ", ")
	}
	if len(listed) == 0 {
		return "nothing"
	}
	return strings.Join(listed, ", ")
}
