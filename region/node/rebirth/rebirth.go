package rebirth

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
)

// Domain is what the records of a Region mean.
func Domain(name string) region.Domain {
	return region.Domain{Place: keyengine.Place{Partition: arn.PartitionOf(name), Region: name}}
}

// Extract writes the whole state of a node that does not run to out: entries of its log that it had not applied, or
// not known to be committed, included. It works on a copy in scratch, which must not exist and is removed.
func Extract(d layout.NodeDir, clusterID, name, scratch string, out io.Writer) (m keystore.Meta, err error) {
	return extract(nil, clusterID, name, scratch, out, func(to string) error {
		err := os.CopyFS(to, os.DirFS(d.State()))
		if errors.Is(err, fs.ErrNotExist) { // it never ran with what was planted in it, and has that in its log
			return nil
		}
		return err
	}, func(sm eventlog.StateMachine) error { return raftlog.Replay(d.Raft(), sm) })
}

// ExtractLive is Extract for a node that runs, whose state is in store on disk.
func ExtractLive(disk vfs.FS, store *keystore.Store, log *raftlog.Log, clusterID, name, scratch string, out io.Writer) (m keystore.Meta, err error) {
	return extract(disk, clusterID, name, scratch, out, store.Checkpoint, log.Replay)
}

func extract(disk vfs.FS, clusterID, name, scratch string, out io.Writer, copyState func(to string) error, replay func(eventlog.StateMachine) error) (m keystore.Meta, err error) {
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return m, err
	}
	defer os.RemoveAll(scratch) // a copy
	copied := filepath.Join(scratch, "state")
	if err := copyState(copied); err != nil {
		return m, fmt.Errorf("copy state: %w", err)
	}
	defer func() { // a store that cannot be read stops what reads it
		if p := recover(); p != nil {
			err = fmt.Errorf("copy of the state: %v", p)
		}
	}()
	var broken failure
	store, err := keystore.Open(keystore.Config{
		FS: disk, Dir: copied, ClusterID: clusterID, Region: name, Domain: Domain(name), Fatal: broken.set,
	})
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, store.Close(), broken.get()) }()
	if err := replay(store); err != nil {
		return m, err
	}
	return write(store, out)
}

// Empty writes the state of a Region without keys to out. It works in scratch, as Extract does.
func Empty(clusterID, name, scratch string, out io.Writer) (m keystore.Meta, err error) {
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return m, err
	}
	defer os.RemoveAll(scratch)
	var broken failure
	store, err := keystore.Open(keystore.Config{Dir: filepath.Join(scratch, "state"), ClusterID: clusterID, Region: name, Domain: Domain(name), Fatal: broken.set})
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, store.Close(), broken.get()) }()
	return write(store, out)
}

func write(store *keystore.Store, out io.Writer) (keystore.Meta, error) {
	s, err := store.Snapshot()
	if err != nil {
		return keystore.Meta{}, err
	}
	defer s.Release()
	m := store.Meta()
	keystore.Reads{Store: store}.View(func(r rows.Reader) { m.Life = max(m.Life, keyengine.NewView(r, keyengine.Place{}).Life()) })
	_, err = s.WriteTo(out)
	return m, err
}

// failure keeps the first error of a store's background work.
type failure struct {
	mu  sync.Mutex
	err error
}

func (f *failure) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
	}
}

func (f *failure) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Later says whether the state of a is to be preferred to that of b: of a later life, or with more of the log, as
// Raft counts it.
func Later(a, b keystore.Meta) bool {
	switch {
	case a.Life != b.Life:
		return a.Life > b.Life
	case a.Term != b.Term:
		return a.Term > b.Term
	}
	return a.Index > b.Index
}

// Plant has a node with a new folder begin with the snapshot in file, in a group of all nodes of r.
func Plant(d layout.NodeDir, r layout.Region, id, file string, m keystore.Meta) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	var members []raftlog.Member
	for _, n := range r.Nodes {
		members = append(members, raftlog.Member{ID: n.ID, Addr: n.Internal, Voter: !n.ReadReplica})
	}
	return raftlog.CreateFrom(d.Raft(), id, raftlog.InitialState{Members: members, At: m.Position(), Snapshot: in})
}
