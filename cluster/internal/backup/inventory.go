package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/keystore"
)

// materialID identifies one key material. It is the same in all Regions and across recoveries.
type materialID = [32]byte

// inventory lists the key material in a state snapshot.
type inventory struct {
	life      uint64
	nextLeaf  uint64
	leaves    map[materialID]uint64 // of the stored materials
	destroyed map[materialID]int64  // Region time of the last KeyMaterialDestroyed event in the log
}

func readInventory(snapshot io.Reader) (*inventory, error) {
	v := &inventory{leaves: map[materialID]uint64{}, destroyed: map[materialID]int64{}}
	var rowErr error
	m, err := InspectState(snapshot, func(key, value []byte) {
		if rowErr == nil {
			rowErr = v.add(key, value)
		}
	})
	v.life = m.Life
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
	case bytes.HasPrefix(key, []byte("e/")):
		return v.addRecord(value)
	}
	return nil
}

func (v *inventory) addRecord(row []byte) error {
	var stored keystore.Stored
	if err := canonical.UnmarshalTrusted(row, &stored); err != nil {
		return err
	}
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return err
	}
	for _, encoded := range record.Events {
		if codec.Name(encoded) != "KeyMaterialDestroyed" {
			continue
		}
		event, err := codec.Decode(encoded)
		if err != nil {
			return err
		}
		for _, id := range event.(keyengine.KeyMaterialDestroyed).Materials {
			v.destroyed[id] = record.At
		}
	}
	return nil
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
func readIndex(path string) ([]indexEntry, error) {
	b, err := os.ReadFile(path)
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
