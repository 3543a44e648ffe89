package explore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/stale"
)

// A Call is one attempt of a KMS request. It holds no plaintext or key material.
type Call struct {
	Operation string       `json:"operation"`
	Region    string       `json:"region"`
	Key       string       `json:"key,omitempty"`   // the key or alias that the request names
	Status    int          `json:"status"`          // 0 if the client got no response
	Error     string       `json:"error,omitempty"` // error code
	Message   string       `json:"message,omitempty"`
	Injected  rules.Effect `json:"injected,omitempty"` // by any rule, including the command's own
	Faulted   bool         `json:"faulted,omitempty"`  // the run's fault hit this attempt

	invocationID string
	fields       []string // names of the request's fields, sorted
	names        []ref    // the keys and aliases that the request uses

	// The remaining fields record which faults were possible at this call.
	alternatives []stale.Alternative
	aliases      []ref // those of names that an operator could move
	seesRole     bool  // the response may depend on which Region has the primary of an existing key
	canLag       bool  // the change completes in the background
}

// A ref is a key ID or an alias name, in an account.
type ref struct{ account, name string }

// parseRef parses a key ID, alias name or ARN that a caller in account has sent.
func parseRef(text, account string) ref {
	if parts := strings.SplitN(text, ":", 6); len(parts) == 6 && parts[0] == "arn" {
		return ref{parts[4], strings.TrimPrefix(parts[5], "key/")}
	}
	return ref{strings.Clone(account), text}
}

func newCall(req *rules.Request) Call {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(req.Body, &fields) // a malformed request has no fields
	c := Call{
		Operation:    req.Operation,
		Region:       req.Region,
		Key:          fmt.Sprintf("%.320s", cmp.Or(string(req.Fields.AliasName), string(req.Fields.KeyID))),
		invocationID: strings.Clone(req.InvocationID),
		fields:       slices.Sorted(maps.Keys(fields)),
	}
	for _, field := range []string{"KeyId", "SourceKeyId", "DestinationKeyId"} {
		var text string
		if json.Unmarshal(fields[field], &text) == nil {
			c.names = append(c.names, parseRef(text, req.Account))
		}
	}
	return c
}

func (c *Call) setOutcome(resp rules.Response) {
	c.Status, c.Injected = resp.Status, resp.Injected
	switch {
	case resp.Error != nil:
		c.Error, c.Message = resp.Error.Code, resp.Error.Message
	case resp.Status != http.StatusOK:
		c.Error = http.StatusText(resp.Status) // empty if there was no response
	}
}

func (c Call) mutating() bool {
	op, ok := kmsapi.Lookup(c.Operation)
	return ok && op.Mutating()
}

func (c Call) cryptographic() bool {
	op, ok := kmsapi.Lookup(c.Operation)
	return ok && op.Kind == kmsapi.DataPlane
}

func (c Call) has(field string) bool { return slices.Contains(c.fields, field) }

// startsLongList reports whether the call requests the first page of a list that AWS's quotas allow
// to have more. A key's aliases and tags, for example, always fit into one page.
func (c Call) startsLongList() bool {
	if c.has("Marker") {
		return false
	}
	switch c.Operation {
	case "ListKeys", "ListRetirableGrants":
		return true
	case "ListAliases":
		return !c.has("KeyId")
	case "ListGrants":
		return !c.has("GrantId")
	}
	return false
}

// asynchronous reports whether AWS completes the call's change after it has responded.
func (c Call) asynchronous() bool {
	switch c.Operation {
	case "RotateKeyOnDemand", "ReplicateKey", "UpdatePrimaryRegion":
		return true
	case "EnableKeyRotation", "DisableKeyRotation", "ImportKeyMaterial":
		return strings.Contains(c.Key, "mrk-")
	}
	return false
}

// String returns the request and its outcome on one line.
func (c Call) String() string {
	outcome := cmp.Or(c.Error, "ok")
	if c.Status == 0 {
		outcome = "no response"
	}
	return fmt.Sprintf("%s in %s: %s", strings.TrimSpace(c.Operation+" "+c.Key), c.Region, outcome)
}
