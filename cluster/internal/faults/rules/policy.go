package rules

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// RejectsPolicy reports whether an error of KMS or STS rejects the policy in the request. Some codes have other
// causes too, which only the message distinguishes.
func RejectsPolicy(code, message string) bool {
	switch code {
	case kmsapi.MalformedPolicyDocumentException, identity.MalformedPolicyDocument, identity.PackedPolicyTooLarge:
		return true
	case kmsapi.InvalidArnException:
		return strings.HasPrefix(message, "An ARN in the specified key policy")
	case kmsapi.LimitExceededException:
		return strings.HasPrefix(message, "The policy exceeds")
	case kmsapi.ValidationException, identity.ValidationError:
		return strings.Contains(message, "at 'policy' failed")
	}
	return false
}
