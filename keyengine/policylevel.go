package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// A node that cannot parse a policy denies every request that depends on it. During an upgrade, a policy is
// therefore accepted only if the Regions that will evaluate it have reached the feature level of its syntax.
const (
	levelRelaxedKeyPolicies = Level16
	levelEmptyConditions    = Level18
)

// A policySyntax is a form of policy that older nodes cannot parse. All nodes can parse the zero value.
type policySyntax struct {
	level uint32
	name  string // starts an error message
}

var (
	relaxedKeyPolicy = policySyntax{
		level: levelRelaxedKeyPolicies,
		name:  "A key policy without Version, or with a Resource other than *,",
	}
	emptyCondition = policySyntax{
		level: levelEmptyConditions,
		name:  "A policy condition with an empty list of values",
	}
)

// keyPolicySyntax returns the newest syntax that a key policy uses. doc is nil for the default policy.
func keyPolicySyntax(doc *policy.Document) policySyntax {
	switch {
	case doc == nil:
	case doc.HasEmptyCondition():
		return emptyCondition
	case isRelaxedKeyPolicy(doc):
		return relaxedKeyPolicy
	}
	return policySyntax{}
}

// isRelaxedKeyPolicy reports whether a key policy omits Version, or names a resource other than *.
func isRelaxedKeyPolicy(doc *policy.Document) bool {
	isARN := func(resource string) bool { return resource != "*" }
	return doc.Version == "" || slices.ContainsFunc(doc.Statements, func(s policy.Statement) bool {
		return s.NotResources != nil || slices.ContainsFunc(s.Resources, isARN)
	})
}

// checkPolicySyntax returns an API error if region is known to be below the feature level of syntax.
func (v *View) checkPolicySyntax(f Facts, region string, syntax policySyntax) error {
	level := v.Level()
	if region != v.place.Region && !f.SameBinary {
		level = v.PeerLevel(region)
		if level == 1 { // the peer has announced none yet, as in a new cluster, so its own check must decide
			return nil
		}
	}
	if level >= syntax.level {
		return nil
	}
	return apiError(kmsapi.KMSInternalException,
		"%s requires feature level %d, but Region %s is at level %d. Upgrade all of its nodes.",
		syntax.name, syntax.level, region, level)
}

// CheckSessionPolicy returns an API error if one of f.Regions may have nodes that cannot parse a session policy.
// The policy travels in the session token, which is valid in every Region.
func (v *View) CheckSessionPolicy(f Facts, doc *policy.Document) *kmsapi.Error {
	if !doc.HasEmptyCondition() {
		return nil
	}
	for _, region := range f.Regions {
		if err := v.checkPolicySyntax(f, region, emptyCondition); err != nil {
			return asAPIError(err)
		}
	}
	return nil
}
