package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// maxVersionsPerCopy bounds the entries of one key ring copy in a record. A copy has several if disks
// take turns at its path, or a crash has left an old one.
const maxVersionsPerCopy = 32

// record is what a data directory knows of one Region's saved key rings and backups. It holds the
// expected values of the compare-and-swap in twin.go.
//
// It is a file of its own, because an earlier release would drop these fields from a file that it rewrites.
type record struct {
	Format    int                   `json:"format"`
	ClusterID string                `json:"clusterId"`
	Rings     []recordedRing        `json:"rings,omitempty"`   // oldest first
	Backups   map[string]seenBackup `json:"backups,omitempty"` // by path, size and modification time
	Start     tenureStart           `json:"start,omitzero"`
	// ShredsFromLife raises layout.Region.ShredsFromLife, for the reason in ShredsBecause.
	ShredsFromLife uint64 `json:"shredsFromLife,omitempty"`
	ShredsBecause  string `json:"shredsBecause,omitempty"`
}

// recordedRing is one version of a key ring copy that the data directory wrote, or has checked.
type recordedRing struct {
	Dir      string `json:"dir"`
	Name     string `json:"name"`     // ringCopy.dirName
	Manifest string `json:"manifest"` // digest of manifest.json, which identifies the version
	Keys     string `json:"keys"`     // see keysDigest
	// Disowned is why the copy is inherited although it has the data directory's owner ID.
	Disowned string `json:"disowned,omitempty"`
}

// seenBackup is a file whose header has been read. Its position is zero, which every log contains,
// unless it is a backup of the Region.
type seenBackup struct {
	position
	// Life is the life of the Region in which the backup was compared with the log, or 0 before that.
	// A recovery may lose the end of the log, so the result does not hold for later lives.
	Life    uint64 `json:"life,omitempty"`
	Foreign bool   `json:"foreign,omitempty"` // the log lacked the position
}

// tenureStart is the Region's log position before an owner saved its first key ring. A twin whose log
// lacks that position split off earlier, so it cannot depend on that owner's key rings. The position is
// zero if it is unknown.
type tenureStart struct {
	Owner string `json:"owner"`
	Life  uint64 `json:"life"`
	position
}

func recordFile(dir layout.Dir, region string) string {
	return filepath.Join(string(dir), "keyrings."+region+".json")
}

// readRecord returns an empty record if the file is missing, damaged or another cluster's. The key
// rings that it listed then become inherited.
func readRecord(dir layout.Dir, clusterID, region string) (record, error) {
	empty := record{Format: layout.Format, ClusterID: clusterID}
	path := recordFile(dir, region)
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
	if parseErr != nil || r.ClusterID != clusterID {
		return empty, nil
	}
	return r, nil
}

// updateRecord does a durable read-modify-write of the Region's record. It writes nothing if change
// has no effect.
func (m *Manager) updateRecord(clusterID string, change func(*record)) error {
	unlock, err := m.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	r, err := readRecord(m.Dir, clusterID, m.Name)
	if err != nil {
		return err
	}
	before, err := json.Marshal(r)
	if err != nil {
		return err
	}
	change(&r)
	after, err := json.Marshal(r)
	if err != nil || slices.Equal(before, after) {
		return err
	}
	if err := layout.WriteFile(recordFile(m.Dir, m.Name), r, 0o644); err != nil {
		return err
	}
	return syncDir(string(m.Dir))
}

// find returns the entry of the copy in dir that has the given manifest. An entry for another directory
// will do, because the operator may have moved or copied that one.
func (r record) find(dir, manifestDigest string) (found recordedRing, ok bool) {
	for _, e := range r.Rings {
		if e.Manifest == manifestDigest && (!ok || e.Dir == dir) {
			found, ok = e, true
		}
	}
	return found, ok
}

// put adds or replaces an entry.
func (r *record) put(e recordedRing) {
	r.forget(e.Dir, e.Manifest)
	var versions []int
	for i, other := range r.Rings {
		if other.Dir == e.Dir && other.Name == e.Name {
			versions = append(versions, i)
		}
	}
	if len(versions) >= maxVersionsPerCopy {
		r.Rings = slices.Delete(r.Rings, versions[0], versions[0]+1)
	}
	r.Rings = append(r.Rings, e)
}

func (r *record) forget(dir, manifestDigest string) {
	r.Rings = slices.DeleteFunc(r.Rings, func(e recordedRing) bool {
		return e.Dir == dir && e.Manifest == manifestDigest
	})
}

func digest(parts ...[]byte) string {
	h := sha256.New()
	for _, part := range parts {
		sum := sha256.Sum256(part)
		h.Write(sum[:])
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// keysDigest returns a digest of the key ring in dir and of its index of key material.
func keysDigest(dir string) (string, error) {
	files, err := readFiles(dir, rootFile, keystoreFile, indexFile)
	defer clear(files[rootFile])
	return digest(files[rootFile], files[keystoreFile], files[indexFile]), err
}
