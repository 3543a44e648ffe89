package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/archive"
	"github.com/meridian-kms/meridian/region/layout"
)

// A twin is another data directory with the same cluster ID, or the lost future of one that was rolled
// back. It has the same key ring, and wraps its own keys under the leaves that this directory also uses or
// skips. Saving or shredding a ring that the twin depends on would therefore lose the twin's keys.
//
// The barriers in succession.go ask whether this directory is a copy, which a clone cannot know. This
// file asks about the files instead, before each change to a saved key ring:
//
//   - Is each ring exactly what this directory last wrote there (compare-and-swap)?
//   - Does the Region's log contain the position of each ring, and of each backup that it can see?
//
// If not, the directory takes a new owner ID, and the rings of its earlier ones become inherited.
// DESIGN.md has the whole argument.

// errUndecided means that the log lacks a position, but the node that supplied it may only be lagging.
var errUndecided = errors.New("start the missing nodes and try again")

// twinCheck compares the files that a Region can see with its record and its log.
type twinCheck struct {
	*evidence
	m    *Manager
	live snapshot
	life uint64
	// complete means that live has every log record that was committed when the evidence was read.
	complete bool

	start     tenureStart
	changes   []func(*record)
	disowns   bool              // one of the changes makes key rings inherited
	diverged  map[string]string // the reason, by the ID of an owner that has a twin
	undecided error
}

// CheckForTwin makes the saved key rings inherited that another copy of the data directory may depend on.
// Every change to a key ring does this first.
func (m *Manager) CheckForTwin(ctx context.Context) error {
	all := *m
	all.pruning = true // also look at the places of predecessors whose key rings are inherited
	_, err := all.checkedSnapshot(ctx)
	return err
}

// CheckUnknownFiles checks for a twin only if the Region can see a file that the data directory has no record
// of. It is cheap otherwise, because it then does not read the Region's state.
func (m *Manager) CheckUnknownFiles(ctx context.Context) error {
	alone := *m
	alone.CheckOthers = nil
	e, err := alone.collectEvidence(ctx)
	if err != nil || !e.hasUnknownFiles() {
		return err
	}
	_, err = m.check(ctx, e)
	return err
}

// checkedSnapshot checks for a twin, and returns the Region's state.
func (m *Manager) checkedSnapshot(ctx context.Context) (snapshot, error) {
	e, err := m.collectEvidence(ctx)
	if err != nil {
		return snapshot{}, err
	}
	return m.check(ctx, e)
}

// check compares e with the Region's state, records the result, and returns that state. The state is
// also valid if the error is errUndecided.
//
// The state must be read after the evidence, or a backup that another process has just written would
// seem to be ahead of the log.
func (m *Manager) check(ctx context.Context, e *evidence) (snapshot, error) {
	committed, hasLeader := m.Region.Committed(ctx)
	live, err := m.snapshot(ctx)
	if err != nil {
		return live, err
	}
	t := &twinCheck{
		evidence: e,
		m:        m,
		live:     live,
		life:     live.manifest("").Life,
		complete: hasLeader && live.state.seq >= committed,
		diverged: map[string]string{},
	}
	t.findStart()
	for _, r := range e.rings {
		if err := t.checkRing(ctx, r); err != nil {
			return live, err
		}
	}
	for _, b := range e.backups {
		if err := t.checkBackup(ctx, b); err != nil {
			return live, err
		}
	}
	if err := t.save(); err != nil {
		return live, err
	}
	return live, t.undecided
}

// findStart sets t.start for the current owner.
func (t *twinCheck) findStart() {
	id := t.owner.ID
	switch {
	case t.record.Start.Owner == id:
		t.start = t.record.Start
		if t.live.state.locate(t.start.position) == absent { // the nodes were reset or rolled back
			t.start = tenureStart{Owner: id}
		}
	case slices.ContainsFunc(t.rings, func(r seenRing) bool { return r.Owner == id }): // from an earlier release
		t.start = tenureStart{Owner: id}
	default:
		t.start = t.startNow(id)
	}
}

func (t *twinCheck) startNow(ownerID string) tenureStart {
	return tenureStart{Owner: ownerID, Life: t.life, position: t.live.state.head()}
}

func (t *twinCheck) checkRing(ctx context.Context, r seenRing) error {
	entry := recordedRing{Dir: r.dir, Name: r.dirName, Manifest: r.digest, Keys: r.keys, Disowned: r.entry.Disowned}
	hasWriteID := r.Write != ""
	switch {
	case entry.Disowned != "":
	case hasWriteID && !r.recorded:
		t.diverge(r.Owner, r.path+" is not what this data directory last wrote there")
		return nil
	case hasWriteID && r.keys != r.entry.Keys:
		entry.Disowned = r.path + " was modified or damaged after it was saved"
	case r.Life < t.life: // the recovery has decided, in ShredsFromLife
	case r.recorded && r.Generation != t.live.ring.Generation():
	default:
		found, err := t.locate(ctx, r.position(), r.recorded)
		if err != nil {
			return fmt.Errorf("compare %s with the event log: %w", r.path, err)
		}
		reason := t.lacks(r.path, r.position(), found)
		// Without a recovery, another generation comes from a reset, and is unrelated to the other rings.
		unrelated := r.Life == 1 && r.Generation != t.live.ring.Generation()
		if found == absent && !unrelated {
			if t.decided(reason) {
				t.diverge(r.Owner, reason)
			}
			return nil
		}
		if found != present {
			entry.Disowned = reason
		}
	}
	if entry.Disowned != r.entry.Disowned {
		t.disowns = true
		t.m.Logf("warning: %s, so it is now inherited; see `meridian status`", entry.Disowned)
	}
	if entry != r.entry {
		t.changes = append(t.changes, func(rec *record) { rec.put(entry) })
	}
	return nil
}

func (t *twinCheck) checkBackup(ctx context.Context, b *visibleBackup) error {
	compared := b.Life != 0
	if b.Foreign || (compared && b.Life < t.life) {
		return nil
	}
	own := compared || b.inCatalog
	found, err := t.locate(ctx, b.position, own)
	if err != nil {
		return fmt.Errorf("compare %s with the event log: %w", b.path, err)
	}
	if found == present {
		b.Life = t.life
		return nil
	}
	theirs, err := readBackupState(ctx, b.path)
	if err != nil {
		return fmt.Errorf("%s may be from another copy of this data directory, but cannot be read: %w", b.path, err)
	}
	// A damaged backup has no keys to lose. A reset replaces the log and the key ring, but keeps the life.
	if theirs == nil || (own && theirs.born != t.live.state.born) {
		b.seenBackup = seenBackup{}
		return nil
	}
	reason := t.lacks(b.path, b.position, found)
	if life := max(theirs.life, 1); life < t.life {
		b.Life = life
		if !b.inCatalog { // otherwise the recovery has lost the position, and has decided in ShredsFromLife
			t.spareLife(life, reason)
		}
		return nil
	}
	if !t.decided(reason) {
		return nil
	}
	b.Life, b.Foreign = t.life, true
	switch {
	case t.isKnownTwin(theirs):
	case b.atFormerPlace, t.splitOffBeforeStart(theirs):
		if n := len(t.owner.Predecessors); n > 0 {
			t.diverge(t.owner.Predecessors[n-1].ID, reason)
		}
	default:
		t.diverge(t.owner.ID, reason)
	}
	return nil
}

// isKnownTwin reports whether a backup continues one that an earlier check found to be foreign. That twin
// split off before the key rings that were saved since, so its further backups do not make them inherited.
func (t *twinCheck) isKnownTwin(theirs *inventory) bool {
	for _, b := range t.record.Backups {
		if b.Foreign && b.Life == t.life && theirs.locate(b.position) == present {
			return true
		}
	}
	return false
}

func (t *twinCheck) splitOffBeforeStart(theirs *inventory) bool {
	return t.start.Life == t.life && theirs.locate(t.start.position) == absent
}

// locate looks for p in the Region's log. It trusts an archived position if the file is known to be the
// data directory's own, and otherwise reads the archive. The result is archived if that lacks a file.
func (t *twinCheck) locate(ctx context.Context, p position, own bool) (presence, error) {
	state := t.live.state
	if found := state.locate(p); found != archived {
		return found, nil
	}
	if own {
		return present, nil
	}
	cluster, err := layout.ReadCluster(t.m.Dir)
	if err != nil {
		return archived, err
	}
	a, err := archive.Open(ctx, t.m.Dir.Archive(cluster), t.m.Name)
	if err != nil {
		return archived, err
	}
	for stored, err := range a.Past(ctx)(state.archived, p.Seq) {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return archived, nil
		case err != nil:
			return archived, err
		case chainPrefix(stored.Chain[:]) == p.Chain:
			return present, nil
		default:
			return absent, nil
		}
	}
	return archived, nil
}

// lacks describes a file whose position was not found.
func (t *twinCheck) lacks(path string, p position, found presence) string {
	if found == archived {
		return fmt.Sprintf("%s was saved at log record %d, which is missing from the event archive", path, p.Seq)
	}
	return fmt.Sprintf("%s was saved at log record %d of a history that %s does not have", path, p.Seq, t.m.Name)
}

// decided reports whether a position that the log lacks proves a twin. If not, the check fails.
func (t *twinCheck) decided(reason string) bool {
	if !t.complete {
		t.undecided = fmt.Errorf("%s, unless the nodes that respond are lagging: %w", reason, errUndecided)
	}
	return t.complete
}

// diverge makes the key rings of an owner and of its predecessors inherited.
func (t *twinCheck) diverge(ownerID, reason string) {
	t.diverged[ownerID] = cmp.Or(t.diverged[ownerID], reason)
}

// spareLife makes the key rings of a life and of the earlier ones inherited.
func (t *twinCheck) spareLife(life uint64, reason string) {
	t.disowns = true
	t.changes = append(t.changes, func(r *record) {
		if r.ShredsFromLife <= life {
			r.ShredsFromLife, r.ShredsBecause = life+1, reason
		}
	})
}

// save stores the result. The succession comes first, because a backup that the record lists as foreign
// is not checked again.
func (t *twinCheck) save() error {
	if len(t.diverged) > 0 {
		if err := t.saveDivergence(); err != nil {
			return fmt.Errorf("record that the saved key rings are inherited: %w", err)
		}
		if err := t.m.step("record foreign backups"); err != nil {
			return err
		}
	}
	err := t.m.updateRecord(t.owner.clusterID, func(r *record) {
		for _, change := range t.changes {
			change(r)
		}
		r.Start = t.start
		if t.listed || r.Backups == nil { // forget the files that are gone
			r.Backups = map[string]seenBackup{}
		}
		for _, b := range t.backups {
			r.Backups[b.key] = b.seenBackup
		}
	})
	if t.disowns || len(t.diverged) > 0 {
		return err
	}
	return nil // the record only saves work, so a full disk must not stop a backup
}

func (t *twinCheck) saveDivergence() error {
	if err := t.m.step("record a twin"); err != nil {
		return err
	}
	var reason string
	s, err := updateSuccession(t.m.Dir, func(s *succession, _ *layout.Cluster) error {
		for _, id := range slices.Sorted(maps.Keys(t.diverged)) {
			if s.diverge(id, t.diverged[id]) {
				reason = t.diverged[id]
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if s.renewed {
		t.start = t.startNow(s.ID)
	}
	if reason != "" {
		t.m.Logf("warning: %s. This data directory was cloned or rolled back, or a copy of it has run, "+
			"so the key rings saved until then are inherited; see `meridian status`", reason)
	}
	return nil
}

// readBackupState returns the inventory of a backup, or nil if the file is damaged or gone.
func readBackupState(ctx context.Context, file string) (state *inventory, err error) {
	err = withFile(ctx, file, func(in io.Reader) (err error) {
		state, err = readInventory(in)
		return err
	})
	switch {
	case err == nil:
		return state, nil
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, format.ErrNewer), isStorageError(err), ctx.Err() != nil:
		return nil, err
	}
	return nil, nil
}
