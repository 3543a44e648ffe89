package identity

import (
	"cmp"
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// An Attachment is a policy together with the principals of one account that it governs.
type Attachment struct {
	Statements []policy.Statement `json:"statements"`
	Principals []string           `json:"principals"` // ARNs of users, roles and the root user
	// Limit marks a permissions boundary or a service control policy, which allows nothing by itself.
	Limit bool `json:"limit,omitempty"`
	// Shared is set if AWS RAM shares keys with the account, whose key policies then need not name it.
	Shared bool `json:"shared,omitempty"`
}

// Attachments returns the identity policies, permissions boundaries and service control policies that are in use.
func (d *Directory) Attachments(partition string) (all []Attachment) {
	if d == nil {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(d.accounts)) {
		all = append(all, d.attachmentsIn(partition, d.accounts[id])...)
	}
	return all
}

func (d *Directory) attachmentsIn(partition string, a *account) (list []Attachment) {
	callers := []*Caller{d.RootCaller(partition, a.id)}
	for _, name := range slices.Sorted(maps.Keys(a.users)) {
		callers = append(callers, d.userCaller(partition, a, a.users[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(a.roles)) {
		callers = append(callers, d.roleCaller(partition, a, a.roles[name], "session"))
	}
	type use struct {
		document *policy.Document
		limit    bool
	}
	index := map[use]int{} // in list
	attach := func(c *Caller, u use) {
		i, found := index[u]
		if !found {
			i = len(list)
			index[u] = i
			shared := len(d.sharedWith[a.id]) > 0
			list = append(list, Attachment{Statements: u.document.Statements, Limit: u.limit, Shared: shared})
		}
		list[i].Principals = append(list[i].Principals, cmp.Or(c.Attrs.Role, c.Attrs.ARN))
	}
	for _, c := range callers {
		for _, p := range c.Policies.Identity {
			attach(c, use{document: p.Document})
		}
		for _, p := range slices.Concat(c.Policies.Service...) {
			attach(c, use{document: p.Document, limit: true})
		}
		if p := c.Policies.Boundary; p != nil {
			attach(c, use{document: p.Document, limit: true})
		}
	}
	return list
}
