package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// SnapshotTimeout bounds how long one node may take to stream its state.
const SnapshotTimeout = 30 * time.Minute

// maxNameAttempts bounds how many names a scheduled backup tries.
const maxNameAttempts = 10

var errNameTaken = errors.New("already exists and was not changed")

// Region is the interface through which backups read a running Region.
type Region interface {
	// Nodes returns the nodes that respond, the most up-to-date first.
	Nodes(ctx context.Context) []string
	// Committed returns the last log record that a responding node has applied. It reports false if the
	// Region has no leader that has caught up, so that later records may exist.
	Committed(ctx context.Context) (seq uint64, ok bool)
	// Snapshot streams the state of a node.
	Snapshot(ctx context.Context, node string) (io.ReadCloser, error)
	// Ring returns a private copy of the key ring.
	Ring() (*keyring.Ring, error)
	// Lock returns the lock that encrypts the root key of a key ring copy, or nil if the root key
	// is stored unencrypted.
	Lock() (*keyring.Lock, error)
}

// Manager backs up one Region.
type Manager struct {
	Dir      layout.Dir // of the cluster
	Name     string     // of the Region
	Region   Region
	Schedule *layout.Backups // nil if there is none
	Logf     Logf
	// CheckOthers, if set, calls CheckUnknownFiles for the cluster's other Regions. A twin is a copy of the whole
	// data directory, but may have left a trace in only one Region.
	CheckOthers func(context.Context)
	// BeforeStep, if set, is called before each change to a file. Tests return an error to
	// simulate a crash.
	BeforeStep func(name string) error

	// These fields extend its authority; see Manager.owner.
	pruning bool   // the operator has confirmed a prune
	ringDir string // the ring directory that is being changed
	named   bool   // the operator has named ringDir for a backup
}

func (m *Manager) step(name string) error {
	if m.BeforeStep == nil {
		return nil
	}
	return m.BeforeStep(name)
}

// Backup writes a manual backup to a new file, verifies it with a trial restore, and adds it to the catalog
// of backups. Manual backups never expire.
func (m *Manager) Backup(ctx context.Context, file string) (Info, error) {
	// A backup is useless without the key ring that decrypts it. If scheduled backups copy the ring to a
	// directory, update that too, because the operator may rely on it to restore this manual backup.
	ringDir := m.scheduledRingDir()
	if ringDir != "" {
		neverExpires := manifest{Last: now(), Pinned: true}
		if _, err := m.copyRing(ctx, ringDir, neverExpires); err != nil {
			m.Logf("warning: the key ring was not copied to %s, so save it with --keyring: %v", ringDir, err)
			ringDir = ""
		}
	} else {
		m.keepOwnRing(ctx)
	}
	info, err := m.write(ctx, file)
	if err != nil {
		return Info{}, err
	}
	// A backup is most valuable when the cluster is in trouble, so keep it even if the trial
	// restore cannot run. Its checksums have been verified already.
	ring, err := m.Region.Ring()
	if err == nil {
		err = m.trial(ctx, info, ring)
		if err != nil && !inconclusive(err) { // the trial ran, and the backup does not restore
			return Info{}, m.renameAsFailed(ctx, info, err)
		}
	}
	if err != nil {
		m.Logf("warning: %s was not verified by a trial restore: %v", file, err)
	}
	// markManual protects the file from expiry, in case it is named like a scheduled backup.
	if err := errors.Join(m.addToCatalog(file, ringDir), m.markManual(ctx, info)); err != nil {
		m.Logf("warning: %s was written, but `meridian status` may not know it: %v", file, err)
	}
	return info, nil
}

// markManual keeps a manual backup that is named like a scheduled one from being taken for one.
func (m *Manager) markManual(ctx context.Context, b Info) error {
	file, err := absolute(b.File)
	if err != nil {
		return err
	}
	dir, name := storage.Split(file)
	if region, _, ok := parseName(name); !ok || region != m.Name {
		return nil
	}
	place, err := storage.Open(ctx, dir)
	if err != nil {
		return err
	}
	return m.updateLedger(func(files map[string]ledgerEntry) {
		files[storage.Join(place, name)] = ledgerEntry{origin: origin{ClusterID: b.ClusterID}, Manual: true}
	})
}

// RunScheduled makes one scheduled backup. It copies the key ring (the keys that decrypt the backup), writes
// the backup, verifies it with a trial restore, adds it to the catalog, and then removes expired backups and
// ring copies. After a failed backup nothing expires. The Info is valid if its File is set, even with an error.
func (m *Manager) RunScheduled(ctx context.Context) (Info, error) {
	at, ringDir := now(), m.scheduledRingDir()
	// Copy the key ring first, so that no backup ever exists without the ring that decrypts it.
	var ring *keyring.Ring
	var err error
	if ringDir == "" { // the operator saves the ring separately, so only the trial restore needs it
		m.keepOwnRing(ctx)
		ring, err = m.Region.Ring()
	} else {
		neededBy := manifest{Last: at, Place: m.Schedule.To} // the copy is kept as long as this backup
		ring, err = m.copyRing(ctx, ringDir, neededBy)
	}
	if err != nil {
		return Info{}, err
	}
	info, err := m.writeScheduled(ctx, at)
	if err != nil {
		return Info{}, err
	}
	switch err := m.trial(ctx, info, ring); {
	case errors.Is(err, format.ErrNewer):
		// The nodes were upgraded before this process. The backup counts, but nothing expires.
		m.Logf("warning: %s was not verified by a trial restore: %v; "+
			"finish the upgrade with `meridian down` and `meridian up`", info.File, err)
		return info, m.addToCatalog(info.File, ringDir)
	case layout.IsDiskFull(err):
		// Keeping the file of every retry could fill the same disk.
		err = fmt.Errorf("backup of %s was removed, because its trial restore cannot run: %w; "+
			"make room, or run `meridian backup %[1]s FILE` for an unverified one", m.Name, err)
		return Info{}, errors.Join(err, m.discard(ctx, info))
	case err != nil:
		return Info{}, m.renameAsFailed(ctx, info, err)
	}
	if err := m.addToCatalog(info.File, ringDir); err != nil {
		return Info{}, err
	}
	return info, m.expire(ctx, m.cutoff(at))
}

// writeScheduled writes a backup that is named by the time at, and records in the ledger that this
// cluster's schedule owns it. Clusters can share a destination, so if the name is taken it tries the names
// of the following seconds.
func (m *Manager) writeScheduled(ctx context.Context, at time.Time) (info Info, err error) {
	place, err := storage.Open(ctx, m.Schedule.To)
	if err != nil {
		return info, UsageError{err}
	}
	for range maxNameAttempts {
		info, err = m.write(ctx, storage.Join(place, m.Name+"."+at.Format(stampLayout)))
		if !errors.Is(err, errNameTaken) {
			break
		}
		at = at.Add(time.Second)
		time.Sleep(time.Until(at)) // at most a second
	}
	if err != nil {
		return info, err
	}
	if err := m.markScheduled(info); err != nil {
		// The file would never expire, and each retry would add another.
		return info, errors.Join(err, m.discard(ctx, info))
	}
	return info, nil
}

// markScheduled records in the ledger that this cluster's schedule wrote the backup b, so that it expires.
//
// The entry must follow the file. A copy of the data directory has the same cluster ID and schedule, so an
// entry for a failed write could later match the copy's backup, and expire it. A crash between the two
// steps only leaves an inherited backup, which `meridian status` reports.
func (m *Manager) markScheduled(b Info) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	if err := m.step("mark backup as scheduled"); err != nil {
		return err
	}
	return m.updateLedger(func(files map[string]ledgerEntry) {
		files[b.File] = ledgerEntry{origin: origin{ClusterID: o.clusterID, Owner: o.ID, Scheduled: true}}
	})
}

// now returns the current time in whole seconds, the precision used in backup file names.
func now() time.Time { return time.Now().UTC().Truncate(time.Second) }

func (m *Manager) scheduledRingDir() string {
	if m.Schedule == nil || m.Schedule.Keyring == "" {
		return ""
	}
	return filepath.Join(m.Schedule.Keyring, m.Name)
}

// CopyRing copies the key ring to a ring directory for use with manual backups. It takes back the
// copies there that a change of the schedule's locations has made inherited.
func (m *Manager) CopyRing(ctx context.Context, dir string) error {
	if storage.Remote(dir) {
		return usagef("%s is not a local directory: key rings must be kept apart from backups", dir)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	named := *m
	named.named = true
	if _, err := named.copyRing(ctx, dir, manifest{Last: now(), Pinned: true}); err != nil {
		return err
	}
	if err := m.step("record key ring"); err != nil {
		return err
	}
	if err := (Catalog{m.Dir}).setKeyring(m.Name, dir); err != nil {
		m.Logf("warning: the key ring was copied to %s, "+
			"but keys that are deleted later are not shredded there until you copy it again: %v", dir, err)
	}
	return nil
}

func (m *Manager) copyRing(ctx context.Context, dir string, use manifest) (*keyring.Ring, error) {
	var ring *keyring.Ring
	err := m.withRingDir(ctx, dir, func(d *ringDir) error {
		ring = d.live.ring
		return d.store(ctx, d.live, use)
	})
	if err != nil {
		return nil, fmt.Errorf("copy the key ring of %s to %s: %w", m.Name, dir, err)
	}
	return ring, nil
}

// snapshot reads from the live Region what is needed to save or shred a key ring copy: the inventory of
// key material in a node's state, the key ring, the lock that encrypts its root key, and the cluster's
// settings.
func (m *Manager) snapshot(ctx context.Context) (s snapshot, err error) {
	err = m.fromAnyNode(ctx, func(_ string, state io.Reader) (err error) {
		if s.state, err = readInventory(state); err != nil {
			return nodeError{err}
		}
		return nil
	})
	if err != nil {
		return s, err
	}
	if s.ring, err = m.Region.Ring(); err != nil {
		return s, err
	}
	// Each key material has its own wrapping key in the ring, identified by a number, its leaf. Leaves are
	// assigned in increasing order, so one below nextLeaf that no material uses is no longer needed. A node
	// saves its ring some time after it applies a deletion, so destroy those leaves in this in-memory ring.
	onlyLegacyLeaves := s.state.nextLeaf < keyring.FirstLeaf // those all derive from one master key
	if !onlyLegacyLeaves {
		if err := s.ring.DestroyExcept(s.state.usedLeaves(), s.state.nextLeaf); err != nil {
			return s, err
		}
	}
	if s.lock, err = m.Region.Lock(); err != nil {
		return s, err
	}
	s.settings, err = m.liveSettings()
	return s, err
}

// PackRing returns the current key ring and the cluster's settings as one file.
func (m *Manager) PackRing() ([]byte, error) {
	ring, err := m.Region.Ring()
	if err != nil {
		return nil, err
	}
	lock, err := m.Region.Lock()
	if err != nil {
		return nil, err
	}
	files, err := m.liveSettings()
	if err != nil {
		return nil, err
	}
	if files[rootFile], files[keystoreFile], err = ring.Files(lock, rand.Reader); err != nil {
		return nil, err
	}
	defer clear(files[rootFile])
	return json.Marshal(files)
}

// nodeError reports a failure specific to one node, so that trying another node may succeed.
type nodeError struct{ error }

// fromAnyNode streams each node's state to read in turn, until read returns something other than a
// nodeError.
func (m *Manager) fromAnyNode(ctx context.Context, read func(node string, state io.Reader) error) error {
	reason := fmt.Errorf("no node of %s answers: `meridian up` starts the cluster, "+
		"`meridian start %[1]s` the Region alone", m.Name)
	for _, node := range m.Region.Nodes(ctx) {
		err := m.fromNode(ctx, node, read)
		var failed nodeError
		if !errors.As(err, &failed) {
			return err
		}
		if ctx.Err() != nil {
			break
		}
		reason = fmt.Errorf("backup of node %s: %w", node, failed.error)
		m.Logf("%v", reason)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("backup of %s was interrupted, run it again: %w", m.Name, ctx.Err())
	}
	return reason
}

func (m *Manager) fromNode(ctx context.Context, node string, read func(string, io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, SnapshotTimeout)
	defer cancel()
	state, err := m.Region.Snapshot(ctx, node)
	if err != nil {
		return nodeError{err}
	}
	defer state.Close()
	return read(node, state)
}

// write streams a node's state to a new file. The stream is verified on the way, and a damaged one
// aborts the upload before the file gets its name.
func (m *Manager) write(ctx context.Context, file string) (info Info, err error) {
	dir, name := storage.Split(file)
	if name == "" {
		return info, usagef("%s names no file: name one in it, such as %s.backup", file, m.Name)
	}
	place, err := storage.Open(ctx, dir)
	if err != nil {
		return info, UsageError{err}
	}
	if err := m.step("write backup"); err != nil { // tests simulate a crash here
		return info, err
	}
	err = m.fromAnyNode(ctx, func(node string, state io.Reader) (err error) {
		info, err = uploadVerified(ctx, place, name, state)
		info.File, info.Node = file, node
		switch {
		case err == nil:
			return nil
		case errors.As(err, new(nodeError)): // this node's stream is damaged, so fromAnyNode tries the next
			return err
		case errors.Is(err, fs.ErrExist):
			return usagef("%s %w", file, errNameTaken)
		default:
			return fmt.Errorf("backup of %s: %w: nothing was left there; make room, or name another place", m.Name, err)
		}
	})
	return info, err
}

// uploadVerified stores the stream state as the file name in place, and verifies its checksums on the way.
// A damaged stream aborts the upload with a nodeError.
func uploadVerified(ctx context.Context, place storage.Place, name string, state io.Reader) (Info, error) {
	ctx, cancel := context.WithTimeout(ctx, SnapshotTimeout)
	defer cancel()
	pipeReader, pipeWriter := io.Pipe()
	uploadErr := make(chan error, 1)
	go func() {
		err := place.Put(ctx, name, pipeReader)
		pipeReader.CloseWithError(err) // stops inspect if the upload has failed
		uploadErr <- err
	}()
	info, err := inspect(io.TeeReader(state, pipeWriter))
	if err != nil {
		err = nodeError{err}
	}
	pipeWriter.CloseWithError(err) // nil completes the upload; an error makes Put fail with it
	return info, <-uploadErr
}

// renameAsFailed renames a backup that failed its trial restore so that it is never selected, and
// returns the error to report.
func (m *Manager) renameAsFailed(ctx context.Context, b Info, cause error) error {
	file := b.File
	rename := func() error {
		if err := m.step("set backup aside"); err != nil {
			return err
		}
		dir, name := storage.Split(file)
		place, err := storage.Open(ctx, dir)
		if err != nil {
			return err
		}
		copyAside := func(in io.Reader) error { return place.Put(ctx, name+failedSuffix, in) }
		if err := withFile(ctx, file, copyAside); err != nil {
			return err
		}
		return m.discard(ctx, b)
	}
	if err := rename(); err != nil {
		return fmt.Errorf("backup %s failed its trial restore: %w; remove the file, which could not be set aside: %w",
			file, cause, err)
	}
	return fmt.Errorf("backup %s failed its trial restore and was renamed to %[1]s%s: %w", file, failedSuffix, cause)
}

// discard deletes a backup that the caller has just written.
func (m *Manager) discard(ctx context.Context, b Info) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	return m.destroy(ctx, change{op: discardBackup, path: b.File, origin: origin{ClusterID: b.ClusterID, Owner: o.ID}})
}

// addToCatalog records file as the Region's newest backup, and ringDir as the directory with its key ring.
// An empty ringDir keeps that of the previous backup.
func (m *Manager) addToCatalog(file, ringDir string) error {
	if err := m.step("record backup"); err != nil {
		return err
	}
	file, err := absolute(file)
	if err != nil {
		return err
	}
	return Catalog{m.Dir}.add(m.Name, func(previous layout.Backup) layout.Backup {
		return layout.Backup{File: file, Keyring: cmp.Or(ringDir, previous.Keyring), Time: now().Format(time.RFC3339)}
	})
}
