package clients

import (
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// This file evaluates key policies and grants as far as their principals and actions go. It shares no code with the
// server's policy evaluation, which it checks.

// A certainty is a value of three-valued logic.
type certainty uint8

const (
	no certainty = iota
	maybe
	yes
)

// A policyDecision says whether a key policy has statements that allow and deny a request.
type policyDecision struct {
	known       bool // the history shows the policy's statements
	allow, deny certainty
}

// decision evaluates a value of the key's policy register.
func (q query) decision(policy string) policyDecision {
	p := q.permissions[policy]
	if account, isDefault := strings.CutPrefix(policy, history.DefaultPolicy("")); isDefault {
		p = &history.Permissions{Allow: []history.Statement{{Principals: []string{account}, Actions: []string{"*"}}}}
	}
	if p == nil {
		return policyDecision{}
	}
	return policyDecision{known: true, allow: q.matches(p.Allow), deny: q.matches(p.Deny)}
}

// matches reports whether one of the statements applies to the request.
func (q query) matches(statements []history.Statement) certainty {
	action := strings.ToLower("kms:" + q.action)
	covers := func(pattern string) bool {
		ok, _ := path.Match(strings.ToLower(pattern), action) // a recorded pattern has only the wildcards * and ?
		return ok
	}
	best := no
	for _, s := range statements {
		if !slices.ContainsFunc(s.Actions, covers) {
			continue
		}
		for _, principal := range s.Principals {
			match := q.names(principal)
			if s.Conditional {
				match = min(match, maybe)
			}
			best = max(best, match)
		}
	}
	return best
}

// isGranted reports whether CreateGrant r may name the caller and the action.
func (q query) isGranted(r *request) bool {
	return q.names(r.Request.Grantee) != no && slices.Contains(strings.Split(r.Request.Operations, ","), q.action)
}

// names reports whether a principal of a policy or grant stands for the caller. An account stands for all of its
// users and roles, whose IAM policies the history does not show.
func (q query) names(principal string) certainty {
	r := q.req
	prefix := "arn:" + arn.PartitionOf(r.Region) + ":iam::" + r.account() + ":"
	_, session, isSession := strings.Cut(r.Caller, ":assumed-role/")
	role, _, _ := strings.Cut(session, "/")
	isOwnRole := isSession && strings.HasPrefix(principal, prefix+"role/") && path.Base(principal) == role
	isUniqueID := strings.HasPrefix(principal, "AIDA") || strings.HasPrefix(principal, "AROA")
	switch {
	case principal == "*":
		return yes
	case principal == r.account() || principal == prefix+"root":
		if r.isService() {
			return maybe
		}
		return yes
	case r.Caller == history.Root:
		return no
	case principal == r.Caller || isOwnRole:
		if len(q.identity) > 0 && q.identity[0].start <= r.End { // it may have been deleted and re-created
			return maybe
		}
		return yes
	case isUniqueID, strings.Contains(r.Caller, ":federated-user/") && strings.HasPrefix(principal, prefix+"user/"):
		return maybe
	}
	return no
}

// isService reports whether an AWS service sent r as itself.
func (r *request) isService() bool {
	return r.Caller != "" && r.Caller != history.Root && !strings.HasPrefix(r.Caller, "arn:")
}

func (r *request) showCaller() string {
	if r.Caller == history.Root {
		return "the root user of account " + r.account()
	}
	return r.Caller
}
