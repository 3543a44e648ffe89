package identity

import (
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// A Caller is an authenticated principal with the policies that apply to it. It is shared by all
// requests that use the same access key and must not be modified.
type Caller struct {
	// Attrs holds what policies can test about the principal, such as its ARN, account and tags.
	Attrs       policy.Principal
	AccessKeyID string
	// Policies holds the caller's identity policies (including its groups'), permissions boundary,
	// session policies and service control policies. The key policy is added per request.
	Policies policy.Policies

	SessionName    string // sts:RoleSessionName, for role sessions
	SourceIdentity string // value of the aws:SourceIdentity condition key
	Temporary      bool   // the request used a session token

	chain       []string          // roles assumed so far by role chaining, including the current one
	transitive  []string          // keys of the session tags that propagate through role chaining
	sessionTags map[string]string // excludes the role's own tags

	sessionPolicy   string   // inline session policy as JSON, or empty
	sessionPolicies []string // names of managed session policies
}

// Principal returns the caller's identity as recorded in the event log and in errors.
func (c *Caller) Principal() kmsapi.Principal {
	return kmsapi.Principal{Account: c.Attrs.Account, ARN: c.Attrs.ARN, AccessKeyID: c.AccessKeyID}
}

// CallerOf returns the authenticated caller of a request, or nil if the request was not authenticated by
// signature.
func CallerOf(call *kmsapi.Call) *Caller {
	c, _ := call.Identity.(*Caller)
	return c
}

// IsRoot reports whether the caller is an account's root user.
func (c *Caller) IsRoot() bool { return c.Attrs.Kind == policy.Root }

// IsService reports whether the caller is an AWS service principal.
func (c *Caller) IsService() bool { return c.Attrs.Kind == policy.Service }

// A Secret is a secret access key. It prints as "redacted".
type Secret string

const redacted = "redacted"

// Reveal returns the secret in plaintext.
func (s Secret) Reveal() string { return string(s) }

// String implements fmt.Stringer.
func (Secret) String() string { return redacted }

// Format implements fmt.Formatter and redacts the secret for every verb.
func (Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalText implements encoding.TextMarshaler and redacts the secret in JSON and logs.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }
