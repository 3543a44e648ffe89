package identity

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// maxRemoteCallerBytes is the maximum size of an encoded RemoteCaller. It is large enough for any
// session that fits in a session token.
const maxRemoteCallerBytes = 16 << 10

// remoteCallerVersion is the first byte of an encoded RemoteCaller. It makes an older reader reject a newer format
// instead of ignoring fields that restrict the caller.
const remoteCallerVersion = 2

// maxRequestIDBytes limits the request ID, which only audit records use.
const maxRequestIDBytes = 128

// Errors from decoding and resolving a RemoteCaller.
var (
	// errRemoteCaller means that an encoded RemoteCaller is malformed.
	errRemoteCaller = errors.New("malformed caller identity from another Region")
	// errUnknownCaller means that this Region's identity file does not define the remote caller.
	errUnknownCaller = errors.New("caller is not defined in this Region's identity file")
)

// A RemoteCaller describes a caller to another Region, so that the peer can authorize the same
// principal. It carries the ARN, session attributes and request metadata; the peer looks up the
// rest in its identity file. It contains no secret access key or session token.
type RemoteCaller struct {
	ARN         string   `cbor:"1,keyasint"`
	UserID      string   `cbor:"2,keyasint,omitempty"` // unique ID, which changes if the user or role is re-created
	AccessKeyID string   `cbor:"3,keyasint,omitempty"`
	Temporary   bool     `cbor:"4,keyasint,omitempty"`
	TokenIssued int64    `cbor:"5,keyasint,omitempty"` // Unix milliseconds
	MFA         *bool    `cbor:"6,keyasint,omitempty"`
	Tags        []string `cbor:"7,keyasint,omitempty"` // session tags as alternating keys and values
	Policy      string   `cbor:"8,keyasint,omitempty"` // inline session policy as JSON
	PolicyNames []string `cbor:"9,keyasint,omitempty"` // managed session policies
	SourceID    string   `cbor:"10,keyasint,omitempty"`
	RequestID   string   `cbor:"11,keyasint,omitempty"`
	SourceIP    string   `cbor:"12,keyasint,omitempty"`
	UserAgent   string   `cbor:"13,keyasint,omitempty"`
	Role        string   `cbor:"14,keyasint,omitempty"` // role ARN, for role sessions
	// Needed for service principals, whose names contain no account ID.
	Account string `cbor:"15,keyasint,omitempty"`

	// The remaining fields are empty in version 1, which stored key records may still have.

	SourceARN     string `cbor:"16,keyasint,omitempty"` // aws:SourceArn of a service principal
	SourceAccount string `cbor:"17,keyasint,omitempty"` // aws:SourceAccount of a service principal
	RequestTime   int64  `cbor:"18,keyasint,omitempty"` // Region time, in Unix milliseconds
	Authorized    bool   `cbor:"19,keyasint,omitempty"` // the other Region has already allowed the request
	Issuer        string `cbor:"20,keyasint,omitempty"` // ARN of the user that created a federated user's session
}

// RemoteCaller describes c for another Region. The fields that describe the request are left for
// the calling code to fill in.
func (c *Caller) RemoteCaller() RemoteCaller {
	return RemoteCaller{
		ARN:         c.Attrs.ARN,
		UserID:      c.Attrs.UserID,
		AccessKeyID: c.AccessKeyID,
		Temporary:   c.Temporary,
		TokenIssued: c.Attrs.TokenIssued,
		Role:        c.Attrs.Role,
		Account:     c.Attrs.Account,
		MFA:         c.Attrs.MFA,
		Tags:        sortedTags(c.sessionTags),
		Policy:      c.sessionPolicy,
		PolicyNames: c.sessionPolicies,
		SourceID:    c.SourceIdentity,
		Issuer:      c.Attrs.User,
	}
}

// Encode returns the wire format, or an error if it exceeds maxRemoteCallerBytes. It truncates an
// oversized request ID. It never shortens or drops a value that policies can test, because a Deny
// statement might then not match in the other Region.
func (rc RemoteCaller) Encode() ([]byte, error) {
	rc.RequestID = rc.RequestID[:min(len(rc.RequestID), maxRequestIDBytes)]
	b := append([]byte{remoteCallerVersion}, canonical.Marshal(rc)...)
	if len(b) > maxRemoteCallerBytes {
		return nil, fmt.Errorf(
			"the caller's session and user agent are %d bytes, over the limit of %d for cross-Region requests",
			len(b), maxRemoteCallerBytes,
		)
	}
	return b, nil
}

// DecodeRemoteCaller decodes and validates the output of [RemoteCaller.Encode].
func DecodeRemoteCaller(b []byte) (*RemoteCaller, error) {
	if len(b) == 0 || len(b) > maxRemoteCallerBytes || b[0] == 0 {
		return nil, errRemoteCaller
	}
	if err := format.Check("the caller's session", b[0], remoteCallerVersion); err != nil {
		return nil, err
	}
	rc := new(RemoteCaller)
	if err := canonical.Unmarshal(b[1:], rc); err != nil {
		return nil, errRemoteCaller
	}
	if rc.ARN == "" || len(rc.Tags)%2 != 0 || len(rc.Tags) > 2*maxTags || len(rc.PolicyNames) > maxSessionPolicies {
		return nil, errRemoteCaller
	}
	return rc, nil
}

// ResolveCaller resolves a caller from another Region and attaches its policies from the local identity
// file. It does not check session expiry, because the session was valid when the original request was
// made. It returns errUnknownCaller if the file has no such principal, and errRemoteCaller if the
// session's attributes are invalid.
func (d *Directory) ResolveCaller(partition string, rc *RemoteCaller) (*Caller, error) {
	// A federated user is not in the file. It derives from its Issuer, the user who requested its token.
	known, ok := d.Principal(partition, cmp.Or(rc.Issuer, rc.ARN))
	if ok && rc.Issuer != "" {
		_, name, _ := strings.Cut(rc.UserID, ":") // ACCOUNT:NAME
		session := &Session{Name: name, Tags: rc.Tags, Policy: rc.Policy, PolicyNames: rc.PolicyNames}
		var err error
		known, err = d.federatedCaller(partition, *known, session)
		if err != nil {
			return nil, errRemoteCaller
		}
	}
	// The unique ID must match too: the same ARN may belong to a re-created user or role here.
	if !ok || known.Attrs.ARN != rc.ARN || known.Attrs.UserID != rc.UserID || known.Attrs.Account != rc.Account {
		return nil, errUnknownCaller
	}
	c := *known
	c.AccessKeyID = rc.AccessKeyID
	c.Temporary = rc.Temporary
	c.SourceIdentity = rc.SourceID
	c.Attrs.TokenIssued, c.Attrs.MFA = rc.TokenIssued, rc.MFA
	if c.Attrs.Kind != policy.RoleSession {
		return &c, nil
	}
	// A role session also has tags and session policies, which may name managed policies of its account.
	a, _, ok := d.roleOf(&c)
	if !ok {
		return nil, errUnknownCaller
	}
	if err := c.applySession(a, rc.Tags, rc.Policy, rc.PolicyNames); err != nil {
		return nil, errRemoteCaller
	}
	return &c, nil
}

// AuditCaller builds a Caller for audit records without consulting the identity file. The result
// has no policies and must not be used for authorization.
func (rc *RemoteCaller) AuditCaller() *Caller {
	c := &Caller{AccessKeyID: rc.AccessKeyID, SourceIdentity: rc.SourceID, Temporary: rc.Temporary}
	c.Attrs = policy.Principal{
		Kind:        policy.Root,
		Account:     rc.Account,
		ARN:         rc.ARN,
		UserID:      rc.UserID,
		Role:        rc.Role,
		TokenIssued: rc.TokenIssued,
		MFA:         rc.MFA,
	}
	p, err := arn.ParsePrincipal(rc.ARN)
	kind, rest, _ := strings.Cut(p.Resource, "/")
	switch {
	case err != nil:
		c.Attrs.Kind, c.Attrs.Service = policy.Service, rc.ARN
	case kind == "user":
		c.Attrs.Kind = policy.User
		c.Attrs.UserName = withoutPath(rest)
	case kind == "assumed-role":
		c.Attrs.Kind = policy.RoleSession
	case kind == "federated-user":
		c.Attrs.Kind = policy.FederatedUser
	}
	return c
}

// roleOf returns the account and role of a role session.
func (d *Directory) roleOf(c *Caller) (*account, *role, bool) {
	id, name, ok := parseRole(c.Attrs.Role)
	if !ok {
		return nil, nil, false
	}
	a, r := d.role(id, name)
	return a, r, r != nil
}
