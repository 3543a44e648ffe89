package keyengine

import (
	"cmp"
	"iter"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Grant returns a grant. A deleted key's grants are garbage collected lazily, so callers must first
// check that the key exists.
func (v *View) Grant(r GrantRef) (*Grant, bool) {
	return load[Grant](v.rows, grantRow(r.Key, r.ID))
}

// GrantsTo yields the grants on key whose grantee is exactly grantee, in ID order. A View of the
// latest state may omit grants that are deleted during the iteration.
func (v *View) GrantsTo(key Ref, grantee string) iter.Seq2[string, *Grant] {
	prefix := granteeRow(key, grantee, "")
	return func(yield func(string, *Grant) bool) {
		for k := range v.rows.Scan(prefix, nil) {
			id := string(k[len(prefix):])
			if g, ok := v.Grant(GrantRef{key, id}); ok && !yield(id, g) {
				return
			}
		}
	}
}

// indexedGrant returns a grant referenced by an index row, and panics if the grant is missing.
func (v *View) indexedGrant(r GrantRef) *Grant {
	g, ok := v.Grant(r)
	if !ok {
		panic("keyengine: index refers to missing grant: " + r.Key.String() + "/" + r.ID)
	}
	return g
}

// ListGrants returns a page of a key's grants in ID order.
func (v *View) ListGrants(f Facts, in *kmsapi.ListGrantsRequest) (*kmsapi.ListGrantsResponse, error) {
	t, err := v.resolveAndCheck(f, "ListGrants", in.KeyId)
	if err != nil {
		return nil, err
	}
	grantee, err := v.granteeFilter(f, in)
	if err != nil {
		return nil, err
	}

	// Scan the key's grants, narrowed to one ID if possible, or else the index by grantee.
	prefix := grantRow(t.ref, "") // the part of each row key before the grant ID
	grantID := ""
	switch {
	case in.GrantId != nil:
		if err := checkGrantID(*in.GrantId); err != nil {
			return nil, err
		}
		grantID = *in.GrantId
	case grantee != "":
		prefix = granteeRow(t.ref, grantee, "")
	}
	const defaultLimit = 50
	page, err := v.page("ListGrants", string(prefix)+grantID, in.Limit, in.Marker, defaultLimit)
	if err != nil {
		return nil, err
	}

	out := &kmsapi.ListGrantsResponse{Grants: []kmsapi.GrantListEntry{}}
	for k := range page.rows {
		r := GrantRef{t.ref, string(k[len(prefix):])}
		g := v.indexedGrant(r)
		// A scan by ID ignores the grantee, and the index also lists deleted principals of the same
		// name.
		if grantee == "" || f.displayPrincipal(g.Grantee, g.GranteeID) == grantee {
			out.Grants = append(out.Grants, v.grantEntry(&f, r, g))
			page.textBytes += g.textBytes()
		}
	}
	out.Truncated, out.NextMarker = page.end()
	out.GrantCount = new(int32(len(out.Grants)))
	return out, nil
}

// granteeFilter validates and returns the grantee to which a ListGrants request is limited, or "".
func (v *View) granteeFilter(f Facts, in *kmsapi.ListGrantsRequest) (string, error) {
	grantee := cmp.Or(v.principalARN(f, val(in.GranteePrincipal)), val(in.GranteeServicePrincipal))
	switch {
	case in.GranteePrincipal != nil && in.GranteeServicePrincipal != nil:
		return "", validationError("Specify either GranteePrincipal or GranteeServicePrincipal, not both.")
	case in.GranteeServicePrincipal != nil:
		if err := f.requireService("GranteeServicePrincipal", grantee, false); err != nil {
			return "", err
		}
	case arn.IsUniqueID(grantee):
		return "", apiError(kmsapi.InvalidArnException, "Input does not refer to a valid principal")
	}
	return grantee, f.checkPrincipalExists(grantee)
}

// ListRetirableGrants returns a page of the grants in this Region that have the given retiring
// principal.
func (v *View) ListRetirableGrants(f Facts, in *kmsapi.ListRetirableGrantsRequest) (*kmsapi.ListGrantsResponse, error) {
	const fieldPrefix = "Retiring" // of the two fields' names, for error messages
	name, err := v.onePrincipal(f, fieldPrefix, in.RetiringPrincipal, in.RetiringServicePrincipal)
	if err != nil {
		return nil, err
	}
	if arn.IsUniqueID(name) { // onePrincipal would have resolved an existing principal's ID to its ARN
		return nil, apiError(kmsapi.NotFoundException, "Retiring principal %s could not be found", name)
	}
	if err := v.authorizeRetirable(f, name); err != nil {
		return nil, err
	}
	if err := f.checkPrincipalExists(name); err != nil {
		return nil, err
	}
	// Scan the index of grants by retiring principal. Each row key is this prefix and a grant's reference.
	var anyGrant GrantRef
	prefix := retiringRow(name, anyGrant)
	const defaultLimit = 50
	page, err := v.page("ListRetirableGrants", string(prefix), in.Limit, in.Marker, defaultLimit)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.ListGrantsResponse{Grants: []kmsapi.GrantListEntry{}}
	for k := range page.rows {
		r := parseGrantRef(k[len(prefix):])
		if key, ok := v.Family(r.Key); !ok || !live(key) {
			continue // the key is deleted and the grant awaits garbage collection
		}
		// The index also lists the grants of a deleted principal that had the same ARN. As in IAM, that
		// principal is displayed as its unique ID, so this comparison skips them.
		if g := v.indexedGrant(r); f.displayPrincipal(g.Retiring, g.RetiringID) == name {
			out.Grants = append(out.Grants, v.grantEntry(&f, r, g))
			page.textBytes += g.textBytes()
		}
	}
	out.Truncated, out.NextMarker = page.end()
	out.GrantCount = new(int32(len(out.Grants)))
	return out, nil
}

// authorizeRetirable authorizes ListRetirableGrants for the retiring principal name.
func (v *View) authorizeRetirable(f Facts, name string) error {
	if isService(name) {
		return f.requireService("RetiringServicePrincipal", name, true)
	}
	if err := v.AuthorizeResource(f, "ListRetirableGrants", name); err != nil {
		return err
	}
	if p, _ := arn.ParsePrincipal(name); p.Account != f.Caller.Account {
		return apiError(kmsapi.AccessDeniedException,
			"User: %s is not authorized to perform: kms:ListRetirableGrants on resource: %s", f.Caller.ARN, name)
	}
	return nil
}

// textBytes returns the size of the text that the creator of g chose.
func (g *Grant) textBytes() int {
	n := len(g.Name) + len(g.Grantee) + len(g.Retiring) + len(g.SourceARN)
	for _, p := range slices.Concat(g.Equals, g.Subset) {
		n += len(p.Name) + len(p.Value)
	}
	return n
}

// grantEntry converts a grant to its API representation.
func (v *View) grantEntry(f *Facts, r GrantRef, g *Grant) kmsapi.GrantListEntry {
	e := kmsapi.GrantListEntry{
		KeyId: new(v.place.keyARN(v.place.Region, r.Key)), GrantId: new(r.ID), Name: new(g.Name),
		CreationDate:   timestamp(g.CreatedAt),
		IssuingAccount: new("arn:" + v.place.Partition + ":iam::" + g.Issuer + ":root"),
	}
	grantee := f.displayPrincipal(g.Grantee, g.GranteeID)
	e.GranteePrincipal, e.GranteeServicePrincipal = g.principalOrService(grantee, g.GranteeField)
	retiring := f.displayPrincipal(g.Retiring, g.RetiringID)
	e.RetiringPrincipal, e.RetiringServicePrincipal = g.principalOrService(retiring, g.RetiringField)
	for _, op := range slices.Sorted(slices.Values(g.Operations)) {
		e.Operations = append(e.Operations, kmsapi.GrantOperation(op))
	}
	if len(g.Equals)+len(g.Subset)+len(g.SourceARN) > 0 {
		e.Constraints = &kmsapi.GrantConstraints{
			EncryptionContextEquals: contextOf(g.Equals), EncryptionContextSubset: contextOf(g.Subset),
		}
		if g.SourceARN != "" {
			e.Constraints.SourceArn = new(g.SourceARN)
		}
	}
	return e
}

// principalOrService returns one of g's principals in the API field in which CreateGrant named it.
func (g *Grant) principalOrService(name, field string) (principal, service *string) {
	switch {
	case name == "":
		return nil, nil
	case isService(name) && cmp.Or(field, g.assumedField()) == fieldServicePrincipal:
		return nil, new(name)
	}
	return new(name), nil
}
