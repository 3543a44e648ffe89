package kmsapi

// A Denial identifies the authorization check that a request failed. A request can need several checks, and AWS's
// error messages conceal or omit which one failed. The audit log stores the Denial, so that `meridian explain` can
// repeat that check. Clients never see it.
type Denial struct {
	Check    Check  `json:"check"`
	Action   string `json:"action,omitempty"` // such as kms:TagResource; empty if another Region decided
	Resource string `json:"resource"`         // ARN, or "*"
	Region   string `json:"region,omitempty"` // that made the check, if it is not the request's
	AtMillis int64  `json:"at"`               // aws:CurrentTime
	Reason   string `json:"reason,omitempty"` // such as no-identity; empty if another Region decided
	Grant    string `json:"grant,omitempty"`  // ID of the grant to retire
	// Context holds the condition keys, in lower case, that follow neither from the parameters of a KMS request nor
	// from the Region's state.
	Context map[string][]string `json:"context,omitempty"`
}

// Check is a kind of authorization check.
type Check string

// Kinds of authorization checks.
const (
	CheckKey        Check = "key"         // a permission on a key
	CheckMissingKey Check = "missing-key" // the same on a key that does not exist, which KMS conceals
	CheckIdentity   Check = "identity"    // a permission that only IAM policies can give
	CheckKeyRole    Check = "key-role"    // the creation of the service-linked role for multi-Region keys
	CheckLockout    Check = "lockout"     // the lockout safety check of a new key policy
	CheckReplica    Check = "replica"     // the checks of ReplicateKey in the replica's Region
	CheckPrimary    Check = "primary"     // the check of UpdatePrimaryRegion in the new primary's Region
	CheckSession    Check = "session"     // a permission of STS
)
