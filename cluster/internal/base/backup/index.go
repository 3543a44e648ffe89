package backup

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file reads and writes the index of a saved key ring, which lists the key material that the ring decrypts.

// importsSuffix is appended to the name of an index for the file that has the account of each imported key
// material, by hexadecimal ID. Two accounts that import the same bytes under one key ID get the same material ID.
// One history keeps them apart, but the ID can be one account's before a recovery, and the other's after it.
const importsSuffix = ".imports"

// anyAccount is the account of key material in an index of an earlier release, which recorded none.
const anyAccount = "*"

// indexRecord is one record of an index, stored big-endian.
type indexRecord struct {
	ID   materialID
	Leaf uint64
	// Destroyed is the time on the Region's clock at which an earlier copy of the material was
	// destroyed, or 0. Imported material can be deleted and imported again, so only a deletion
	// after this time applies to this entry.
	Destroyed int64
}

// indexEntry is an indexRecord with its account.
type indexEntry struct {
	indexRecord
	account string // as in material
}

func (e indexEntry) material() material { return material{id: e.ID, account: e.account} }

// material identifies key material across histories.
type material struct {
	id      materialID
	account string // empty if id implies it; anyAccount if it is unknown
}

// scopedID returns an ID that no other account's material has, if the account is known.
func (m material) scopedID() materialID {
	if m.account == "" || m.account == anyAccount {
		return m.id
	}
	return keyengine.ScopedSecretID(m.account, m.id)
}

// addIndex adds the index of the state's key material to files, under the given name.
func (v *inventory) addIndex(files layout.Files, name string) (err error) {
	records := make([]indexRecord, 0, len(v.leaves))
	for id, leaf := range v.leaves {
		records = append(records, indexRecord{id, leaf, v.destroyed[id]})
	}
	if files[name], err = binary.Append(nil, binary.BigEndian, records); err != nil {
		return err
	}
	accounts := map[string]string{}
	for id, account := range v.importedBy {
		accounts[hex.EncodeToString(id[:])] = account
	}
	files[name+importsSuffix], err = json.Marshal(accounts)
	return err
}

// readIndex reads the named index in dir. Key rings from early releases have none.
func readIndex(dir, name string) ([]indexEntry, error) {
	files, err := readFiles(dir, name, name+importsSuffix)
	if err != nil {
		return nil, err
	}
	records := make([]indexRecord, len(files[name])/binary.Size(indexRecord{}))
	if _, err := binary.Decode(files[name], binary.BigEndian, records); err != nil {
		return nil, err
	}
	var accounts map[string]string
	imports, hasAccounts := files[name+importsSuffix]
	if hasAccounts {
		if err := json.Unmarshal(imports, &accounts); err != nil {
			return nil, fmt.Errorf("read %s: %w; remove it to prune without the accounts of imported key material",
				filepath.Join(dir, name+importsSuffix), err)
		}
	}
	entries := make([]indexEntry, len(records))
	for i, r := range records {
		entries[i] = indexEntry{indexRecord: r, account: anyAccount}
		if hasAccounts {
			entries[i].account = accounts[hex.EncodeToString(r.ID[:])]
		}
	}
	return entries, nil
}
