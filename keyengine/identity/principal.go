package identity

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// MayExist reports whether the principal with the given ARN may exist. See [Directory.Identify].
func (d *Directory) MayExist(partition, name string) bool {
	_, ok := d.Identify(partition, name)
	return ok
}

// Identify returns the unique ID of the user, role or role session with the given ARN, and whether
// that principal may exist. A session's ID is its role's ID, a colon and its name. A principal is
// assumed to exist if there is no identity file, if its account is not in the file, or if its
// account was copied from another emulator (mirrored). The ID of an assumed principal is empty.
func (d *Directory) Identify(partition, name string) (id string, ok bool) {
	id, ok = d.identify(partition, name)
	if ok {
		return id, true
	}
	p, err := arn.ParsePrincipal(name)
	return "", err == nil && p.Partition == partition && d.Mirrored(p.Account)
}

// identify returns the unique ID of the user, role or role session with the ARN name, and whether that
// principal may exist. A principal that the identity file cannot rule out is assumed to exist, with an
// empty ID. Unlike Identify, it makes no exception for accounts copied from another emulator.
func (d *Directory) identify(partition, name string) (id string, ok bool) {
	if d == nil { // no identity file
		return "", true
	}
	p, err := arn.ParsePrincipal(name)
	if err != nil || p.Partition != partition {
		return "", false
	}
	a := d.accounts[p.Account]
	if a == nil { // the file does not describe this account
		return "", true
	}
	// Users and roles are indexed by lowercase name, but the ARN must match exactly, in case and path.
	kind, rest, _ := strings.Cut(p.Resource, "/")
	switch kind {
	case "user":
		u := a.users[strings.ToLower(withoutPath(rest))]
		if u == nil || iamARN(partition, a.id, "user"+u.path+u.name) != name {
			return "", false
		}
		return u.id, true
	case "role":
		r := a.roles[strings.ToLower(withoutPath(rest))]
		if r == nil || r.arn(partition, a) != name {
			return "", false
		}
		return r.id, true
	case "assumed-role":
		role, session, _ := strings.Cut(rest, "/")
		r := a.roles[strings.ToLower(role)]
		if r == nil || r.name != role {
			return "", false
		}
		return r.id + ":" + session, true
	}
	return "", true // root user or federated user
}

// withoutPath returns the name at the end of an IAM path, such as alice in user/staff/alice.
func withoutPath(resource string) string { return resource[strings.LastIndexByte(resource, '/')+1:] }

// Principal returns the caller for a service name or for the ARN of a root user, user, role or role
// session. The result has no session tags or session policies. Without an identity file, only root
// users resolve.
func (d *Directory) Principal(partition, name string) (*Caller, bool) {
	p, err := arn.ParsePrincipal(name)
	_, exists := d.identify(partition, name) // also guarantees that the lookups by name below succeed
	switch {
	case err != nil: // not an ARN
		return d.service(name)
	case p.Partition != partition || !exists:
		return nil, false
	case p.Resource == "root":
		return d.RootCaller(partition, p.Account), true
	case d == nil: // no identity file
		return nil, false
	}
	a := d.accounts[p.Account]
	if a == nil {
		return nil, false
	}
	kind, rest, _ := strings.Cut(p.Resource, "/")
	lowerName := strings.ToLower(withoutPath(rest))
	switch kind {
	case "user":
		return d.userCaller(partition, a, a.users[lowerName]), true
	case "role": // only a session of a role can be a caller, so use a placeholder session name
		return d.roleCaller(partition, a, a.roles[lowerName], "session"), true
	case "assumed-role":
		role, session, _ := strings.Cut(rest, "/")
		return d.roleCaller(partition, a, a.roles[strings.ToLower(role)], session), true
	}
	return nil, false
}

// service returns the caller for a service principal defined in the identity file.
func (d *Directory) service(name string) (*Caller, bool) {
	if d == nil {
		return nil, false
	}
	for _, s := range d.services {
		if s.name == name {
			return s.caller(), true
		}
	}
	return nil, false
}
