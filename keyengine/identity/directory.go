package identity

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// A Directory is a parsed identity file. A nil Directory represents a cluster that has no identity
// file.
type Directory struct {
	development  *bool // the file's developmentKeys setting, or nil if absent
	digest       string
	organization string // AWS Organizations ID (o-…)
	management   string // management account ID, exempt from service control policies
	units        map[string]*orgUnit
	accounts     map[string]*account
	services     []*service
	scps         map[string]*policy.Attached // service control policies by name
	rootSCPs     []string
	tests        []policy.Condition
	warnings     []string
	shares       []Share
	shared       map[string]*sharedKey // shared keys by key ARN
	sharedWith   map[string][]string   // maps an account ID to the sorted ARNs of keys shared with that account
}

// orgUnit is an organizational unit (OU) in AWS Organizations.
type orgUnit struct {
	name, parent string
	policies     []string
	line         int
}

// account is an AWS account. Its maps are keyed by lowercase name, because IAM names are
// case-insensitive.
type account struct {
	id, unit     string
	scps         []string
	outside      bool     // the account is not in the organization
	mirrored     bool     // the account is a copy of another emulator's IAM; see [Directory.Mirrored]
	revoked      []string // IDs of access keys that are known but must be rejected
	lacksKeyRole bool     // the service-linked role for multi-Region keys has not been created
	line         int
	rootKeys     []accessKey
	managed      map[string]*policy.Attached
	awsManaged   map[string]*policy.Attached // by name in lower case, like managed
	groups       map[string]*group
	users        map[string]*user
	roles        map[string]*role
}

type group struct {
	name string
	line int
	policies
}

type user struct {
	name, path, id string
	line           int
	groups         []string
	boundary       string
	tags           map[string]string
	keys           []accessKey
	policies
}

type role struct {
	name, path, id string
	line           int
	boundary       string
	tags           map[string]string
	trust          policy.Attached
	maxSeconds     int32
	policies
}

type service struct {
	name, account string
	line          int
	keys          []accessKey
}

// policies holds the managed policy names and inline policies of a user, group or role.
type policies struct {
	managed []string
	inline  []policy.Attached
}

type accessKey struct {
	id     string
	secret Secret
	active bool
	line   int
}

// Digest returns the identity file's SHA-256 hash in hexadecimal, or "" if there is no file.
func (d *Directory) Digest() string {
	if d == nil {
		return ""
	}
	return d.digest
}

// Conditions returns the conditions of all policies in the file. See [policy.Document.Conditions].
func (d *Directory) Conditions() []policy.Condition { return cmp.Or(d, new(Directory)).tests }

// Warnings describes the conditions in the file that cannot work as intended. See [policy.Document.Warnings].
func (d *Directory) Warnings() []string { return cmp.Or(d, new(Directory)).warnings }

// Development reports whether the identity file permits the built-in development access keys. An
// explicit developmentKeys setting wins. Otherwise they are disabled once the file defines an
// access key of its own, not counting accounts copied from another emulator (mirrored). keepEnabled
// turns that rule off, for clusters that were created under the first release's rule.
func (d *Directory) Development(keepEnabled bool) bool {
	if d != nil && d.development != nil {
		return *d.development
	}
	_, _, _, keys := d.Counts()
	return keepEnabled || keys == d.mirroredKeys()
}

// Counts returns the number of accounts, users, roles and access keys, for display.
func (d *Directory) Counts() (accounts, users, roles, keys int) {
	if d == nil {
		return
	}
	for _, a := range d.accounts {
		users += len(a.users)
		roles += len(a.roles)
		keys += len(a.rootKeys)
		for _, u := range a.users {
			keys += len(u.keys)
		}
	}
	for _, s := range d.services {
		keys += len(s.keys)
	}
	return len(d.accounts), users, roles, keys
}

// Credential is the secret and the owner of an active access key.
type Credential struct {
	Secret Secret
	Caller *Caller
}

// AccessKeys returns the active access keys by ID. The callers' ARNs use the given partition.
func (d *Directory) AccessKeys(partition string) map[string]Credential {
	known := map[string]Credential{}
	if d == nil {
		return known
	}
	enter := func(keys []accessKey, c *Caller) {
		for _, k := range keys {
			if k.active {
				own := *c
				own.AccessKeyID = k.id
				known[k.id] = Credential{k.secret, &own}
			}
		}
	}
	for _, a := range d.accounts {
		enter(a.rootKeys, d.RootCaller(partition, a.id))
		for _, u := range a.users {
			enter(u.keys, d.userCaller(partition, a, u))
		}
	}
	for _, s := range d.services {
		enter(s.keys, s.caller())
	}
	return known
}

func (s *service) caller() *Caller {
	return &Caller{
		Attrs: policy.Principal{Kind: policy.Service, Account: s.account, ARN: s.name, UserID: s.name, Service: s.name},
	}
}

// RootCaller returns an account's root user. The account need not be in the directory.
func (d *Directory) RootCaller(partition, id string) *Caller {
	root := iamARN(partition, id, "root")
	c := &Caller{Attrs: policy.Principal{Kind: policy.Root, Account: id, ARN: root, UserID: id}}
	if d != nil && d.accounts[id] != nil {
		d.applyOrganization(c, d.accounts[id])
	}
	return c
}

// applyOrganization sets the caller's service control policies, organization ID and OU path.
func (d *Directory) applyOrganization(c *Caller, a *account) {
	c.Policies.Service = d.scpLevels(a)
	if id, path := d.Organization(a.id); id != "" {
		c.Attrs.OrgID, c.Attrs.OrgPaths = id, []string{path}
	}
}

// Organization returns the ID of an account's organization and the account's path in it. Both are
// empty if the account is not in the organization.
func (d *Directory) Organization(accountID string) (id, path string) {
	if d == nil || d.organization == "" {
		return "", ""
	}
	a := d.accounts[accountID]
	if a == nil || a.outside {
		return "", ""
	}
	return d.organization, d.orgPath(a)
}

// HasMultiRegionKeyRole reports whether an account has the service-linked role for multi-Region
// keys. It has, unless the identity file says otherwise.
func (d *Directory) HasMultiRegionKeyRole(accountID string) bool {
	return d == nil || d.accounts[accountID] == nil || !d.accounts[accountID].lacksKeyRole
}

func (d *Directory) userCaller(partition string, a *account, u *user) *Caller {
	c := &Caller{Attrs: policy.Principal{
		Kind:     policy.User,
		Account:  a.id,
		ARN:      iamARN(partition, a.id, "user"+u.path+u.name),
		UserID:   u.id,
		UserName: u.name,
		Tags:     u.tags,
	}}
	c.Policies.Boundary = a.policy(u.boundary)
	c.Policies.Identity = a.documents(u.policies)
	for _, name := range u.groups {
		c.Policies.Identity = append(c.Policies.Identity, a.documents(a.groups[strings.ToLower(name)].policies)...)
	}
	d.applyOrganization(c, a)
	return c
}

// roleCaller returns the caller for a role session, without session tags or session policies.
func (d *Directory) roleCaller(partition string, a *account, r *role, session string) *Caller {
	c := &Caller{SessionName: session, Temporary: true, Attrs: policy.Principal{
		Kind:          policy.RoleSession,
		Account:       a.id,
		ARN:           stsARN(partition, a.id, r.name, session),
		Role:          r.arn(partition, a),
		UserID:        r.id + ":" + session,
		Tags:          r.tags,
		ServiceLinked: strings.HasPrefix(r.path, "/aws-service-role/"),
	}}
	c.Policies.Boundary = a.policy(r.boundary)
	c.Policies.Identity = a.documents(r.policies)
	d.applyOrganization(c, a)
	return c
}

func (r *role) arn(partition string, a *account) string {
	return iamARN(partition, a.id, "role"+r.path+r.name)
}

// documents returns the managed policies and then the inline policies, each in file order.
func (a *account) documents(p policies) []policy.Attached {
	out := make([]policy.Attached, 0, len(p.managed)+len(p.inline))
	for _, name := range p.managed {
		out = append(out, *a.policy(name))
	}
	return append(out, p.inline...)
}

// policy finds a managed policy by name or ARN. It returns nil if none exists.
//
// An identity file may stand in for an AWS managed policy with a customer managed policy of the same
// name. A mirrored account may not, because there any user can create one.
func (a *account) policy(name string) *policy.Attached {
	if name == "" {
		return nil
	}
	ownedByAWS := isAWSManaged(name)
	if _, after, ok := strings.Cut(name, ":policy/"); ok && strings.HasPrefix(name, "arn:") {
		name = withoutPath(after)
	}
	if p, ok := a.awsManaged[strings.ToLower(name)]; ok && ownedByAWS {
		return p
	}
	if p, ok := a.managed[strings.ToLower(name)]; ok && (!ownedByAWS || !a.mirrored) {
		return p
	}
	if name == administrator {
		return &policy.Attached{Name: "arn:aws:iam::aws:policy/" + administrator, Document: mustParse(allowAll)}
	}
	return nil
}

func isAWSManaged(policyARN string) bool {
	return strings.HasPrefix(policyARN, "arn:") && strings.Contains(policyARN, ":iam::aws:policy/")
}

// Built-in policies.
const (
	administrator = "AdministratorAccess" // managed policy available in every account
	fullAccess    = "FullAWSAccess"       // default service control policy
	allowAll      = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}`
	denyAll       = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}`
)

// mustParse parses a built-in policy and panics if it is invalid.
func mustParse(text string) *policy.Document {
	doc, err := policy.ParseIdentity(text)
	if err != nil {
		panic(err)
	}
	return doc
}

// scpLevels returns the service control policies that apply to an account, from the organization
// root down. The management account is exempt.
func (d *Directory) scpLevels(a *account) [][]policy.Attached {
	if len(d.scps) == 1 || a.outside || a.id == d.management { // FullAWSAccess alone restricts nothing
		return nil
	}
	levels := [][]policy.Attached{d.scpsByName(a.scps)}
	for u := d.units[a.unit]; u != nil; u = d.units[u.parent] {
		levels = append(levels, d.scpsByName(u.policies))
	}
	levels = append(levels, d.scpsByName(d.rootSCPs))
	slices.Reverse(levels)
	return levels
}

// orgPath returns the account's value for the aws:PrincipalOrgPaths condition key.
func (d *Directory) orgPath(a *account) string {
	path := ""
	for u := d.units[a.unit]; u != nil; u = d.units[u.parent] {
		path = u.name + "/" + path
	}
	return d.organization + "/r-root/" + path
}

func (d *Directory) scpsByName(names []string) []policy.Attached {
	if names == nil {
		return []policy.Attached{*d.scps[fullAccess]}
	}
	out := make([]policy.Attached, 0, len(names))
	for _, n := range names {
		out = append(out, *d.scps[n])
	}
	return out
}

func iamARN(partition, account, rest string) string {
	return "arn:" + partition + ":iam::" + account + ":" + rest
}

func stsARN(partition, account, role, session string) string {
	return "arn:" + partition + ":sts::" + account + ":assumed-role/" + role + "/" + session
}

// uniqueID derives a deterministic ID for a user or role that has none in the identity file.
func uniqueID(prefix, account, name string) string {
	sum := sha256.Sum256([]byte(prefix + "/" + account + "/" + name))
	return prefix + base32.StdEncoding.EncodeToString(sum[:])[:17]
}
