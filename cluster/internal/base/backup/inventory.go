package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"os"
	"path"
	"slices"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/keystore"
)

// materialID identifies one stored key material; see keyengine.SecretID. It stays the same across recoveries.
type materialID = [32]byte

// destroyedNow is the time of destruction of material that is gone without a KeyMaterialDestroyed
// event in the log. It is later than any event.
const destroyedNow = math.MaxInt64

// inventory lists the key material in a state snapshot.
type inventory struct {
	info       Info
	nextLeaf   uint64
	leaves     map[materialID]uint64        // of the stored materials
	checksums  map[materialID]uint32        // of the stored materials, as wrapped
	destroyed  map[materialID]int64         // Region time of the last KeyMaterialDestroyed event, or destroyedNow
	doomed     map[materialID]bool          // pending deletion, or with an expiry date
	keys       map[materialID]keyengine.Ref // of the materials in the state and in the log
	importedBy map[materialID]string        // account of each imported material whose ID does not imply it
	chains     [][chainPrefixBytes]byte     // start of the hash chain value of each retained log record
	archived   keystore.Archived

	importTerms map[materialID]uint64 // Raft term of the log's first import of each material
	lifeTerms   map[uint64]uint64     // Raft term in which each life after the first began
}

func (v *inventory) holds(id materialID) bool {
	_, ok := v.leaves[id]
	return ok
}

// materials returns the stored key material.
func (v *inventory) materials() (all []material) {
	for id := range v.leaves {
		all = append(all, material{id: id, account: v.importedBy[id]})
	}
	return all
}

// has is like holds, but does not accept another account's identical import.
func (v *inventory) has(m material) bool {
	return v.holds(m.id) && (m.account == anyAccount || m.account == v.importedBy[m.id])
}

// position identifies a log record, and through the hash chain all records before it.
type position struct {
	Seq   uint64 `json:"seq,omitempty"`
	Chain string `json:"chain,omitempty"` // see chainPrefix; empty if the release recorded none
}

const chainPrefixBytes = 8

func chainPrefix(chain []byte) string { return hex.EncodeToString(chain[:chainPrefixBytes]) }

// head returns the position of the last log record.
func (b Info) head() position { return position{Seq: b.Seq, Chain: b.Chain[:2*chainPrefixBytes]} }

// retains reports whether p is one of the log records that were not archived.
func (v *inventory) retains(p position) bool {
	i := p.Seq - v.archived.Seq - 1
	return i < uint64(len(v.chains)) && p.Chain == chainPrefix(v.chains[i][:])
}

// contains reports whether the log has a record at p. It reads the event archive if it must.
func (v *inventory) contains(p position, past keystore.ArchiveReader) (bool, error) {
	switch {
	case p.Seq > v.info.Seq:
		return false, nil
	case p.Seq == 0 || p.Chain == "":
		return true, nil
	case p.Seq > v.archived.Seq:
		return v.retains(p), nil
	}
	for stored, err := range past(v.archived, p.Seq) {
		return err == nil && p.Chain == chainPrefix(stored.Chain[:]), err
	}
	return false, nil
}

func readInventoryFile(file string) (*inventory, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readInventory(f)
}

func readInventory(snapshot io.Reader) (*inventory, error) {
	v := &inventory{
		leaves:      map[materialID]uint64{},
		destroyed:   map[materialID]int64{},
		doomed:      map[materialID]bool{},
		keys:        map[materialID]keyengine.Ref{},
		importedBy:  map[materialID]string{},
		checksums:   map[materialID]uint32{},
		importTerms: map[materialID]uint64{},
		lifeTerms:   map[uint64]uint64{},
	}
	var rowErr error
	info, meta, err := inspect(snapshot, func(key, value []byte) {
		if rowErr == nil {
			rowErr = v.add(key, value)
		}
	})
	v.info, v.archived = info, meta.Archived
	return v, cmp.Or(err, rowErr)
}

func (v *inventory) add(key, value []byte) error {
	id, secret := bytes.CutPrefix(key, []byte("m/"))
	switch {
	case secret && len(id) == len(materialID{}):
		var row keyengine.SecretRow
		if err := canonical.Unmarshal(value, &row); err != nil {
			return fmt.Errorf("key material %x: %w", id, err)
		}
		v.leaves[materialID(id)] = row.Leaf
		v.checksums[materialID(id)] = crc32.ChecksumIEEE(row.Wrapped)
	case string(key) == keyengine.RowLeaf && len(value) == 8:
		v.nextLeaf = binary.BigEndian.Uint64(value)
	case bytes.HasPrefix(key, []byte("c/erased/")):
		// The event follows only once every node has shredded the material.
		idStart := len(key) - len(materialID{}) // the row is c/erased/ACCOUNT/KEY/MATERIAL
		account, keyID := path.Split(path.Clean(string(key[len("c/erased/"):idStart])))
		v.addDestroyed(path.Clean(account), keyID, materialID(key[idStart:]), destroyedNow)
	case bytes.HasPrefix(key, []byte("e/")):
		var stored keystore.Stored
		if err := canonical.UnmarshalTrusted(value, &stored); err != nil {
			return err
		}
		v.chains = append(v.chains, [chainPrefixBytes]byte(stored.Chain[:]))
		return v.addRecord(stored)
	case bytes.HasPrefix(key, []byte("f/")):
		return v.addKey(key, value)
	}
	return nil
}

func (v *inventory) addKey(key, row []byte) error {
	var member family.MemberState
	if err := canonical.UnmarshalTrusted(row, &member); err != nil {
		return fmt.Errorf("row %q: %w", key, err)
	}
	ref, _ := keyengine.FamilyOfRow(key)
	pendingDeletion := member.State == family.PendingDeletion || member.State == family.PendingReplicaDeletion
	for _, id := range member.Held {
		secret := keyengine.SecretID(ref, &member, id)
		v.keys[secret] = ref
		if member.Shared.External() && secret == id {
			v.importedBy[secret] = ref.Account
		}
		if pendingDeletion || member.ImportOf(id).Expires {
			v.doomed[secret] = true
		}
	}
	return nil
}

// addRecord notes the destructions, imports and recoveries in a log record. Records may come in any order.
func (v *inventory) addRecord(stored keystore.Stored) error {
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return err
	}
	for _, encoded := range record.Events {
		name := codec.Name(encoded)
		if name != "KeyMaterialDestroyed" && name != "MaterialPlaced" && name != "LifeBegun" {
			continue
		}
		event, err := codec.Decode(encoded)
		if err != nil {
			return err
		}
		switch e := event.(type) {
		case keyengine.KeyMaterialDestroyed:
			for _, id := range e.Materials {
				v.addDestroyed(e.Account, e.KeyID, id, record.At)
			}
		case keyengine.FamilyEvent:
			id := e.Event.(family.MaterialPlaced).Import.ID
			if first, seen := v.importTerms[id]; !seen || record.Term < first {
				v.importTerms[id] = record.Term
			}
		case keyengine.LifeBegun:
			v.lifeTerms[e.Life] = record.Term
		}
	}
	return nil
}

// importedAfter reports whether the log's first import of key material follows the end of the given life.
func (v *inventory) importedAfter(id materialID, life uint64) bool {
	for later, term := range v.lifeTerms {
		if later > life && term <= v.importTerms[id] {
			return true
		}
	}
	return false
}

// addDestroyed notes a destruction under both IDs that the material may have been stored with.
func (v *inventory) addDestroyed(account, keyID string, id materialID, at int64) {
	for _, secret := range []materialID{id, keyengine.ScopedSecretID(account, id)} {
		v.destroyed[secret] = max(v.destroyed[secret], at)
		v.keys[secret] = keyengine.Ref{Account: account, KeyID: keyID}
	}
}

func (v *inventory) usedLeaves() []uint64 { return slices.Collect(maps.Values(v.leaves)) }
