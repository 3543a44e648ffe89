package readiness

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// An Assumption is something that must be true for requests to work, and that the check cannot verify.
type Assumption struct {
	Name     string   `json:"name"`
	Message  string   `json:"message"`
	Requests int      `json:"requests"`
	Groups   []*Group `json:"groups"`
}

// Totals counts each successful request with a key exactly once.
type Totals struct {
	Proved       int `json:"proved"`
	Assumed      int `json:"assumed"`
	Fails        int `json:"fails"`
	Unknown      int `json:"unknown"`
	NotEvaluated int `json:"notEvaluated"`
}

// A premise identifies an Assumption.
type premise struct{ name, message string }

// unproved names the assumption that an auxiliary request works in spite of an obstacle that is not proved, or
// is no longer needed if the source Region rejects it too.
const unproved = "undecided"

// unknownIAM names the assumption about the IAM policies that were not given. They are the commonest reason for a
// failover to be denied, so only Options.AssumeIAM accepts it.
const unknownIAM = "iam"

// restsOnUnknownIAM reports whether the requests work only by that assumption.
func (g *Group) restsOnUnknownIAM() bool {
	return g.Result == Works && slices.ContainsFunc(g.premises, func(p premise) bool { return p.name == unknownIAM })
}

func (d *diagnosis) assume(name, format string, args ...any) {
	p := premise{name, fmt.Sprintf(format, args...)}
	if !slices.Contains(d.group.premises, p) {
		d.group.premises = append(d.group.premises, p)
	}
}

// noteAssumptions records what the target Region's decision takes for granted.
func (d *diagnosis) noteAssumptions() {
	isSession := strings.Contains(d.request.Principal, ":sts::")
	switch {
	case d.inTarget.AssumedIAM: // even if the key policy suffices, because they can deny
		d.assume(unknownIAM, "IAM and service control policies that were not given treat both Regions alike")
	case d.External && isSession:
		d.assume("session-policy", "session policies, which the records lack, treat both Regions alike")
	}
	if name, _ := arn.Parse(d.Name); name.Form.IsARN() && !d.group.byService {
		d.assume("arn", "clients replace the ARNs of %s with those of %s", d.Source, d.Target)
	}
	if d.request.Facts["aws:sourceip"] != "" && len(d.testsInTarget(d.Use, "aws:sourceip")) > 0 {
		d.assume("source-ip", "callers keep their IP addresses")
	}
	for name, value := range d.Context {
		moved := d.viaService && moveARN(value, d.Source, d.Target) != value
		if moved && (d.inTarget.Grant != "" || len(d.testsInTarget(d.Use, contextKey+name)) > 0) {
			d.assume("resource-name", "a service's resource has the same name in %s", d.Target)
		}
	}
}

// countTotals sets Assumptions and Totals, once every group has its result.
func (c *check) countTotals() {
	c.Totals = Totals{
		Proved:       c.Requests[Works],
		Fails:        c.Requests[Fails],
		Unknown:      c.Requests[unknown],
		NotEvaluated: c.Requests[notCounted] + c.Requests[keyRetired],
	}
	for _, n := range c.OtherOperations {
		c.Totals.NotEvaluated += n
	}
	assumptions := map[premise]*Assumption{}
	for _, g := range c.Groups {
		switch {
		case g.premises == nil, g.Result == Fails, g.Result == unknown:
			continue
		case g.Result == Works:
			c.Totals.Proved -= g.Requests
		default:
			c.Totals.NotEvaluated -= g.Requests
		}
		c.Totals.Assumed += g.Requests
		for _, p := range g.premises {
			a := assumptions[p]
			if a == nil {
				a = &Assumption{Name: p.name, Message: p.message}
				assumptions[p] = a
				c.Assumptions = append(c.Assumptions, a)
			}
			a.Requests += g.Requests
			a.Groups = append(a.Groups, g)
		}
	}
	slices.SortFunc(c.Assumptions, func(a, b *Assumption) int {
		return cmp.Or(b.Requests-a.Requests, cmp.Compare(a.Message, b.Message))
	})
}
