package backup

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// record is what a data directory knows of one Region's saved key rings.
type record struct {
	Format     int          `json:"format"`
	ClusterID  string       `json:"clusterId"`
	LastSave   lastSave     `json:"lastSave,omitzero"`
	LastExport *ringVersion `json:"lastExport,omitempty"`
	// Needed is the key ring of a backup that no saved ring decrypts. The next save clears it.
	Needed *ringVersion `json:"needed,omitempty"`
}

// ringVersion identifies a Region's key ring by the fields of cluster.json, so that nobody needs to open it. A
// recovery changes Life. The signing key changes only if the ring is replaced, by a reset or an empty recovery.
type ringVersion struct {
	Life       uint64 `json:"life,omitempty"`
	SigningKey []byte `json:"signingKey"`
}

// lastSave is the ring directory that a backup or the operator last chose.
type lastSave struct {
	Dir string `json:"dir"`
	ringVersion
}

func recordFile(dir layout.Dir, region string) string {
	return filepath.Join(string(dir), "keyrings."+region+".json")
}

// readRecord returns an empty record if the file is missing, damaged or another cluster's.
func readRecord(dir layout.Dir, o owner) (record, error) {
	empty := record{Format: layout.Format, ClusterID: o.cluster.ID}
	path := recordFile(dir, o.region.Name)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return empty, nil
	}
	if err != nil {
		return empty, err
	}
	var r record
	parseErr := json.Unmarshal(text, &r)
	if err := format.Check(path, r.Format, layout.Format); err != nil {
		return empty, err
	}
	if parseErr != nil || r.ClusterID != o.cluster.ID {
		return empty, nil
	}
	return r, nil
}

// updateRecord does a durable read-modify-write of the Region's record.
func (m *Manager) updateRecord(o owner, change func(*record)) error {
	unlock, err := lockDataDir(m.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	r, err := readRecord(m.Dir, o)
	if err != nil {
		return err
	}
	change(&r)
	if err := layout.WriteFile(recordFile(m.Dir, m.Name), r, 0o644); err != nil {
		return err
	}
	return fsync.Dir(string(m.Dir))
}
