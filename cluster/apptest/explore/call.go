package explore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// A Call is one attempt of a request to KMS or, during an outage, to STS. It holds no plaintext or key material.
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
	sdk          string
	impliedKey   string // the key that a request without Key uses
	forSTS       bool
	underLoad    bool // a service has sent it after its start-up
	arrived      time.Time
	held         time.Duration // by a silent Region, until the client gave up
	fields       []string      // names of the request's fields, sorted
	names        []ref         // the keys and aliases that the request uses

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
		sdk:          strings.Clone(req.SDK()),
		impliedKey:   impliedKey(fields),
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

// impliedKey returns the key in the header of a request's ciphertext, or "".
func impliedKey(fields map[string]json.RawMessage) string {
	var raw []byte
	_ = json.Unmarshal(fields["CiphertextBlob"], &raw) // most requests have none
	blob, err := ciphertext.Parse(raw)
	if err != nil {
		return ""
	}
	return blob.Key.KeyID
}

// resource returns the key ID or alias name that the call uses, which unlike an ARN is the same in every Region.
func (c Call) resource() string { return parseRef(cmp.Or(c.Key, c.impliedKey), "").name }

func (c Call) succeeded() bool {
	return c.Status == http.StatusOK || c.Error == kmsapi.DryRunOperationException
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
