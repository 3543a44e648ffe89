package keyengine

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// Grant events.
type (
	// GrantCreated records a new grant on a key.
	GrantCreated struct {
		Account string `cbor:"1,keyasint"`
		KeyID   string `cbor:"2,keyasint"`
		GrantID string `cbor:"3,keyasint"`
		Grant   Grant  `cbor:"4,keyasint"`
	}
	// GrantRetired records the deletion of a grant by its grantee or retiring principal.
	GrantRetired struct {
		Account string `cbor:"1,keyasint"`
		KeyID   string `cbor:"2,keyasint"`
		GrantID string `cbor:"3,keyasint"`
	}
	// GrantRevoked records the deletion of a grant by a key administrator.
	GrantRevoked struct {
		Account string `cbor:"1,keyasint"`
		KeyID   string `cbor:"2,keyasint"`
		GrantID string `cbor:"3,keyasint"`
	}
)

// Row prefixes for grants. A "|" terminates the principal, which cannot contain that character.
//
//	g/<account>/<key id>/<grant id>                    Grant
//	g/to/<account>/<key id>/<principal>|<grant id>     index by grantee
//	g/by/<principal>|<account>/<key id>/<grant id>     index by retiring principal
//	g/same/<account>/<key id>/<32 bytes>               ID of the named grant with this parameter hash
//	g/gone                                             deleted keys whose grants await garbage collection
//	c/grants/<account>/<key id>                        number of grants
const (
	prefixGrant      = "g/"
	prefixGrantee    = "g/to/"
	prefixRetiring   = "g/by/"
	prefixNamedGrant = "g/same/"
	rowSweepQueue    = "g/gone"
	prefixGrantCount = "c/grants/"
)

func grantRow(key Ref, id string) []byte {
	return []byte(prefixGrant + key.String() + "/" + id)
}

func granteeRow(key Ref, principal, id string) []byte {
	return []byte(prefixGrantee + key.String() + "/" + principal + "|" + id)
}

// retiringRow returns a grant's row key in the index of grants by retiring principal. For a zero
// GrantRef it returns the prefix of all the principal's rows.
func retiringRow(principal string, r GrantRef) []byte {
	row := []byte(prefixRetiring + principal + "|")
	if r == (GrantRef{}) {
		return row
	}
	return append(row, r.Key.String()+"/"+r.ID...)
}

// parseGrantRef parses the row key suffix "<account>/<key id>/<grant id>".
func parseGrantRef(tail []byte) GrantRef {
	i := bytes.LastIndexByte(tail, '/')
	return GrantRef{Key: parseRef(tail[:i]), ID: string(tail[i+1:])}
}

// parameters returns a canonical encoding of the grant for detecting duplicate named grants. It
// ignores the creation time, the order of operations and the fields that named the principals.
func (g *Grant) parameters() []byte {
	p := *g
	p.CreatedAt = 0
	p.GranteeField, p.RetiringField = "", ""
	p.Operations = slices.Sorted(slices.Values(g.Operations))
	return canonical.Marshal(p)
}

// namedGrantRow returns the index row that maps a named grant's parameters to its ID.
func namedGrantRow(key Ref, g *Grant) []byte {
	sum := sha256.Sum256(g.parameters())
	return append([]byte(prefixNamedGrant+key.String()+"/"), sum[:]...)
}

// namedGrantID derives a named grant's ID deterministically from its key and parameters.
func namedGrantID(keyARN string, g *Grant) string {
	sum := sha256.Sum256(append([]byte(keyARN+"|"), g.parameters()...))
	return hex.EncodeToString(sum[:])
}

func grantCount(key Ref) string { return prefixGrantCount + key.String() }

// findNamedGrant returns the ID of an existing grant with g's name and parameters. Unnamed grants
// never match.
func (v *View) findNamedGrant(key Ref, g *Grant) (id string, ok bool) {
	if g.Name == "" {
		return "", false
	}
	// Grants from before Level16 lack the IDs of sessions, and those from before Level13 all IDs.
	for _, ids := range [][2]string{
		{g.GranteeID, g.RetiringID},
		{exceptSession(g.GranteeID), exceptSession(g.RetiringID)},
		{"", ""},
	} {
		stored := *g
		stored.GranteeID, stored.RetiringID = ids[0], ids[1]
		if b, ok := v.rows.Get(namedGrantRow(key, &stored)); ok {
			return string(b), true
		}
	}
	return "", false
}

// grantIndex returns a grant's rows in the grantee and retiring principal indexes.
func grantIndex(r GrantRef, g *Grant) [][]byte {
	index := [][]byte{granteeRow(r.Key, g.Grantee, r.ID)}
	if g.Retiring != "" {
		index = append(index, retiringRow(g.Retiring, r))
	}
	return index
}

func (e GrantCreated) evolve(s state) {
	r := GrantRef{Ref{e.Account, e.KeyID}, e.GrantID}
	s.put(grantRow(r.Key, r.ID), &e.Grant)
	for _, k := range grantIndex(r, &e.Grant) {
		s.mark(k)
	}
	if e.Grant.Name != "" {
		s.Put(namedGrantRow(r.Key, &e.Grant), []byte(r.ID))
	}
	s.add(grantCount(r.Key), +1)
}

func (e GrantRetired) evolve(s state) { s.deleteGrant(GrantRef{Ref{e.Account, e.KeyID}, e.GrantID}) }

func (e GrantRevoked) evolve(s state) { s.deleteGrant(GrantRef{Ref{e.Account, e.KeyID}, e.GrantID}) }

func (s state) deleteGrant(r GrantRef) {
	if s.dropGrant(r) {
		s.add(grantCount(r.Key), -1)
	}
}

// dropGrant deletes a grant and its index rows, and reports whether the grant existed.
func (s state) dropGrant(r GrantRef) bool {
	g, ok := load[Grant](s, grantRow(r.Key, r.ID))
	if !ok {
		return false
	}
	s.Delete(grantRow(r.Key, r.ID))
	for _, k := range grantIndex(r, g) {
		s.Delete(k)
	}
	if g.Name != "" {
		s.Delete(namedGrantRow(r.Key, g))
	}
	return true
}

// GrantsOf returns the prefix of the index rows for the grants on key to grantee.
func GrantsOf(key Ref, grantee string) string { return string(granteeRow(key, grantee, "")) }

// GranteeOfRow splits a grantee index row into its [GrantsOf] prefix and the grant ID. It returns
// false for other rows.
func GranteeOfRow(row []byte) (prefix, id []byte, ok bool) {
	if !bytes.HasPrefix(row, []byte(prefixGrantee)) {
		return nil, nil, false
	}
	i := bytes.LastIndexByte(row, '|') + 1
	return row[:i], row[i:], i > 0
}
