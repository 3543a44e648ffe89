package backup

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// A copy of a data directory has the original's cluster ID, ledger and catalog, so those cannot show which of
// the two wrote a file. They therefore name an owner ID, and a data directory takes a new one in two cases:
//
//  1. Its mark has changed, so it is a copy.
//  2. Its schedule's locations have changed. A cloned machine has the original's mark, and this is
//     the only sign that it has of itself. Adding a location that was not set is no change.
//
// This keeps a drill from expiring the original's backups. The first owner's ID is empty, as in releases without
// owner IDs.

// maxPredecessors bounds owner.json. The files of a forgotten predecessor stay inherited.
const maxPredecessors = 100

// tenure is the time during which a data directory had one owner ID.
type tenure struct {
	ID      string `json:"id"`
	Path    string `json:"path"` // of the data directory
	Mark    mark   `json:"mark"`
	To      string `json:"to,omitempty"`      // the schedule's place
	Keyring string `json:"keyring,omitempty"` // the schedule's ring directory
}

// predecessor is an earlier tenure of a data directory, or of one that it was copied from.
type predecessor struct {
	tenure
	Copied  bool `json:"copied,omitempty"`        // a copy separates it from the current tenure
	Adopted bool `json:"adoptedListed,omitempty"` // the operator has since declared that the original is gone

	// Earlier releases wrote these fields, and need them after a rollback.
	AdoptedEarlier bool   `json:"adopted,omitempty"`
	Diverged       string `json:"diverged,omitempty"`
	OnlyDiverged   bool   `json:"onlyDiverged,omitempty"` // Copied is set, but there was no copy
}

func (p predecessor) copied() bool  { return p.Copied && !p.OnlyDiverged }
func (p predecessor) adopted() bool { return p.Adopted || p.AdoptedEarlier }

// succession is the contents of owner.json.
type succession struct {
	Format int `json:"format"`
	tenure
	Predecessors []predecessor `json:"predecessors,omitempty"` // oldest first

	unsaved bool // differs from the file
	renewed bool // has another ID than the file
	copied  bool // the ID was renewed because the directory is a copy
}

// writer identifies the data directory among its copies. Unlike the owner ID, it outlasts a change of locations. It is
// empty for the original.
func (s succession) writer() string {
	if i := slices.IndexFunc(s.Predecessors, func(p predecessor) bool { return !p.copied() }); i >= 0 {
		return s.Predecessors[i].ID
	}
	return s.ID
}

func successionFile(dir layout.Dir) string { return filepath.Join(string(dir), "owner.json") }

// readSuccession reads owner.json and takes a new owner ID, in memory, if one is due.
func readSuccession(dir layout.Dir, c *layout.Cluster) (s succession, err error) {
	to, keyring := locations(c)
	err = layout.ReadFile(successionFile(dir), &s)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s = succession{tenure: tenure{To: to, Keyring: keyring}, unsaved: true}
	case isStorageError(err), errors.Is(err, format.ErrNewer):
		return s, err
	case err != nil: // a damaged record proves nothing
		s = succession{}
		s.renewAsCopy()
	case s.isCopyAt(dir):
		s.renewAsCopy()
	case s.dropsLocation(to, keyring):
		s.renew()
	}
	s.unsaved = s.unsaved || s.Path != string(dir) || s.To != to || s.Keyring != keyring
	s.Format = layout.Format
	s.Path = string(dir)
	s.To, s.Keyring = to, keyring
	return s, nil
}

// currentSuccession is readSuccession for callers whose cluster.json may be out of date, and would then
// look like a change of locations.
func currentSuccession(dir layout.Dir) (succession, error) {
	c, err := layout.ReadCluster(dir)
	if err != nil {
		return succession{}, err
	}
	return readSuccession(dir, c)
}

func locations(c *layout.Cluster) (to, keyring string) {
	if c.Backups == nil {
		return "", ""
	}
	return strings.TrimRight(c.Backups.To, "/"), c.Backups.Keyring
}

// dropsLocation reports whether the given locations replace or remove one of the tenure's.
func (t tenure) dropsLocation(to, keyring string) bool {
	return (t.To != "" && t.To != to) || (t.Keyring != "" && t.Keyring != keyring)
}

// isCopyAt reports whether dir is a copy of the tenure's data directory. A snapshot of a file system
// has the original's mark, and shows only while the original is at its path.
func (t tenure) isCopyAt(dir layout.Dir) bool { return !t.Mark.isAt(dir) || t.existsElsewhere(dir) }

// existsElsewhere reports whether the tenure's data directory is still at its path, and is not dir.
func (t tenure) existsElsewhere(dir layout.Dir) bool {
	original := layout.Dir(t.Path)
	return t.Mark.isAt(original) && !sameFile(markDir(original), markDir(dir))
}

// renew ends the current tenure. It revokes adoptions, because a clone would have them too. Backups that
// were adopted then count as a copy's, so that nothing but another adoption takes them back.
func (s *succession) renew() {
	for i, p := range s.Predecessors {
		if p.adopted() {
			s.Predecessors[i] = predecessor{tenure: p.tenure, Copied: true, Diverged: p.Diverged}
		}
	}
	s.Predecessors = append(s.Predecessors, predecessor{tenure: s.tenure})
	s.Predecessors = s.Predecessors[max(0, len(s.Predecessors)-maxPredecessors):]
	s.ID = strings.ToLower(rand.Text()[:12])
	s.unsaved, s.renewed = true, true
}

func (s *succession) renewAsCopy() {
	s.renew()
	for i, p := range s.Predecessors {
		s.Predecessors[i] = predecessor{tenure: p.tenure, Copied: true, Diverged: p.Diverged}
	}
	s.copied = true
}

func (s *succession) adoptAll() {
	s.Predecessors = slices.Clone(s.Predecessors)
	for i := range s.Predecessors {
		s.Predecessors[i].Adopted = true
	}
	s.unsaved = true
}

// updateSuccession does a read-modify-write of owner.json under the data directory's lock, and returns
// the new contents.
//
// The record of each backup names the owner ID of the data directory that wrote it, so that a copy of the
// directory never deletes the original's. owner.json holds the succession: the current and former owner IDs.
func updateSuccession(dir layout.Dir, change func(*succession, *layout.Cluster) error) (s succession, err error) {
	unlock, err := dir.Lock()
	if err != nil {
		return s, err
	}
	defer unlock()
	c, err := layout.ReadCluster(dir)
	if err != nil {
		return s, err
	}
	s, err = readSuccession(dir, c) // assigns a new owner ID, in memory, if dir turns out to be a copy
	if err != nil {
		return s, err
	}
	if err := change(&s, c); err != nil {
		return s, err
	}
	if !s.unsaved { // neither readSuccession nor change has modified it
		return s, nil
	}
	// Record the directory's mark: the inode number and timestamps of an empty subdirectory. Copying cannot
	// preserve them, so a later mismatch reveals a copy.
	if err := os.MkdirAll(markDir(dir), 0o700); err != nil {
		return s, err
	}
	s.Mark, err = readMark(dir)
	if err != nil {
		return s, err
	}
	if err := layout.WriteFile(successionFile(dir), s, 0o600); err != nil {
		return s, err
	}
	return s, fsync.Dir(string(dir))
}

// Claim records which data directory owns the files that the cluster writes from now on. Call it
// when a directory is created or started, and before and after its schedule changes. It reports
// through logf if the directory has turned out to be a copy.
func Claim(dir layout.Dir, logf Logf) error {
	hasFiles := false
	s, err := updateSuccession(dir, func(_ *succession, c *layout.Cluster) error {
		hasFiles = c.Backups != nil || exists(dir.BackupsFile())
		return nil
	})
	if err != nil && s.Format != 0 && !s.renewed {
		return nil // the owner is the same, so a full disk must not stop a start or a backup
	}
	if err != nil {
		return fmt.Errorf("record the owner of the backups: %w", err)
	}
	if s.copied && hasFiles {
		logf("this data directory is a copy, so it does not change the original's backups and saved key rings. " +
			"Give it its own --backup-to and --backup-keyring or, if it replaces the original, " +
			"run `meridian backup adopt`")
	}
	return nil
}

// Adopt makes a data directory expire the backups that it inherited through a copy or a change of its schedule's
// locations, and returns their number. Without force, it fails if an original still exists.
func (c Catalog) Adopt(force bool) (backups int, err error) {
	_, err = updateSuccession(c.Dir, func(s *succession, cluster *layout.Cluster) error {
		for _, p := range s.Predecessors {
			if !force && !p.adopted() && p.existsElsewhere(c.Dir) {
				return usagef("the original data directory %s still exists, and its backups would expire here: "+
					"remove it first, or add --force if it will never run again", p.Path)
			}
		}
		backups = c.adoptableBackups(cluster, *s)
		s.adoptAll()
		return nil
	})
	return backups, err
}

func (c Catalog) adoptableBackups(cluster *layout.Cluster, s succession) int {
	before := c.inheritedBackups(cluster, s)
	s.adoptAll()
	return before - c.inheritedBackups(cluster, s)
}
