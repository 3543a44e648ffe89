package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// materialID identifies one stored key material; see keyengine.SecretID. It stays the same across recoveries.
type materialID = [32]byte

// material describes one stored key material, or the credential of a custom key store.
type material struct {
	id       materialID
	leaf     uint64        // of its wrapping key
	key      keyengine.Ref // zero if it is unknown
	checksum uint32        // of the wrapped bytes
	expiring bool          // pending deletion, or with an expiry date
}

// inventory lists the key material in a state snapshot.
type inventory struct {
	info      Info
	nextLeaf  uint64
	materials map[materialID]material
	chains    [][chainPrefixBytes]byte // start of the hash chain value of each retained log record
	archived  statedb.Archived
}

// has reports whether the state stores m. Two accounts that import the same bytes under one key ID can have the same
// material ID in two histories, so the key must match too, if it is known.
func (inv *inventory) has(m material) bool {
	stored, ok := inv.materials[m.id]
	return ok && (m.key == keyengine.Ref{} || m.key == stored.key)
}

// position identifies a log record, and through the hash chain all records before it.
type position struct {
	Seq   uint64 `json:"seq,omitempty"`
	Chain string `json:"chain,omitempty"` // see chainPrefix; empty if the release recorded none
}

const chainPrefixBytes = 8

func chainPrefix(chain []byte) string { return hex.EncodeToString(chain[:chainPrefixBytes]) }

// head returns the position of the last log record.
func (info Info) head() position {
	return position{Seq: info.Seq, Chain: info.Chain[:2*chainPrefixBytes]}
}

// retains reports whether p is one of the log records that were not archived.
func (inv *inventory) retains(p position) bool {
	i := p.Seq - inv.archived.Seq - 1
	return i < uint64(len(inv.chains)) && p.Chain == chainPrefix(inv.chains[i][:])
}

// mayContain is like retains, but also accepts a position that was archived, or that a release did not record.
func (inv *inventory) mayContain(p position) bool {
	return p.Seq <= inv.archived.Seq || (p.Chain == "" && p.Seq <= inv.info.Seq) || inv.retains(p)
}

func readInventory(snapshot io.Reader) (*inventory, error) {
	v := &inventory{materials: map[materialID]material{}}
	owners := map[materialID]material{}
	var rowErr error
	info, meta, err := inspect(snapshot, func(key, value []byte) {
		if rowErr == nil {
			rowErr = v.add(key, value, owners)
		}
	})
	for id, m := range v.materials {
		m.key, m.expiring = owners[id].key, owners[id].expiring
		v.materials[id] = m
	}
	v.info, v.archived = info, meta.Archived
	return v, cmp.Or(err, rowErr)
}

// loadInventory reads the inventory of a backup. Its errors are those of [Inspect].
func loadInventory(ctx context.Context, file string) (state *inventory, err error) {
	err = withFile(ctx, file, func(in io.Reader) error {
		state, err = readInventory(in)
		state.info.File = file
		return readError(file, err)
	})
	return state, err
}

// add reads one row. It notes in owners what the row of a key or a custom key store says about key material.
func (inv *inventory) add(key, value []byte, owners map[materialID]material) error {
	id, secret := bytes.CutPrefix(key, []byte("m/"))
	switch {
	case secret && len(id) == len(materialID{}):
		var row keyengine.SecretRow
		if err := canonical.Unmarshal(value, &row); err != nil {
			return fmt.Errorf("key material %x: %w", id, err)
		}
		m := material{id: materialID(id), leaf: row.Leaf, checksum: crc32.ChecksumIEEE(row.Wrapped)}
		inv.materials[m.id] = m
	case string(key) == keyengine.RowLeaf && len(value) == 8:
		inv.nextLeaf = binary.BigEndian.Uint64(value)
	case bytes.HasPrefix(key, []byte("e/")):
		var stored statedb.Stored
		if err := canonical.UnmarshalTrusted(value, &stored); err != nil {
			return err
		}
		inv.chains = append(inv.chains, [chainPrefixBytes]byte(stored.Chain[:]))
	case keyengine.IsStoreRow(key):
		var store keyengine.CustomStore
		if err := canonical.UnmarshalTrusted(value, &store); err != nil {
			return fmt.Errorf("row %q: %w", key, err)
		}
		account, storeID, _ := strings.Cut(strings.TrimPrefix(string(key), "s/"), "/")
		owners[store.Credential.ID] = material{key: keyengine.Ref{Account: account, KeyID: storeID}}
	case bytes.HasPrefix(key, []byte("f/")):
		var member family.MemberState
		if err := canonical.UnmarshalTrusted(value, &member); err != nil {
			return fmt.Errorf("row %q: %w", key, err)
		}
		ref, _ := keyengine.FamilyOfRow(key)
		for _, id := range member.Held {
			expiring := isPendingDeletion(&member) || member.ImportOf(id).Expires
			owners[keyengine.SecretID(ref, &member, id)] = material{key: ref, expiring: expiring}
		}
	}
	return nil
}

func isPendingDeletion(member *family.MemberState) bool {
	return member.State == family.PendingDeletion || member.State == family.PendingReplicaDeletion
}

func (inv *inventory) usedLeaves() (leaves []uint64) {
	for _, m := range inv.materials {
		leaves = append(leaves, m.leaf)
	}
	return leaves
}
