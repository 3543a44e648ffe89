package view

import (
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Reasons renders the output of `meridian explain`: either whether a submitted policy is valid, or an
// authorization decision followed by the statements and grants that nearly matched.
func Reasons(r adminapi.ExplainResponse) string {
	var b strings.Builder
	switch r.Reason {
	case region.ValidPolicy:
		b.WriteString("the policy would be accepted\n")
		if r.Note != "" {
			escape.Fprintf(&b, "note: %s\n", r.Note)
		}
		return b.String()
	case region.InvalidPolicy:
		if r.Message != "" { // for a served request, the caller shows the response's own error
			escape.Fprintf(&b, "the policy would be rejected: %s\n", r.Message)
		}
		for _, line := range r.Problems {
			escape.Fprintf(&b, "problem: %s\n", line)
		}
		return b.String()
	}
	verdict := "denied"
	if r.Allowed {
		verdict = "allowed"
	}
	escape.Fprintf(&b, "%s (%s): %s, %s, ", verdict, r.Reason, r.Principal, r.Action)
	escape.Fprintf(&b, "on %s in %s at record %d\n", r.Resource, r.Region, r.Seq)
	if r.Reason == "no-key-policy" { // the error message may conceal this
		r.By = missingAllow(r.Action)
	}
	lines := [][2]string{{"by:   ", r.By}}
	for _, condition := range r.Tested {
		lines = append(lines, [2]string{"      ", condition})
	}
	for _, line := range append(lines, [][2]string{{"via:  ", r.Via}, {"error:", r.Message}, {"note: ", r.Note}}...) {
		if line[1] != "" {
			escape.Fprintf(&b, "%s %s\n", line[0], line[1])
		}
	}
	for _, n := range r.NearMisses {
		effect := ""
		if n.Deny {
			effect = " (Deny)"
		}
		escape.Fprintf(&b, "near:  %s%s: %s\n", n.Where, effect, strings.Join(n.Failed, "; "))
	}
	return b.String()
}

// missingAllow names what could have allowed an action on the resource's side.
func missingAllow(action string) string {
	switch {
	case strings.HasPrefix(action, "sts:"):
		return "no statement of the role's trust policy allows the request"
	case action == "kms:RetireGrant":
		return "only the principals that a grant names for this, and its issuer, may retire it"
	}
	return "no statement of the key policy, and no grant, allows the request"
}
