package keyengine

import (
	"iter"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// Crypto-shredding commands and events. Erased key material remains, encrypted, in old logs,
// snapshots and backups. It becomes unrecoverable once every node has destroyed its wrapping key (a
// leaf of the key hierarchy). Until then, the state tracks the material as erased.
type (
	// ConfirmDestroyed is the command that reports that every node in the Region has destroyed the
	// wrapping keys of these materials.
	ConfirmDestroyed struct{ Materials []Erased } // grouped by key
	// KeyMaterialDestroyed records that these materials can no longer be recovered from old files.
	KeyMaterialDestroyed struct {
		Account   string              `cbor:"1,keyasint"`
		KeyID     string              `cbor:"2,keyasint"`
		Materials []family.MaterialID `cbor:"3,keyasint"`
	}
	// LeavesPassed retires the unused wrapping keys (leaves of the key hierarchy) numbered below
	// Next, so that they can be destroyed. A deposed leader may have used them to wrap key material
	// in log records that never committed.
	LeavesPassed struct {
		Next uint64 `cbor:"1,keyasint"`
	}
)

// Erased identifies key material that was removed from a key.
type Erased struct {
	Ref Ref
	ID  family.MaterialID
}

// Erased yields the removed key materials whose crypto-shredding is not yet confirmed on every
// node, grouped by key.
func (v *View) Erased() iter.Seq[Erased] {
	return func(yield func(Erased) bool) {
		for k := range v.rows.Scan([]byte(prefixErased), nil) {
			id := len(k) - len(family.MaterialID{})
			if !yield(Erased{Ref: parseRef(k[len(prefixErased) : id-1]), ID: family.MaterialID(k[id:])}) {
				return
			}
		}
	}
}

// Operation returns the command's name. It implements Command.
func (ConfirmDestroyed) Operation() string { return "ConfirmDestroyed" }

func (c ConfirmDestroyed) decide(d *draft) (any, error) {
	for rest := c.Materials; len(rest) > 0; {
		ref := rest[0].Ref
		e := KeyMaterialDestroyed{Account: ref.Account, KeyID: ref.KeyID}
		for ; len(rest) > 0 && rest[0].Ref == ref; rest = rest[1:] {
			if _, waits := d.rows.Get(erasedRow(ref, rest[0].ID)); waits { // absent if the material was restored since
				e.Materials = append(e.Materials, rest[0].ID)
			}
		}
		if len(e.Materials) > 0 {
			d.emit(e)
		}
	}
	return nil, nil
}

func (e KeyMaterialDestroyed) evolve(s state) {
	for _, id := range e.Materials {
		s.Delete(erasedRow(Ref{e.Account, e.KeyID}, id))
	}
}

func (e LeavesPassed) evolve(s state) { s.raise(RowLeaf, e.Next) }

// erase deletes the secrets of the key materials that are in before but not in after, and marks
// them for crypto-shredding.
func (s state) erase(ref Ref, before, after *family.MemberState) {
	for _, id := range before.Held {
		switch {
		case !slices.Contains(after.Held, id):
			s.deleteSecret(ref, before, id)
			s.markErased(ref, id)
		case before.ImportOf(id).Scoped != after.ImportOf(id).Scoped: // reimported into another row
			s.deleteSecret(ref, before, id)
		}
	}
	for _, id := range after.Held {
		if !slices.Contains(before.Held, id) { // restored material is wrapped under a new leaf
			s.Delete(erasedRow(ref, id))
		}
	}
}

// eraseCredential deletes a custom key store's credential, and marks it for crypto-shredding.
func (s state) eraseCredential(ref Ref, id family.MaterialID) {
	s.Delete(SecretKey(id))
	s.markErased(ref, id)
}

// markErased marks a deleted secret for crypto-shredding, which begins at feature level 12.
func (s state) markErased(ref Ref, id family.MaterialID) {
	if counter(s, RowLevel) >= levelShredding {
		s.mark(erasedRow(ref, id))
	}
}

// retireLeavesIfErased retires the unused wrapping keys (leaves of the key hierarchy) if a change
// erased key material. A previous leader may have wrapped that material under one of them in an
// uncommitted log record, so they must be destroyed too.
func (d *draft) retireLeavesIfErased(before, after *family.MemberState) {
	erased := func(id family.MaterialID) bool { return !slices.Contains(after.Held, id) }
	if slices.ContainsFunc(before.Held, erased) {
		d.retireUnusedLeaves()
	}
}

func (d *draft) retireUnusedLeaves() {
	if d.facts.FirstFreeLeaf > d.NextLeaf() {
		d.emit(LeavesPassed{Next: d.facts.FirstFreeLeaf})
	}
}
