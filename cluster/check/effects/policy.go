package effects

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// isUserOrRole reports whether an ARN names a principal whose existence and IAM policies the logs do not show.
func isUserOrRole(principal string) bool {
	return principal != "" && !strings.HasSuffix(principal, ":root")
}

// owner returns the ARN of the root user of the key's account.
func (key memberID) owner() string {
	return fmt.Sprintf("arn:%s:iam::%s:root", arn.PartitionOf(key.region), key.Account)
}

// mayDeny reports whether a key policy may deny an operation to the key's owner.
func mayDeny(text, operation string, key memberID) bool {
	allowed, certain := evaluate(text, operation, key)
	return !allowed || !certain
}

// mustDeny reports whether a key policy certainly denies an operation to the key's owner.
func mustDeny(text, operation string, key memberID) bool {
	allowed, certain := evaluate(text, operation, key)
	return !allowed && certain
}

// evaluate decides whether a key policy allows an operation to the key's owner. The decision is not certain if it needs
// more than the logs show. It shares the server's evaluation of policies, which the checker "access" judges.
func evaluate(text, operation string, key memberID) (allowed, certain bool) {
	if text == "" { // the default policy
		return true, true
	}
	doc, err := policy.Parse(text)
	needsContext := strings.Contains(text, `"Condition"`) || strings.Contains(text, "${")
	if err != nil || needsContext {
		return false, false
	}
	for _, principal := range doc.ARNs() {
		if isUserOrRole(principal) {
			return false, false
		}
	}

	name := arn.Key{Partition: arn.PartitionOf(key.region), Region: key.region, Account: key.Account, ID: key.KeyID}
	request := policy.Request{
		Principal: &policy.Principal{Kind: policy.Root, ARN: key.owner(), Account: key.Account},
		Action:    "kms:" + operation,
		Resource:  policy.Resource{ARN: name.String(), Account: key.Account},
		Region:    key.region,
	}
	return policy.Evaluate(&request, &policy.Policies{Resource: doc}).Allowed, true
}
