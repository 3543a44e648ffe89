package keyengine

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file handles grants to AWS service principals. A service is identified by a name such as
// logs.amazonaws.com instead of an ARN. It acts on behalf of a customer's resource, which the
// grant's SourceArn constraint can restrict.

// isService reports whether a grant principal is a service name instead of an ARN.
func isService(principal string) bool {
	return !strings.HasPrefix(principal, "arn:") && strings.Contains(principal, ".") && !arn.IsUniqueID(principal)
}

// isServiceName reports whether s is a host name in one of the domains of AWS service principals.
func isServiceName(s string) bool {
	name, ok := strings.CutSuffix(strings.TrimSuffix(s, ".cn"), ".amazonaws.com")
	return ok && name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789.-") == ""
}

// Values of Grant.GranteeField and Grant.RetiringField.
const (
	fieldPrincipal        = "Principal"
	fieldServicePrincipal = "ServicePrincipal"
)

// serviceField returns the field in which a request named a principal, or "" if that is no service.
func serviceField(name string, servicePrincipal *string) string {
	switch {
	case servicePrincipal != nil:
		return fieldServicePrincipal
	case isService(name):
		return fieldPrincipal
	}
	return ""
}

// assumedField returns the field for the services of a grant that has not stored theirs.
func (g *Grant) assumedField() string {
	if isService(g.Grantee) && g.SourceARN == "" { // GranteeServicePrincipal requires a SourceArn
		return fieldPrincipal
	}
	return fieldServicePrincipal
}

// ServiceGrant reports whether the grant uses a service principal or SourceArn. Such grants need
// feature level 12 (Level12).
func (g *Grant) ServiceGrant() bool {
	return g.SourceARN != "" || isService(g.Grantee) || isService(g.Retiring)
}

// grantPrincipals validates and returns the grantee and the optional retiring principal of a
// CreateGrant request. Either may be a service.
func (d *draft) grantPrincipals(in *kmsapi.CreateGrantRequest) (grantee, retiring string, err error) {
	grantee, err = d.onePrincipal(d.facts, "Grantee", in.GranteePrincipal, in.GranteeServicePrincipal)
	if err != nil {
		return "", "", err
	}
	if in.RetiringPrincipal != nil || in.RetiringServicePrincipal != nil {
		retiring, err = d.onePrincipal(d.facts, "Retiring", in.RetiringPrincipal, in.RetiringServicePrincipal)
		if err != nil {
			return "", "", err
		}
	}
	for _, name := range []string{grantee, retiring} {
		if err := d.facts.checkPrincipalExists(name); err != nil {
			return "", "", err
		}
	}
	// onePrincipal resolves IAM unique IDs to ARNs, so an ID that remains belongs to no principal.
	switch {
	case arn.IsUniqueID(grantee):
		return "", "", apiError(kmsapi.InvalidArnException, "GranteePrincipal does not refer to a valid principal.")
	case arn.IsUniqueID(retiring):
		return "", "", apiError(kmsapi.InvalidArnException, "RetiringPrincipal does not refer to a valid principal.")
	}
	hasSourceARN := in.Constraints != nil && in.Constraints.SourceArn != nil
	if in.GranteeServicePrincipal != nil && (retiring == "" || !hasSourceARN) {
		return "", "", validationError(
			"A grant with a GranteeServicePrincipal needs a SourceArn constraint and either a " +
				"RetiringPrincipal or a RetiringServicePrincipal.",
		)
	}
	return grantee, retiring, nil
}

// onePrincipal returns whichever of the mutually exclusive <role>Principal and
// <role>ServicePrincipal parameters is set. It replaces a unique ID with the principal's ARN, so
// the result is a unique ID only if no principal has it.
func (v *View) onePrincipal(f Facts, role string, principal, service *string) (string, error) {
	switch {
	case (principal == nil) == (service == nil):
		return "", validationError("Specify either %[1]sPrincipal or %[1]sServicePrincipal, not both.", role)
	case service != nil:
		return *service, nil // already validated against the service model
	case isServiceName(*principal): // undocumented, but Terraform's aws_kms_grant relies on it
		return *principal, nil
	case arn.IsUniqueID(*principal):
		return v.principalARN(f, *principal), nil
	}
	return *principal, v.checkPrincipal(f, *principal)
}

// requireService returns an error that names the request parameter field unless the caller is an
// AWS service. If own is true, the caller must be the given service itself.
func (f Facts) requireService(field, service string, own bool) error {
	if f.Auth == nil {
		return nil
	}
	if who := f.Auth.Caller; who.Kind == policy.Service && (!own || who.Service == service) {
		return nil
	}
	return apiError(kmsapi.AccessDeniedException,
		"User: %s is not authorized to use %s: it is reserved for AWS service principals.", f.Caller.ARN, field)
}

// source returns the request's aws:SourceArn and whether the caller is an AWS service.
func (a *AuthRequest) source() (arn string, service bool) {
	if a.Caller.Kind != policy.Service {
		return "", false
	}
	values, ok := a.override("aws:sourcearn")
	if !ok && a.Context != nil {
		values = a.Context.Lookup("aws:sourcearn")
	}
	if len(values) == 0 {
		return "", true
	}
	return values[0], true
}
