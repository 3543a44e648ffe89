package backup

import (
	"encoding/binary"
	"encoding/json"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file reads and writes the index of a saved key ring, which lists the key material that the ring decrypts.

// indexKeysFile has the key of each record of the index, in the same order. Earlier releases did not write it.
const indexKeysFile = indexFile + ".keys"

// indexRecord is one record of an index, stored big-endian.
type indexRecord struct {
	ID   materialID
	Leaf uint64
	_    int64
}

// addIndex adds to files the index of the key material that s decrypts.
func (s snapshot) addIndex(files layout.Files) (err error) {
	var records []indexRecord
	keys := []keyengine.Ref{}
	for _, m := range s.state.materials {
		if s.decrypts(m) {
			records = append(records, indexRecord{ID: m.id, Leaf: m.leaf})
			keys = append(keys, m.key)
		}
	}
	if files[indexFile], err = binary.Append(nil, binary.BigEndian, records); err != nil {
		return err
	}
	files[indexKeysFile], err = json.Marshal(keys)
	return err
}

// readIndex returns the key material in a ring's index. It reports false if the ring has no index that can be read.
func (s savedRing) readIndex() (materials []material, ok bool) {
	files, _ := readFiles(s.path, indexFile, indexKeysFile)
	index, found := files[indexFile]
	records := make([]indexRecord, len(index)/binary.Size(indexRecord{}))
	size, err := binary.Decode(index, binary.BigEndian, records)
	if !found || err != nil || size != len(index) {
		return nil, false
	}
	var keys []keyengine.Ref
	if json.Unmarshal(files[indexKeysFile], &keys) != nil || len(keys) != len(records) {
		keys = make([]keyengine.Ref, len(records))
	}
	for i, r := range records {
		materials = append(materials, material{id: r.ID, leaf: r.Leaf, key: keys[i]})
	}
	return materials, true
}
