package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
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

// materialID identifies one key material. It is the same in all Regions and across recoveries.
type materialID = [32]byte

// destroyedNow is the time of destruction of material that is gone without a KeyMaterialDestroyed
// event in the log. It is later than any event.
const destroyedNow = math.MaxInt64

// inventory lists the key material in a state snapshot.
type inventory struct {
	clusterID string
	region    string
	life      uint64
	nextLeaf  uint64
	leaves    map[materialID]uint64 // of the stored materials
	destroyed map[materialID]int64  // Region time of the last KeyMaterialDestroyed event, or destroyedNow
	wrapped   []indexEntry          // every material that the log has assigned a leaf
	keys      map[materialID]string // key IDs of the materials in the state and in the log
	// destructionScheduled means that the Region will log a KeyMaterialDestroyed event without another
	// request: a key is pending deletion, has material that expires, or has an unconfirmed erasure.
	destructionScheduled bool
	// keyDeletions has the Region time at which a client asked to delete each key, and materialDeletions the
	// imported material that a client has deleted. Both lack the requests that are archived.
	keyDeletions      map[string]int64
	materialDeletions map[materialID]bool

	seq      uint64    // of the last log record
	chains   [][8]byte // start of the hash chain value of each retained log record
	archived keystore.Archived
	born     int64 // Region time of the first log record, which a reset changes
}

func (v *inventory) holds(id materialID) bool {
	_, ok := v.leaves[id]
	return ok
}

// position identifies a log record, and through the hash chain all records before it.
type position struct {
	Seq   uint64 `json:"seq,omitempty"`
	Chain string `json:"chain,omitempty"` // see chainPrefix; empty if the release recorded none
}

func chainPrefix(chain []byte) string { return hex.EncodeToString(chain[:8]) }

// presence is the result of looking for a position in a log.
type presence int

const (
	present  presence = iota
	absent            // the log is shorter, or has another record there
	archived          // only the event archive can tell
)

// chainAt returns the start of the hash chain value of a log record, or "" if it was archived.
func (v *inventory) chainAt(seq uint64) string {
	age := v.seq - seq
	if age >= uint64(len(v.chains)) {
		return ""
	}
	return chainPrefix(v.chains[len(v.chains)-1-int(age)][:])
}

func (v *inventory) head() position { return position{Seq: v.seq, Chain: v.chainAt(v.seq)} }

func (v *inventory) locate(p position) presence {
	switch {
	case p.Seq > v.seq:
		return absent
	case p.Seq == 0, p.Chain == "", p.Chain == v.chainAt(p.Seq):
		return present
	case v.chainAt(p.Seq) == "":
		return archived
	}
	return absent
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
		leaves:            map[materialID]uint64{},
		destroyed:         map[materialID]int64{},
		keys:              map[materialID]string{},
		keyDeletions:      map[string]int64{},
		materialDeletions: map[materialID]bool{},
	}
	var rowErr error
	m, err := InspectState(snapshot, func(key, value []byte) {
		if rowErr == nil {
			rowErr = v.add(key, value)
		}
	})
	v.clusterID, v.region = m.ClusterID, m.Region
	v.life, v.seq = m.Life, m.Seq
	v.archived = m.Archived
	v.born = cmp.Or(m.Archived.Born, v.born)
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
	case string(key) == keyengine.RowLeaf && len(value) == 8:
		v.nextLeaf = binary.BigEndian.Uint64(value)
	case bytes.HasPrefix(key, []byte("c/erased/")):
		// The event follows once every node has shredded the material. A Shredder cannot wait for it,
		// because it polls only for changes to the key ring.
		idStart := len(key) - len(materialID{}) // the row is c/erased/ACCOUNT/KEY/MATERIAL
		erased := materialID(key[idStart:])
		v.destroyed[erased] = destroyedNow
		v.keys[erased] = path.Base(string(key[:idStart]))
		v.destructionScheduled = true
	case bytes.HasPrefix(key, []byte("e/")):
		return v.addRecord(value)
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
	for _, id := range member.Held {
		v.keys[id] = ref.KeyID
		if member.ImportOf(id).Expires {
			v.destructionScheduled = true
		}
	}
	if member.State == family.PendingDeletion || member.State == family.PendingReplicaDeletion {
		v.destructionScheduled = true
	}
	return nil
}

// addRecord adds one stored event log record to the inventory. It keeps a prefix of the record's chain
// hash, which can later show whether a log has diverged. For key material, it notes the KMS key, the
// time of its latest destruction, and its leaf: the index of its wrapping key in the key ring.
func (v *inventory) addRecord(row []byte) error {
	var stored keystore.Stored
	if err := canonical.UnmarshalTrusted(row, &stored); err != nil {
		return err
	}
	v.chains = append(v.chains, [8]byte(stored.Chain[:8]))
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return err
	}
	v.born = cmp.Or(v.born, record.At)
	for _, encoded := range record.Events {
		if !slices.Contains(inventoryEvents, codec.Name(encoded)) {
			continue
		}
		event, err := codec.Decode(encoded)
		if err != nil {
			return err
		}
		switch e := event.(type) {
		case keyengine.KeyMaterialDestroyed:
			for _, id := range e.Materials {
				v.destroyed[id] = max(v.destroyed[id], record.At)
				v.keys[id] = e.KeyID
			}
		case keyengine.MaterialsWrapped:
			for _, m := range e.Materials {
				v.keys[m.ID] = e.KeyID
				v.wrapped = append(v.wrapped, indexEntry{ID: m.ID, Leaf: m.Leaf})
			}
		case keyengine.FamilyEvent:
			v.addDeletion(e, record.At)
		}
	}
	return nil
}

// inventoryEvents are the types of event that addRecord decodes.
var inventoryEvents = []string{
	"KeyMaterialDestroyed", "MaterialsWrapped",
	"DeletionScheduled", "ReplicaDeletionAwaited", "DeletionCancelled", "MaterialErased",
}

func (v *inventory) addDeletion(e keyengine.FamilyEvent, at int64) {
	key := e.Ref.KeyID
	switch event := e.Event.(type) {
	case family.DeletionScheduled, family.ReplicaDeletionAwaited: // a primary logs both for one request
		v.keyDeletions[key] = cmp.Or(v.keyDeletions[key], at)
	case family.DeletionCancelled:
		delete(v.keyDeletions, key)
	case family.MaterialErased:
		for _, id := range event.Materials {
			v.materialDeletions[id] = !event.Expired
		}
	}
}

// wasPending reports whether material that has been destroyed may have been waiting for that at the given
// Region time, because of a scheduled deletion or an expiry date.
func (v *inventory) wasPending(id materialID, at int64) bool {
	if v.materialDeletions[id] { // takes effect at once
		return false
	}
	return v.keyDeletions[v.keys[id]] <= at && at < v.destroyed[id]
}

// indexEntry is one record, stored big-endian, of the index that lists the key material that a key
// ring copy decrypts.
type indexEntry struct {
	ID   materialID
	Leaf uint64
	// Destroyed is the time on the Region's clock at which an earlier copy of the material was
	// destroyed, or 0. Imported material can be deleted and imported again, so only a deletion
	// after this time applies to this entry.
	Destroyed int64
}

func (v *inventory) index() ([]byte, error) {
	entries := make([]indexEntry, 0, len(v.leaves))
	for id, leaf := range v.leaves {
		entries = append(entries, indexEntry{id, leaf, v.destroyed[id]})
	}
	return binary.Append(nil, binary.BigEndian, entries)
}

func (v *inventory) usedLeaves() []uint64 { return slices.Collect(maps.Values(v.leaves)) }

// readIndex reads the index of key material that is stored with a key ring copy. Copies from
// earlier releases have no index.
func readIndex(file string) ([]indexEntry, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	entries := make([]indexEntry, len(b)/binary.Size(indexEntry{}))
	_, err = binary.Decode(b, binary.BigEndian, entries)
	return entries, err
}
