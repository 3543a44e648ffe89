package identity

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// sessionKeyPrefix starts the access key ID of all temporary credentials.
const sessionKeyPrefix = "ASIA"

// MaxSessionBytes is the maximum size of an encoded session, whose token is sent in an HTTP header
// with every request.
const MaxSessionBytes = 12 << 10

// Versions of the session encoding. A federated user's session has its own, because an older node
// would take it for an unrestricted session of its issuer.
const (
	sessionVersion   = 1
	federatedVersion = 2
)

// errSession means that a session is malformed or that its access key or role no longer exists.
var errSession = errors.New("session is invalid or revoked")

// A Session is the plaintext of an STS session token. Its references are resolved on each use, so
// deleting or re-creating the role, or deleting the issuing access key, revokes the session.
type Session struct {
	Version     uint64 `cbor:"1,keyasint"`
	AccessKeyID string `cbor:"2,keyasint"`
	Secret      Secret `cbor:"3,keyasint"`
	IssuedAt    int64  `cbor:"4,keyasint"` // Unix seconds
	Expires     int64  `cbor:"5,keyasint"`
	Account     string `cbor:"6,keyasint"`
	// Access key ID that called GetSessionToken or GetFederationToken; empty for role sessions.
	Issuer      string   `cbor:"7,keyasint"`
	Role        string   `cbor:"8,keyasint"`
	RoleID      string   `cbor:"9,keyasint"`
	Name        string   `cbor:"10,keyasint"`
	Policy      string   `cbor:"11,keyasint"` // inline session policy as JSON, or empty
	PolicyNames []string `cbor:"12,keyasint"` // managed session policies
	Tags        []string `cbor:"13,keyasint"` // session tags as alternating keys and values
	Transitive  []string `cbor:"14,keyasint"` // keys of the tags that propagate through role chaining
	SourceID    string   `cbor:"15,keyasint"`
	Chain       []string `cbor:"16,keyasint"` // roles assumed so far, ending with this session's role
	// Padding gives the token the size that the client asked for.
	Padding []byte `cbor:"17,keyasint,omitempty"`
}

// federated reports whether the session is from GetFederationToken.
func (s *Session) federated() bool { return s.Issuer != "" && s.Name != "" }

func (s *Session) version() uint64 {
	if s.federated() {
		return federatedVersion
	}
	return sessionVersion
}

// Encode sets s.Version and returns the plaintext of the session token, including the secret.
func (s *Session) Encode() []byte {
	s.Version = s.version()
	return canonical.Marshal(wireSession(*s))
}

// DecodeSession decodes a decrypted session token.
func DecodeSession(b []byte) (*Session, error) {
	if len(b) > MaxSessionBytes {
		return nil, errSession
	}
	var s wireSession
	if err := canonical.Unmarshal(b, &s); err != nil {
		return nil, errSession
	}
	if s.Version != (*Session)(&s).version() || len(s.Tags)%2 != 0 || len(s.Tags) > 2*maxTags {
		return nil, errSession
	}
	out := Session(s)
	return &out, nil
}

// wireSession is a Session without methods, used for CBOR encoding.
type wireSession Session

// Caller resolves an STS session to its caller, with the current policies of its role or user. It
// returns errSession if the role, or the access key that requested the session, is no longer valid. The
// lookupKey function returns the owner of an active access key, or nil.
func (d *Directory) Caller(partition string, s *Session, lookupKey func(accessKeyID string) *Caller) (*Caller, error) {
	issuedAtMillis := 1000 * s.IssuedAt
	// s.Issuer is the access key that called GetSessionToken or GetFederationToken. Such a session derives
	// from the owner of that key. Any other is a session of a role.
	if s.Issuer != "" {
		issuer := lookupKey(s.Issuer)
		if issuer == nil || issuer.Attrs.Account != s.Account {
			return nil, fmt.Errorf("access key %s is deleted or inactive: %w", s.Issuer, errSession)
		}
		c := *issuer
		c.AccessKeyID = s.AccessKeyID
		c.Temporary = true
		c.Attrs.TokenIssued = issuedAtMillis
		c.Attrs.MFA = new(false)
		if s.federated() {
			return d.federatedCaller(partition, c, s)
		}
		return &c, nil
	}
	a, r := d.role(s.Account, s.Role)
	if r == nil || r.id != s.RoleID {
		return nil, fmt.Errorf("role %s was deleted or re-created: %w", s.Role, errSession)
	}
	c := d.roleCaller(partition, a, r, s.Name)
	c.AccessKeyID = s.AccessKeyID
	c.SourceIdentity = s.SourceID
	c.chain = s.Chain
	c.transitive = s.Transitive
	c.Attrs.TokenIssued = issuedAtMillis
	c.Attrs.MFA = new(false)
	if err := c.applySession(a, s.Tags, s.Policy, s.PolicyNames); err != nil {
		return nil, err
	}
	return c, nil
}

// applySession adds session tags and session policies to the caller of a role session or federated user.
func (c *Caller) applySession(a *account, tags []string, text string, names []string) error {
	c.sessionPolicy, c.sessionPolicies = text, names
	c.sessionTags = map[string]string{}
	for i := 0; i+1 < len(tags); i += 2 {
		c.sessionTags[tags[i]] = tags[i+1]
	}
	c.Attrs.Tags = mergeTags(c.Attrs.Tags, c.sessionTags)
	if text != "" {
		doc, err := sessionPolicy.read(text)
		if err != nil {
			return fmt.Errorf("invalid session policy: %w", errSession)
		}
		c.Policies.Session = append(c.Policies.Session, policy.Attached{Name: "given with AssumeRole", Document: doc})
	}
	for _, name := range names {
		p := a.policy(name)
		if p == nil { // fail closed: a deleted session policy denies everything
			p = &policy.Attached{Name: name, Document: mustParse(denyAll)}
		}
		c.Policies.Session = append(c.Policies.Session, *p)
	}
	return nil
}

// mergeTags returns base with overrides applied. Tag keys are case-insensitive.
func mergeTags(base, overrides map[string]string) map[string]string {
	out := maps.Clone(base)
	if out == nil {
		out = map[string]string{}
	}
	for key, value := range overrides {
		maps.DeleteFunc(out, func(k, _ string) bool { return strings.EqualFold(k, key) })
		out[key] = value
	}
	return out
}

func (d *Directory) role(id, name string) (*account, *role) {
	if d == nil || d.accounts[id] == nil {
		return nil, nil
	}
	a := d.accounts[id]
	return a, a.roles[strings.ToLower(name)]
}

// sortedTags flattens tags into alternating keys and values, sorted by key.
func sortedTags(tags map[string]string) []string {
	out := make([]string, 0, 2*len(tags))
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		out = append(out, key, tags[key])
	}
	return out
}
