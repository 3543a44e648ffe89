package stack

import (
	"slices"
	"strings"
)

// trimPolicy shrinks an IAM policy document to the actions of KMS, STS and IAM (ownActions). Meridian evaluates
// policies for no other service, so this changes no decision. It is needed because AWS managed policies can be
// ten times as large as any that IAM accepts from a customer. A malformed document is returned as it is.
func trimPolicy(text string) string {
	document := decodeObject([]byte(text))
	if document["Statement"] == nil {
		return text
	}
	var kept []object
	for _, statement := range document.objects("Statement") {
		switch {
		case statement["Action"] != nil:
			actions := ownActions(statement["Action"])
			if len(actions) == 0 { // the statement is only about other services
				continue
			}
			statement["Action"] = actions
		case statement["NotAction"] != nil:
			exceptions := ownActions(statement["NotAction"])
			statement["NotAction"] = exceptions
			if len(exceptions) == 0 { // it exempts only other services, so it covers every action here
				delete(statement, "NotAction")
				statement["Action"] = "*"
			}
		}
		kept = append(kept, statement)
	}
	if len(kept) == 0 { // a policy needs a statement, so add one that matches no real action
		kept = []object{{"Effect": "Allow", "Action": "none:None", "Resource": "*"}}
	}
	document["Statement"] = kept
	return string(document.encode())
}

// ownActions returns the action patterns, of one or a list, that can match an action of KMS or STS, or
// the IAM action that a multi-Region key needs.
func ownActions(patterns any) (own []string) {
	list, ok := patterns.([]any)
	if !ok {
		list = []any{patterns}
	}
	for _, item := range list {
		pattern, _ := item.(string)
		service, _, _ := strings.Cut(strings.ToLower(pattern), ":")
		if strings.ContainsAny(service, "*?") || slices.Contains([]string{"kms", "sts", "iam"}, service) {
			own = append(own, pattern)
		}
	}
	return own
}
