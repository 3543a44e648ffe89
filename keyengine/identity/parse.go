package identity

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// Limits of an identity file.
const (
	MaxBytes           = 4 << 20
	maxAccounts        = 1000
	maxPerAccount      = 5000 // users, groups, roles or policies per account
	maxPolicies        = 20   // per user, group, role or organization level
	maxKeys            = 2    // access keys per user, as in AWS
	maxGroups          = 10   // per user
	maxTags            = 50
	maxSessionPolicies = 10 // managed policies per session
	maxUnits           = 1000
	maxDepth           = 5 // nesting of organizational units
	maxDocuments       = 16 << 20
)

// reader holds the state for parsing one identity file.
type reader struct {
	strictyaml.Reader
	d                *Directory
	accessKeyLines   map[string]int // line number by access key ID
	lastPolicyLength int            // non-whitespace characters in the most recently read policy
	bytes            int            // total size of all policies, counting each use of a YAML alias
}

// Parse parses and validates an identity file, which defines a cluster's AWS accounts, principals and
// policies. The error lists problems by line number.
func Parse(text []byte) (*Directory, error) {
	sum := sha256.Sum256(text)
	defaultSCP := &policy.Attached{Name: fullAccess, Document: mustParse(allowAll)} // AWS's FullAWSAccess
	r := &reader{accessKeyLines: map[string]int{}, d: &Directory{
		digest:   hex.EncodeToString(sum[:]),
		units:    map[string]*orgUnit{},
		accounts: map[string]*account{},
		scps:     map[string]*policy.Attached{fullAccess: defaultSCP},
	}}
	root, err := r.Open(text, MaxBytes)
	if err != nil {
		return nil, err
	}
	var shares []*yaml.Node // AWS RAM shares are parsed last, because they may refer to accounts defined later
	addShare := func(n *yaml.Node) { shares = append(shares, n) }
	r.Fields(root, "the file", strictyaml.Members{
		"developmentKeys": func(n *yaml.Node) { // whether the built-in access keys work; stays nil if not set
			r.d.development = new(bool)
			r.Bool(r.d.development)(n)
		},
		"organization": r.organization,
		"accounts":     func(n *yaml.Node) { r.List(n, "accounts", maxAccounts, r.account) },
		"services":     func(n *yaml.Node) { r.List(n, "services", maxAccounts, r.service) },
		"shares":       func(n *yaml.Node) { r.List(n, "shares", maxShares, addShare) },
	})
	r.readShares(shares)
	r.check() // for undefined names and cycles of role trust
	if err := r.Err(); err != nil {
		return nil, err
	}
	return r.d, nil
}

// organization parses the organization section: its units and service control policies.
func (r *reader) organization(n *yaml.Node) {
	controls := func(n *yaml.Node) {
		r.List(n, "policies", maxPerAccount, func(n *yaml.Node) {
			doc, name := r.named(n, "", controlPolicy)
			if _, duplicate := r.d.scps[name]; duplicate {
				r.Fail(n, "duplicate service control policy %.128q", name)
			}
			r.d.scps[name] = doc
		})
	}
	r.Fields(n, "organization", strictyaml.Members{
		"id":                r.Text(&r.d.organization),
		"managementAccount": r.Text(&r.d.management),
		"policies":          controls,
		"rootPolicies":      r.names("rootPolicies", maxPolicies, &r.d.rootSCPs),
		"units":             func(n *yaml.Node) { r.List(n, "units", maxUnits, r.unit) },
	})
}

func (r *reader) unit(n *yaml.Node) {
	u := &orgUnit{line: n.Line}
	r.Fields(n, "a unit", strictyaml.Members{
		"name": r.Text(&u.name), "parent": r.Text(&u.parent), "policies": r.names("policies", maxPolicies, &u.policies),
	})
	if r.name(n, "a unit", u.name, 128) && r.d.units[u.name] != nil {
		r.Fail(n, "organizational unit %s is already defined on line %d", u.name, r.d.units[u.name].line)
	}
	r.d.units[u.name] = u
}

// account parses an account with its policies, groups, users and roles.
func (r *reader) account(n *yaml.Node) {
	a := &account{
		line: n.Line, managed: map[string]*policy.Attached{}, awsManaged: map[string]*policy.Attached{},
		groups: map[string]*group{}, users: map[string]*user{}, roles: map[string]*role{},
	}
	inOrganization, hasServiceLinkedRole := true, true // the defaults

	// The account's lists need its ID, which may follow them in the file. So later returns a field reader
	// that only queues a list, and the loop at the end parses the queued lists.
	var deferred []func()
	later := func(label string, read func(*account, *yaml.Node)) func(*yaml.Node) {
		return func(n *yaml.Node) {
			readItem := func(item *yaml.Node) { read(a, item) }
			deferred = append(deferred, func() { r.List(n, label, maxPerAccount, readItem) })
		}
	}

	rootFields := strictyaml.Members{"accessKeys": r.accessKeys(&a.rootKeys)}
	r.Fields(n, "an account", strictyaml.Members{
		"id":                 r.Text(&a.id),
		"name":               func(*yaml.Node) {}, // only for the file's readers
		"unit":               r.Text(&a.unit),     // organizational unit
		"inOrganization":     r.Bool(&inOrganization),
		"mirrored":           r.Bool(&a.mirrored), // copied from another emulator's IAM
		"multiRegionKeyRole": r.Bool(&hasServiceLinkedRole),
		"revokedAccessKeys":  r.names("revokedAccessKeys", maxPerAccount, &a.revoked),
		"controlPolicies":    r.names("controlPolicies", maxPolicies, &a.scps),
		"root":               func(n *yaml.Node) { r.Fields(n, "root", rootFields) },
		"policies":           later("policies", r.managedPolicy),
		"awsManagedPolicies": later("awsManagedPolicies", r.awsManagedPolicy),
		"groups":             later("groups", r.group),
		"users":              later("users", r.user),
		"roles":              later("roles", r.role),
	})
	a.outside = !inOrganization
	a.lacksKeyRole = !hasServiceLinkedRole

	switch first := r.d.accounts[a.id]; {
	case len(a.id) != 12 || strings.Trim(a.id, "0123456789") != "":
		r.Fail(n, "account ID %.20q must be 12 digits", a.id)
	case first != nil:
		r.Fail(n, "account %s is already defined on line %d", a.id, first.line)
	}

	for _, read := range deferred {
		read()
	}
	r.d.accounts[a.id] = a
}

func (r *reader) managedPolicy(a *account, n *yaml.Node) {
	doc, name := r.named(n, "arn:aws:iam::"+a.id+":policy/", managedPolicy)
	if a.managed[strings.ToLower(name)] != nil {
		r.Fail(n, "duplicate policy %s in account %s", name, a.id)
	}
	a.managed[strings.ToLower(name)] = doc
}

func (r *reader) awsManagedPolicy(a *account, n *yaml.Node) {
	doc, name := r.named(n, "arn:aws:iam::aws:policy/", awsManagedPolicy)
	if a.awsManaged[strings.ToLower(name)] != nil {
		r.Fail(n, "duplicate AWS managed policy %s in account %s", name, a.id)
	}
	a.awsManaged[strings.ToLower(name)] = doc
}

func (r *reader) group(a *account, n *yaml.Node) {
	g := &group{line: n.Line}
	r.Fields(n, "a group", strictyaml.Members{
		"name": r.Text(&g.name), "policies": r.names("policies", maxPolicies, &g.managed),
		"inlinePolicies": r.inline(&g.inline, groupPolicy),
	})
	if r.name(n, "a group", g.name, 128) && a.groups[strings.ToLower(g.name)] != nil {
		r.Fail(n, "group %s is already defined on line %d", g.name, a.groups[strings.ToLower(g.name)].line)
	}
	appendOwner(g.inline, "group "+g.name)
	a.groups[strings.ToLower(g.name)] = g
}

func (r *reader) user(a *account, n *yaml.Node) {
	u := &user{line: n.Line, path: "/"}
	r.Fields(n, "a user", strictyaml.Members{
		"name": r.Text(&u.name), "path": r.Text(&u.path), "id": r.Text(&u.id), "tags": r.tags(&u.tags),
		"groups":   r.names("groups", maxGroups, &u.groups),
		"policies": r.names("policies", maxPolicies, &u.managed), "inlinePolicies": r.inline(&u.inline, userPolicy),
		"permissionsBoundary": r.Text(&u.boundary), "accessKeys": r.accessKeys(&u.keys),
	})
	if r.name(n, "a user", u.name, 64) && a.users[strings.ToLower(u.name)] != nil {
		r.Fail(n, "user %s is already defined on line %d", u.name, a.users[strings.ToLower(u.name)].line)
	}
	r.path(n, u.path)
	r.id(n, &u.id, "AIDA", a, u.name)
	appendOwner(u.inline, "user "+u.name)
	a.users[strings.ToLower(u.name)] = u
}

func (r *reader) role(a *account, n *yaml.Node) {
	x := &role{line: n.Line, path: "/", maxSeconds: hour}
	r.Fields(n, "a role", strictyaml.Members{
		"name": r.Text(&x.name), "path": r.Text(&x.path), "id": r.Text(&x.id), "tags": r.tags(&x.tags),
		"trustPolicy": r.document(&x.trust, trustPolicy), "maxSessionSeconds": r.Number(&x.maxSeconds),
		"policies": r.names("policies", maxPolicies, &x.managed), "inlinePolicies": r.inline(&x.inline, rolePolicy),
		"permissionsBoundary": r.Text(&x.boundary),
	})
	if r.name(n, "a role", x.name, 64) && a.roles[strings.ToLower(x.name)] != nil {
		r.Fail(n, "role %s is already defined on line %d", x.name, a.roles[strings.ToLower(x.name)].line)
	}
	if x.trust.Document == nil {
		r.Fail(n, "role %.64s needs a trustPolicy that specifies who can assume it", x.name)
	}
	if x.maxSeconds < hour || x.maxSeconds > 12*hour {
		r.Fail(n, "maxSessionSeconds %d is not between %d and %d", x.maxSeconds, hour, 12*hour)
	}
	r.path(n, x.path)
	r.id(n, &x.id, "AROA", a, x.name)
	appendOwner(x.inline, "role "+x.name)
	a.roles[strings.ToLower(x.name)] = x
}

func (r *reader) service(n *yaml.Node) {
	s := &service{line: n.Line}
	r.Fields(n, "a service", strictyaml.Members{
		"name":       r.Text(&s.name),
		"account":    r.Text(&s.account),
		"accessKeys": r.accessKeys(&s.keys),
	})
	if !strings.HasSuffix(s.name, ".amazonaws.com") && !strings.HasSuffix(s.name, ".amazonaws.com.cn") {
		r.Fail(n, "%.128q is not a service principal name such as logs.amazonaws.com", s.name)
	}
	r.d.services = append(r.d.services, s)
}
