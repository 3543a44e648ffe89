package keyengine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// Key policies and grants bind to the unique ID of an IAM user or role, as in AWS. A principal that
// is deleted and re-created under the same name gets a new ID and does not inherit the old access.

// Identify returns the unique ID of the IAM user, role or role session with the given ARN. The ID is
// empty for other kinds of principal and for unknown accounts. It returns false if the principal
// does not exist.
type Identify func(principal string) (id string, ok bool)

// Identified pairs the ARN of an IAM user or role with the unique ID it had when a key policy was
// stored.
type Identified struct {
	_   struct{} `cbor:",toarray"`
	ARN string
	ID  string
}

// idOf returns the unique ID to store for a principal, or "" if the principal is matched by name
// only.
func (d *draft) idOf(principal string) string {
	if d.facts.Identify == nil {
		return ""
	}
	id, _ := d.facts.Identify(principal)
	return id
}

// exceptSession returns id, or "" if it is the unique ID of a role session. Those are stored only from Level16 on.
func exceptSession(id string) string {
	if strings.Contains(id, ":") {
		return ""
	}
	return id
}

// principalARN returns the ARN of the existing principal whose unique ID is name. It returns any
// other name unchanged.
func (v *View) principalARN(f Facts, name string) string {
	if f.Auth == nil || f.Auth.Accounts == nil || !arn.IsUniqueID(name) {
		return name
	}
	return cmp.Or(f.Auth.Accounts.ARNOf(v.place.Partition, name), name)
}

// checkPrincipalExists rejects the ARN of a principal that does not exist. It accepts service names.
func (f *Facts) checkPrincipalExists(name string) error {
	if f.Identify == nil || f.Seeding || !strings.HasPrefix(name, "arn:") {
		return nil
	}
	if _, exists := f.Identify(name); !exists {
		return invalidPrincipal(name)
	}
	return nil
}

// principalIDs returns the unique IDs of the users and roles in a key policy, sorted by ARN and
// without duplicates. doc is nil for the default key policy.
func (d *draft) principalIDs(doc *policy.Document) (list []Identified) {
	if d.facts.Identify == nil || doc == nil {
		return nil
	}
	for _, name := range doc.ARNs() {
		if id := d.idOf(name); id != "" {
			list = append(list, Identified{ARN: name, ID: id})
		}
	}
	slices.SortFunc(list, func(a, b Identified) int { return strings.Compare(a.ARN, b.ARN) })
	return slices.Compact(list)
}

// idOf returns the unique ID stored with the key policy for a principal ARN, or "" if the principal
// is matched by name only.
func (k *Key) idOf(arn string) string {
	for _, p := range k.PolicyIDs {
		if p.ARN == arn {
			return p.ID
		}
	}
	return ""
}

// displayPrincipal returns a principal as API responses show it: its ARN, or its unique ID if it
// has been deleted, even if the name has since been reused.
func (f *Facts) displayPrincipal(principal, id string) string {
	if id == "" || f.Identify == nil {
		return principal
	}
	if now, ok := f.Identify(principal); ok && (now == id || now == "") {
		return principal
	}
	return id
}

// deletedPrincipals maps the ARN of each deleted principal in list to its former unique ID.
func (f *Facts) deletedPrincipals(list []Identified) map[string]string {
	ids := map[string]string{}
	for _, p := range list {
		if f.displayPrincipal(p.ARN, p.ID) == p.ID {
			ids[p.ARN] = p.ID
		}
	}
	return ids
}
