package backup

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// A copy of a data directory has the original's cluster ID, catalog and ledger, so those cannot show
// which of the two wrote a file. Each file therefore also records an owner ID, and a data directory
// takes a new one whenever it may have a twin. Two independent barriers decide that:
//
//  1. Its mark has changed, so it is a copy.
//  2. Its schedule's locations have changed. A cloned machine has the original's mark, and this is
//     the only sign that it has of itself. Adding a location that was not set is no change.
//
// A twin that passes both shows in the files that it writes; see twin.go.
//
// The first owner's ID is empty, which is also the owner of every file from a release without owner
// IDs.

// maxPredecessors bounds owner.json. The files of a forgotten predecessor stay inherited.
const maxPredecessors = 100

// tenure is the time during which a data directory had one owner ID.
type tenure struct {
	ID      string `json:"id"`
	Path    string `json:"path"` // of the data directory
	Mark    mark   `json:"mark"`
	To      string `json:"to,omitempty"`      // the schedule's place
	Keyring string `json:"keyring,omitempty"` // the schedule's ring directory
	Began   int64  `json:"began,omitempty"`   // Region time in Unix milliseconds; 0 if unknown
}

// predecessor is an earlier tenure of a data directory, or of one that it was copied from.
type predecessor struct {
	tenure
	Copied  bool // barrier 1 has separated it from the current tenure
	Adopted bool // the operator has since declared that it has no twin
	// Diverged is the sign of a twin that may depend on its key rings. Only a prune changes them.
	Diverged string
}

// storedPredecessor is a predecessor in owner.json. Release 9a707b2e knows only "copied" and "adopted", and
// overwrites adopted key rings. So that it is safe to roll back to it, an adoption has another name now, and
// a predecessor that has diverged is stored as a copy.
type storedPredecessor struct {
	tenure
	Copied         bool   `json:"copied,omitempty"`
	AdoptedEarlier bool   `json:"adopted,omitempty"`
	Adopted        bool   `json:"adoptedListed,omitempty"`
	Diverged       string `json:"diverged,omitempty"`
	OnlyDiverged   bool   `json:"onlyDiverged,omitempty"` // Copied is set for no other reason
}

// MarshalJSON implements json.Marshaler.
func (p predecessor) MarshalJSON() ([]byte, error) {
	onlyDiverged := p.Diverged != "" && !p.Copied
	return json.Marshal(storedPredecessor{
		tenure:       p.tenure,
		Copied:       p.Copied || onlyDiverged,
		Adopted:      p.Adopted,
		Diverged:     p.Diverged,
		OnlyDiverged: onlyDiverged,
	})
}

// UnmarshalJSON implements json.Unmarshaler.
func (p *predecessor) UnmarshalJSON(text []byte) error {
	var stored storedPredecessor
	err := json.Unmarshal(text, &stored)
	*p = predecessor{
		tenure:   stored.tenure,
		Copied:   stored.Copied && !stored.OnlyDiverged,
		Adopted:  stored.Adopted || stored.AdoptedEarlier,
		Diverged: stored.Diverged,
	}
	return err
}

// succession is the contents of owner.json.
type succession struct {
	Format int `json:"format"`
	tenure
	Predecessors []predecessor `json:"predecessors,omitempty"` // oldest first

	unsaved bool // differs from the file
	renewed bool // has another ID than the file
	copied  bool // the ID was renewed because of barrier 1
}

func successionFile(dir layout.Dir) string { return filepath.Join(string(dir), "owner.json") }

// readSuccession reads owner.json and applies both barriers to it, in memory.
func readSuccession(dir layout.Dir, c *layout.Cluster) (s succession, err error) {
	to, keyring := locations(c)
	err = layout.ReadFile(successionFile(dir), &s)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s = succession{tenure: tenure{To: to, Keyring: keyring}, unsaved: true}
		if relocatedEarlier(dir, c) {
			s.renew()
		}
	case isStorageError(err), errors.Is(err, format.ErrNewer):
		return s, err
	case err != nil: // a damaged record proves nothing
		s = succession{}
		s.renewAsCopy()
	case s.isCopyAt(dir):
		s.renewAsCopy()
	case s.leavesFor(to, keyring):
		s.renew()
	}
	s.unsaved = s.unsaved || s.Path != string(dir) || s.To != to || s.Keyring != keyring
	if s.renewed {
		s.Began = time.Now().UnixMilli() + c.ClockOffsetSeconds*1000
	}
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

// leavesFor reports whether the given locations replace or remove one of the tenure's.
func (t tenure) leavesFor(to, keyring string) bool {
	return (t.To != "" && t.To != to) || (t.Keyring != "" && t.Keyring != keyring)
}

// ownIDs returns the current owner ID, and those that release 9a707b2e ended only because a location
// was added.
func (s succession) ownIDs() []string {
	ids, next := []string{s.ID}, s.tenure
	for _, p := range slices.Backward(s.Predecessors) {
		sameLocations := p.To == next.To && p.Keyring == next.Keyring // so it ended for another reason
		if p.Copied || p.Diverged != "" || sameLocations || p.leavesFor(next.To, next.Keyring) {
			break
		}
		ids, next = append(ids, p.ID), p.tenure
	}
	return ids
}

func (s succession) indexOf(ownerID string) int {
	return slices.IndexFunc(s.Predecessors, func(p predecessor) bool { return p.ID == ownerID })
}

// includes reports whether ownerID is the current one or a predecessor's.
func (s succession) includes(ownerID string) bool { return ownerID == s.ID || s.indexOf(ownerID) >= 0 }

// beginningsAfter returns the Region times at which the successors of a predecessor took over.
func (s succession) beginningsAfter(ownerID string) []int64 {
	times := []int64{s.Began}
	for _, p := range s.Predecessors[s.indexOf(ownerID)+1:] {
		times = append(times, p.Began)
	}
	return times
}

// divergence returns predecessor.Diverged for an owner ID.
func (s succession) divergence(ownerID string) string {
	if i := s.indexOf(ownerID); i >= 0 {
		return s.Predecessors[i].Diverged
	}
	return ""
}

// diverge records that an owner has a twin, which then also knows that owner's predecessors. It ends the
// tenure of the current owner, and reports whether it has changed anything.
func (s *succession) diverge(ownerID, reason string) (changed bool) {
	if ownerID == s.ID {
		s.takeNewID()
	}
	for i := range s.indexOf(ownerID) + 1 {
		if p := &s.Predecessors[i]; p.Diverged == "" {
			p.Diverged = reason
			s.unsaved, changed = true, true
		}
	}
	return changed
}

// isCopyAt reports whether dir is a copy of the tenure's data directory. A snapshot of a file system
// has the original's mark, and shows only while the original is at its path.
func (t tenure) isCopyAt(dir layout.Dir) bool { return !t.Mark.isAt(dir) || t.existsBeside(dir) }

// existsBeside reports whether the tenure's data directory is still at its path, and is not dir.
func (t tenure) existsBeside(dir layout.Dir) bool {
	original := layout.Dir(t.Path)
	return t.Mark.isAt(original) && !sameDataDir(original, dir)
}

// relocatedEarlier reports whether the schedule had another ring directory under a release without
// owner.json. A copy from that time has no other sign.
func relocatedEarlier(dir layout.Dir, c *layout.Cluster) bool {
	catalog, _ := Catalog{dir}.Read()
	for _, region := range c.Names() {
		m := &Manager{Dir: dir, Name: region, Schedule: c.Backups}
		scheduled := func(r ringCopy) bool { return r.ClusterID == c.ID && r.Region == region && r.Place != "" }
		for _, ringDir := range m.knownRingDirs(catalog) {
			copies, _, _ := readCopies(ringDir)
			if ringDir != m.scheduledRingDir() && slices.ContainsFunc(copies, scheduled) {
				return true
			}
		}
	}
	return false
}

// renew ends the current tenure. It revokes adoptions, because the new twin has them too. Files that
// were adopted then count as a copy's, so that nothing but another adoption takes them back.
func (s *succession) renew() {
	for i := range s.Predecessors {
		p := &s.Predecessors[i]
		p.Copied = p.Copied || p.Adopted
		p.Adopted = false
	}
	s.takeNewID()
}

func (s *succession) takeNewID() {
	s.Predecessors = append(s.Predecessors, predecessor{tenure: s.tenure})
	s.Predecessors = s.Predecessors[max(0, len(s.Predecessors)-maxPredecessors):]
	s.ID = strings.ToLower(rand.Text()[:12])
	s.unsaved, s.renewed = true, true
}

func (s *succession) renewAsCopy() {
	s.renew()
	for i := range s.Predecessors {
		s.Predecessors[i].Copied = true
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
	return s, syncDir(string(dir))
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

// Adopt gives a data directory the files that it inherited through a copy or a change of its schedule's
// locations, and returns how many backups and key ring copies those are. It leaves out the key rings that a
// twin is known to depend on. Without force, it fails if an original still exists.
func (c Catalog) Adopt(force bool) (backups, rings int, err error) {
	_, err = updateSuccession(c.Dir, func(s *succession, cluster *layout.Cluster) error {
		for _, p := range s.Predecessors {
			if !force && !p.Adopted && p.existsBeside(c.Dir) {
				return usagef("the original data directory %s still exists, and keys that you delete here would "+
					"be lost from its backups: remove it first, or add --force if it will never run again", p.Path)
			}
		}
		backups, rings = c.adoptable(cluster, *s)
		s.adoptAll()
		return nil
	})
	return backups, rings, err
}

func (c Catalog) adoptable(cluster *layout.Cluster, s succession) (backups, rings int) {
	before := c.inherited(cluster, s)
	s.adoptAll()
	after := c.inherited(cluster, s)
	return before.Backups - after.Backups, before.Rings - after.Rings
}

// Reasons why a data directory has inherited files that Adopt would make its own.
const (
	becauseCopied    = "copy"
	becauseRelocated = "location"
)

// Adoptable returns why Adopt would take over files, "copy" or "location", or "" if there are none.
// It is as cheap as [Catalog.Inherited].
func (c Catalog) Adoptable(cluster *layout.Cluster) string {
	s, err := currentSuccession(c.Dir)
	if err != nil || len(s.Predecessors) == 0 {
		return ""
	}
	backups, rings := c.adoptable(cluster, s)
	switch {
	case backups+rings == 0:
		return ""
	case slices.ContainsFunc(s.Predecessors, func(p predecessor) bool { return p.Copied && !p.Adopted }):
		return becauseCopied
	}
	return becauseRelocated
}
