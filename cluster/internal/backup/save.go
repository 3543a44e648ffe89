package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file saves the live key ring in a ring directory.

// snapshot is a Region's key ring and settings, together with one state of the Region.
type snapshot struct {
	manifest // of the ring, without Owner and usage
	ring     *keyring.Ring
	lock     *keyring.Lock
	state    *inventory
	settings layout.Files

	unconfirmedLock bool // see Manager.newLock
}

// readSnapshot reads the state of the most up-to-date node, and then the key ring.
func (m *Manager) readSnapshot(ctx context.Context) (snapshot, error) {
	var state *inventory
	err := m.fromAnyNode(ctx, func(_ string, in io.Reader) (err error) {
		state, err = readInventory(in)
		if err != nil {
			return nodeError{err}
		}
		return nil
	})
	if err != nil {
		return snapshot{}, err
	}
	return m.snapshotAt(ctx, state)
}

// snapshotAt reads the key ring and the settings for a state that has just been read.
func (m *Manager) snapshotAt(ctx context.Context, state *inventory) (s snapshot, err error) {
	s.state = state
	if s.ring, err = m.Region.Ring(); err != nil {
		return s, err
	}
	// Each key material has its own wrapping key in the ring, identified by a number, its leaf. Leaves are
	// assigned in increasing order, so one below nextLeaf that no material uses is no longer needed. A node
	// saves its ring some time after it applies a deletion, so destroy those leaves in this in-memory ring.
	onlyLegacyLeaves := state.nextLeaf < keyring.FirstLeaf // those all derive from one master key
	if !onlyLegacyLeaves {
		if err := s.ring.DestroyExcept(state.usedLeaves(), state.nextLeaf); err != nil {
			return s, err
		}
	}
	if s.lock, s.unconfirmedLock, err = m.newLock(ctx); err != nil {
		return s, err
	}
	if s.settings, err = m.liveSettings(); err != nil {
		return s, err
	}
	s.manifest = describe(s.ring, parseCluster(s.settings))
	s.Life = max(s.Life, state.info.Life)
	s.position = state.info.head()
	s.Covering = true
	return s, nil
}

// decrypts reports whether a key ring that is saved from s lists m, and has its wrapping key.
func (s snapshot) decrypts(m material) bool {
	return s.state.has(m) && s.state.materials[m.id].leaf == m.leaf && s.ring.HasLeaf(m.leaf)
}

// replaces reports whether a save of live erases old by itself, because no backup then restores less.
func (m *Manager) replaces(ctx context.Context, o owner, live snapshot, old savedRing) bool {
	if !o.saved(old) || old.name() != live.name() {
		return false
	}
	for _, name := range []string{rootFile, keystoreFile} {
		if _, err := os.Stat(old.file(name)); isMissing(err) { // a crash left a ring that nothing opens
			return true
		}
	}
	index, ok := old.readIndex()
	if !ok || slices.ContainsFunc(index, func(listed material) bool { return !live.decrypts(listed) }) {
		return false
	}
	if !live.unlocksLike(ctx, old) {
		m.Logf("warning: %s is kept, because it is not locked with this passphrase, "+
			"and %s has no node on this machine to confirm the passphrase", old.path, m.Name)
		return false
	}
	return true
}

// lockRingDir locks a ring directory, which must exist.
func lockRingDir(dir string) (unlock func(), err error) {
	generations := filepath.Join(dir, generationsDir)
	if err := os.Mkdir(generations, 0o700); err != nil && !exists(generations) {
		return nil, err
	}
	return layout.Dir(generations).Lock()
}

// save writes the key ring of live to dir under a new name, and returns the ring as it reads back from there.
// It then erases the rings that the new one replaces: those that decrypt nothing else, and those in
// pruned. A crash at any step leaves at worst a spare ring, which the next save erases.
//
// use describes the backup that needs the ring, and is zero if there is none.
func (m *Manager) save(
	ctx context.Context, dir string, live snapshot, use usage, pruned ...savedRing,
) (*keyring.Ring, error) {
	unlock, err := lockRingDir(dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := ignoreInGit(dir); err != nil {
		m.Logf("warning: Git may not ignore the key ring in %s: %v", dir, err)
	}
	o, err := m.owner()
	if err != nil {
		return nil, err
	}
	existing, err := savedRings(dir)
	if err != nil {
		return nil, err
	}
	replaced := slices.Clone(pruned)
	for _, old := range existing {
		if m.replaces(ctx, o, live, old) {
			replaced = append(replaced, old)
		}
	}

	next := savedRing{manifest: live.manifest}
	next.Owner = strings.ToLower(rand.Text()[:16])
	next.Writer = o.writer()
	next.usage = use.after(replaced)
	next.path = filepath.Join(dir, generationsDir, next.name()+"+"+next.Owner)
	ring, err := m.writeRing(next, live)
	if err != nil {
		return nil, errors.Join(err, m.eraseRings(dir, next))
	}
	// The top level follows the last backup. Unlinking a ring there loses nothing if generations/ has it too.
	isFlat := func(s savedRing) bool { return s.path == dir }
	forBackup := use != usage{}
	unlinkable := replaced
	if forBackup {
		unlinkable = slices.Concat(replaced, slices.DeleteFunc(existing, isFlat))
	}
	if topLevelIsFree(dir, unlinkable) {
		if err := m.linkTopLevel(dir, next); err != nil {
			return nil, err
		}
		replaced = slices.DeleteFunc(replaced, isFlat)
	} else if forBackup && !isDataDir(dir) {
		m.Logf("warning: the top level of %s has the only copy of other files, so the new key ring is only in %s/. "+
			"Copy the directory as a whole", dir, generationsDir)
	}
	return ring, m.eraseRings(dir, replaced...)
}

// after returns the usage of a ring that is saved for u, and takes over the backups of the rings that it replaces.
func (u usage) after(replaced []savedRing) usage {
	u.First = u.Last
	for _, old := range replaced {
		if u.First.IsZero() || old.First.Before(u.First) {
			u.First = old.First
		}
		if old.Last.After(u.Last) {
			u.Last = old.Last
		}
		u.Place = cmp.Or(u.Place, old.Place)
		// Backups at a former destination never expire, so neither may their key ring.
		u.Pinned = u.Pinned || old.Pinned || old.Place != u.Place
	}
	return u
}

// writeRing durably creates the directory of next, and returns the ring in it. The manifest comes before the keys, so
// that a later save recognizes whatever a crash leaves of those.
func (m *Manager) writeRing(next savedRing, live snapshot) (ring *keyring.Ring, err error) {
	files := maps.Clone(live.settings)
	if err := live.addIndex(files); err != nil {
		return nil, err
	}
	if files[manifestFile], err = json.MarshalIndent(next.manifest, "", "  "); err != nil {
		return nil, err
	}
	if err := m.step("write manifest"); err != nil {
		return nil, err
	}
	if err := os.Mkdir(next.path, 0o700); err != nil {
		return nil, err
	}
	if err := createFiles(next.path, files); err != nil {
		return nil, err
	}
	if err := m.step("write ring"); err != nil {
		return nil, err
	}
	store := layout.NodeDir(next.path).Ring()
	store.Lock = live.lock
	if err := store.Create(live.ring, rand.Reader); err != nil { // syncs next.path
		return nil, err
	}
	generations := filepath.Dir(next.path)
	dir := filepath.Dir(generations)
	if err := errors.Join(fsync.Dir(generations), fsync.Dir(dir)); err != nil {
		return nil, err
	}
	ring, err = store.Open()
	if err != nil {
		return nil, fmt.Errorf("cannot open the new key ring, so the old one is kept: %w", err)
	}
	return ring, nil
}
