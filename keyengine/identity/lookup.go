package identity

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// PrincipalStatus describes whether the identity file defines a principal.
type PrincipalStatus uint8

// Results of [Directory.LookupPrincipal].
const (
	Listed   PrincipalStatus = iota // all of the principal's policies are known
	Unlisted                        // the account is not in the file, so the IAM policies are unknown
	Gone                            // the account is in the file, but the principal was deleted or never existed
)

// LookupPrincipal resolves an ARN, unique ID or service name to a caller. Unlike
// [Directory.Principal], it also accepts principals that are not in the identity file, because key
// policies can name any principal. It returns false only if name is malformed or in another
// partition. For an unknown unique ID, it returns a nil caller and Gone.
func (d *Directory) LookupPrincipal(partition, name string) (*Caller, PrincipalStatus, bool) {
	if c, ok := d.service(name); ok {
		return c, Listed, true
	}
	if arn.IsUniqueID(name) {
		return d.byID(partition, name)
	}
	p, err := arn.ParsePrincipal(name)
	switch {
	case err != nil && isServiceName(name):
		return (&service{name: name}).caller(), Listed, true
	case err != nil || p.Partition != partition:
		return nil, 0, false
	case p.Resource == "root":
		return d.RootCaller(partition, p.Account), Listed, true
	}
	if d == nil || d.accounts[p.Account] == nil {
		return unlistedCaller(name, p), Unlisted, true
	}
	if known, ok := d.Principal(partition, name); ok {
		return known, Listed, true
	}
	return unlistedCaller(name, p), Gone, true
}

// unlistedCaller returns a caller, without policies, for a principal that is not in the identity
// file. p is the parsed form of its ARN, name.
func unlistedCaller(name string, p arn.Principal) *Caller {
	c := &Caller{Attrs: policy.Principal{Kind: policy.User, Account: p.Account, ARN: name}}
	kind, rest, _ := strings.Cut(p.Resource, "/")
	last := withoutPath(rest)
	switch kind {
	case "user":
		c.Attrs.UserName = last
	case "role":
		c.Attrs.Kind = policy.RoleSession
		c.Attrs.Role = name
		c.Attrs.ARN = stsARN(p.Partition, p.Account, last, "session")
		c.SessionName = "session"
	case "assumed-role":
		role, session, _ := strings.Cut(rest, "/")
		c.Attrs.Kind = policy.RoleSession
		c.Attrs.Role = iamARN(p.Partition, p.Account, "role/"+role)
		c.SessionName = session
	case "federated-user":
		c.Attrs.Kind = policy.FederatedUser
		c.Attrs.User = iamARN(p.Partition, p.Account, "user/"+last)
	}
	return c
}

// byID finds an IAM user, role or role session by its unique ID.
func (d *Directory) byID(partition, id string) (*Caller, PrincipalStatus, bool) {
	if c, ok := d.Principal(partition, d.ARNOf(partition, id)); ok {
		return c, Listed, true
	}
	return nil, Gone, true
}

// ARNOf returns the ARN of the user, role or role session with the given unique ID, or "" if there
// is none. It is the inverse of [Directory.Identify].
func (d *Directory) ARNOf(partition, id string) string {
	if d == nil {
		return ""
	}
	roleID, session, isSession := strings.Cut(id, ":")
	for _, a := range d.accounts {
		for _, u := range a.users {
			if u.id == id {
				return iamARN(partition, a.id, "user"+u.path+u.name)
			}
		}
		for _, r := range a.roles {
			switch {
			case r.id != roleID:
			case isSession:
				return stsARN(partition, a.id, r.name, session)
			default:
				return r.arn(partition, a)
			}
		}
	}
	return ""
}

// isServiceName reports whether name looks like an AWS service principal, such as
// sns.amazonaws.com.
func isServiceName(name string) bool {
	host, ok := strings.CutSuffix(strings.TrimSuffix(name, ".cn"), ".amazonaws.com")
	return ok && host != "" && strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-.") == ""
}
