package adminapi

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region"
)

// Question asks whether a principal is authorized for an action in one Region.
type Question struct {
	Principal string            `json:"principal"`     // ARN or service name
	Action    string            `json:"action"`        // such as kms:Decrypt
	Key       string            `json:"key,omitempty"` // key ID, ARN or alias; empty for actions without a key
	Context   map[string]string `json:"context,omitempty"`
	Tokens    []string          `json:"tokens,omitempty"` // grant tokens
	// Overrides the key policy; if given alone, it is only validated.
	Policy   string `json:"policy,omitempty"`
	Seq      uint64 `json:"seq,omitempty"` // evaluate as of this event log record
	AtMillis int64  `json:"at,omitempty"`  // evaluate as of this Region time
	// Consistency is "strong" (the default) for a linearizable read, or "eventual" to use the
	// node's local state.
	Consistency string `json:"consistency,omitempty"`
	// Recorded asks for Predictions instead of one decision, and Inventory for Keys, Conditions and Attachments.
	Recorded  []region.RecordedRequest `json:"recorded,omitempty"`
	Inventory bool                     `json:"inventory,omitempty"`
	// Served asks for the decision on a request in the audit log. Seq and AtMillis select the state.
	Served *region.ServedRequest `json:"served,omitempty"`
}

// ExplainResponse is an authorization decision with its reasons.
type ExplainResponse struct {
	Region string `json:"region"`
	Seq    uint64 `json:"seq"` // last event log record reflected in the decision
	Time   string `json:"time"`
	region.Explanation
	Predictions []region.Prediction `json:"predictions,omitempty"`
	Keys        []*KeyState         `json:"keys,omitempty"`       // with all grants
	Conditions  []policy.Condition  `json:"conditions,omitempty"` // of all IAM policies
	// Attachments has the IAM policies with the principals that they govern.
	Attachments []identity.Attachment `json:"attachments,omitempty"`
}

// Explain evaluates an authorization request and returns the decision with its reasons.
func (c *Client) Explain(ctx context.Context, q Question) (r ExplainResponse, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/explain", q, &r)
}
