package policy

import (
	"fmt"
	"strings"
)

// Decision is the result of authorizing a Request.
type Decision struct {
	Allowed bool
	Reason  Reason
	// By locates the statement or grant that allowed or denied the request. For an implicit deny it
	// names no statement.
	By Location
	// DelegatedBy locates the key policy statement or grant that leaves the decision to the caller's own
	// policies, or is zero if there is none.
	DelegatedBy Location
	// Conditions describes each condition of the statement By, with the request's values. Only Explain sets it.
	Conditions []string
	// NearMisses lists the statements and grants that almost matched. Only Explain sets it.
	NearMisses []NearMiss
	// Unsupported lists the condition keys that statements about this action test, but that
	// Meridian never sets. Only Explain sets it.
	Unsupported []string
	// Warnings is like [Document.Warnings] for the statements about this action. Only Explain sets it.
	Warnings []string
}

// Reason is why a request was allowed or denied.
type Reason uint8

// Reasons up to and including ByGrant allow the request; the others deny it.
const (
	ByResource Reason = iota + 1 // the key policy allows the caller directly
	ByIdentity                   // an IAM policy allows it, and the key policy (if any) delegates to IAM
	ByRoot                       // the caller is the root user of an allowed account
	ByGrant                      // a grant allows the request

	ExplicitDeny   // the Deny statement at Decision.By matches
	NoService      // the service control policies at some level have no matching Allow
	NoBoundary     // the permissions boundary has no matching Allow
	NoSession      // the session policies have no matching Allow
	NoIdentity     // an IAM policy must allow the request, and none does
	NoResource     // neither the key policy nor a grant allows the request
	NoCrossAccount // the operation does not support cross-account use
	TooManySteps   // evaluation exceeded its work budget
)

// Layer is the type of policy that contains a statement.
type Layer uint8

// Policy types that take part in a decision.
const (
	LayerResource Layer = iota + 1
	LayerIdentity
	LayerBoundary
	LayerSession
	LayerService
	LayerGrant
)

// Location identifies a policy statement or a grant.
type Location struct {
	Layer     Layer
	Level     int    // 1-based organization level, for service control policies
	Policy    string // policy name
	Statement int    // 1-based index in the policy
	Sid       string
	Line      int    // line number in the policy text
	Grant     string // grant ID
}

// NearMiss is a statement or grant that almost matched a request.
type NearMiss struct {
	Location
	Deny   bool
	Failed []string // one message per element or condition that did not match
}

var layerNames = [...]string{
	"policy", LayerResource: "resource-based policy", LayerIdentity: "identity-based policy",
	LayerBoundary: "permissions boundary", LayerSession: "session policy",
	LayerService: "service control policy", LayerGrant: "grant",
}

// Name returns the policy type as spelled in AWS's error messages.
func (l Layer) Name() string { return layerNames[l] }

// DeniedBy returns the type of policy that an access denied message blames, in AWS's wording. It returns "" if the
// message names none, as when it hides whether the resource exists.
func DeniedBy(message string) string {
	_, explicit, _ := strings.Cut(message, " with an explicit deny in ")
	for _, l := range []Layer{LayerResource, LayerIdentity, LayerBoundary, LayerSession, LayerService} {
		if strings.Contains(message, " because no "+l.Name()+" allows ") || strings.Contains(explicit, l.Name()) {
			return l.Name()
		}
	}
	return ""
}

// String describes the location for display.
func (l Location) String() string {
	if l.Layer == LayerGrant {
		return "grant " + l.Grant
	}
	s := l.Layer.Name()
	if l.Level > 0 {
		s += fmt.Sprintf(" of level %d", l.Level)
	}
	if l.Policy != "" {
		s += " " + l.Policy
	}
	if l.Statement > 0 {
		s += fmt.Sprintf(", statement %d", l.Statement)
	}
	if l.Sid != "" {
		s += fmt.Sprintf(" (%s)", l.Sid)
	}
	if l.Line > 0 {
		s += fmt.Sprintf(", line %d", l.Line)
	}
	return s
}

// Message returns AWS's access denied message for a denied request.
func (d *Decision) Message(r *Request) string {
	because := d.cause(r)
	// The error must not reveal the key's existence to another account, or to a caller that has
	// only a ciphertext.
	crossAccount := r.fromOtherAccount() && strings.HasPrefix(r.Action, "kms:")
	hideExistence := d.deniedByResource() && (crossAccount || r.Resource.FromCiphertext)
	if hideExistence {
		because = " because the resource does not exist in this Region, no resource-based policies allow access, " +
			"or a resource-based policy explicitly denies access"
	}
	on := " on resource: " + r.Resource.ARN
	switch {
	case r.Resource.FromCiphertext && (crossAccount || hideExistence):
		on = " on the resource associated with this ciphertext"
	case crossAccount:
		on = " on this resource"
	case r.Action == "kms:TagResource" && strings.HasSuffix(r.Resource.ARN, ":key/*"): // the key does not exist yet
		on = ""
	}
	return fmt.Sprintf("User: %s is not authorized to perform: %s%s%s", r.Principal.ARN, r.Action, on, because)
}

// cause returns the last clause of the access denied message, with a leading space, or "".
func (d *Decision) cause(r *Request) string {
	switch d.Reason {
	case ExplicitDeny:
		article := "a"
		if d.By.Layer == LayerIdentity {
			article = "an"
		}
		return " with an explicit deny in " + article + " " + d.By.Layer.Name()
	case NoService:
		return d.missing(LayerService, r)
	case NoBoundary:
		return d.missing(LayerBoundary, r)
	case NoSession:
		return d.missing(LayerSession, r)
	case NoIdentity:
		return d.missing(LayerIdentity, r)
	case NoResource, NoCrossAccount:
		return d.missing(LayerResource, r)
	case TooManySteps:
		return " because evaluating the policies' patterns against this request exceeded the work limit"
	}
	return ""
}

// deniedByResource reports whether the denial comes from the key's policy or the ban on
// cross-account use, as opposed to the caller's own policies.
func (d *Decision) deniedByResource() bool {
	return d.Reason == NoResource || d.Reason == NoCrossAccount ||
		(d.Reason == ExplicitDeny && d.By.Layer == LayerResource)
}

func (d *Decision) missing(l Layer, r *Request) string {
	return fmt.Sprintf(" because no %s allows the %s action", l.Name(), r.Action)
}

var reasonNames = [...]string{
	"undecided",
	ByResource:     "key-policy",
	ByIdentity:     "identity",
	ByRoot:         "root",
	ByGrant:        "grant",
	ExplicitDeny:   "explicit-deny",
	NoService:      "no-scp",
	NoBoundary:     "no-boundary",
	NoSession:      "no-session",
	NoIdentity:     "no-identity",
	NoResource:     "no-key-policy",
	NoCrossAccount: "no-cross-account",
	TooManySteps:   "too-many-steps",
}

// String returns the reason's short name, such as "explicit-deny".
func (r Reason) String() string { return reasonNames[r] }
