package keyengine

import (
	"crypto/sha256"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Wrapped key material is stored under a secret ID, which is normally the material's own ID. The ID of imported
// material, however, hashes only the key ID and the bytes, and two accounts can choose the same key ID. They
// cannot share a row, because the wrapping is bound to the account, and the material ID cannot change, because
// it is part of every ciphertext.
//
// If another account has ever had a key with the same ID, an import is therefore marked as scoped
// (family.Import.Scoped), and its secret ID includes the account.

// ScopedSecretID returns the secret ID of an account's scoped key material.
func ScopedSecretID(account string, id family.MaterialID) family.MaterialID {
	return sha256.Sum256(slices.Concat([]byte("meridian/secret/scoped/1"), id[:], []byte(account)))
}

// SecretID returns the ID under which the key ref, whose state is s, stores key material id.
func SecretID(ref Ref, s *family.MemberState, id family.MaterialID) family.MaterialID {
	if s.ImportOf(id).Scoped {
		return ScopedSecretID(ref.Account, id)
	}
	return id
}

// KeySecret returns a key's wrapped key material and the number of its wrapping key (leaf of the key hierarchy).
func (v *View) KeySecret(ref Ref, id family.MaterialID) (leaf uint64, wrapped []byte, ok bool) {
	l, ok := v.Family(ref)
	if !ok || !slices.Contains(l.Held, id) {
		return 0, nil, false
	}
	return v.Secret(SecretID(ref, l, id))
}

// heldByOtherAccount reports whether an account other than ref's holds key material id unscoped.
func heldByOtherAccount(r rows.Reader, ref Ref, id family.MaterialID) bool {
	return slices.ContainsFunc(keysOfOtherAccounts(r, ref), func(s *family.MemberState) bool {
		return slices.Contains(s.Held, id) && !s.ImportOf(id).Scoped
	})
}

// keysOfOtherAccounts returns the state of each key, even a deleted one, that has ref's key ID in another account.
func keysOfOtherAccounts(r rows.Reader, ref Ref) (keys []*family.MemberState) {
	for k := range r.Scan([]byte(prefixCount), nil) { // an account keeps this row after its last key
		other := Ref{Account: string(k[len(prefixCount):]), KeyID: ref.KeyID}
		if l, ok := load[family.MemberState](r, familyRow(other)); ok && other != ref {
			keys = append(keys, l)
		}
	}
	return keys
}

// deleteSecret deletes the row in which the key ref, whose state is m, stores key material id. Two keys that were
// imported below levelScopedImports may refer to one row, which then stays until neither does.
func (s state) deleteSecret(ref Ref, m *family.MemberState, id family.MaterialID) {
	mayBeShared := m.Record.External() && !m.ImportOf(id).Scoped && counter(s, RowLevel) >= levelScopedImports
	if mayBeShared && heldByOtherAccount(s, ref, id) {
		return
	}
	s.Delete(SecretKey(SecretID(ref, m, id)))
}
