package raftlog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// Inspect makes the checks of [Open] on the files in cfg.Dir, and changes none of them. Of the other fields, it
// uses ID, Bootstrap, Join and StateMachine, to which it passes the latest snapshot.
func Inspect(cfg Config) error {
	return withReadOnly(cfg.Dir, func(s *stores, format uint64) error {
		if isUnmigrated := format > 0 && format < Format; !isUnmigrated { // its values have no checksums yet
			if _, err := s.check(&cfg, format > 0); err != nil {
				return err
			}
		}
		snapshot, err := s.restore(cfg.StateMachine)
		if err != nil {
			return err
		}
		return s.failStop.forEachIndex(func(i uint64) error {
			if i < snapshot.Index { // only a lagging follower needs these
				return nil
			}
			return s.log.GetLog(i, new(raft.Log))
		})
	})
}

// withReadOnly calls f with the stores in a stopped node's Raft directory, and the log's format version. A missing
// log is an empty one of format 0.
func withReadOnly(dir string, f func(s *stores, format uint64) error) (err error) {
	defer func() { // bbolt panics on a corrupt page
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	s := snapshotsOnly(dir)
	path := filepath.Join(dir, "raft.db")
	exists, err := verifyBolt(path)
	if err != nil {
		return fmt.Errorf("raft.db: %w", err)
	}
	if !exists {
		return f(s, 0)
	}
	const noSync = false
	bolt, err := openBolt(path, &bbolt.Options{ReadOnly: true}, noSync)
	if err != nil {
		return fmt.Errorf("open raft.db: %w", err)
	}
	defer bolt.Close() // read-only, so the error is irrelevant
	s.failStop.logs, s.failStop.stable = bolt, bolt
	format, err := s.failStop.format()
	if err != nil && !isNotFound(err) {
		return err
	}
	if format > 0 && format < Format { // an unmigrated log has no checksums
		s.log = bolt
	}
	return f(s, format)
}

// snapshotsOnly returns read-only stores with the snapshots in a Raft directory, and an empty log.
func snapshotsOnly(dir string) *stores {
	empty := raft.NewInmemStore()
	g := &guard{logs: empty, stable: empty, fatal: func(error) {}} // verifies checksums on read
	files := snapshotReader(filepath.Join(dir, "snapshots"))
	return &stores{failStop: g, log: g, snapshots: snapshotStore{SnapshotStore: files}}
}

// snapshotReader reads the directory of a raft.FileSnapshotStore. That type writes a test file when it opens, and
// omits a snapshot that it may not read, which makes an intact log look incomplete.
type snapshotReader string

// snapshotMetaFile is the contents of a snapshot's meta.json.
type snapshotMetaFile struct {
	raft.SnapshotMeta
	CRC []byte // CRC-64 of state.bin
}

// List implements raft.SnapshotStore. Like Raft, it skips a snapshot whose metadata is missing or invalid.
func (dir snapshotReader) List() (newestFirst []*raft.SnapshotMeta, err error) {
	entries, err := os.ReadDir(string(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		meta, err := dir.readMeta(e.Name())
		if mayBeIntact(err) {
			return nil, err
		}
		if err == nil && meta.Version <= raft.SnapshotVersionMax {
			newestFirst = append(newestFirst, &meta.SnapshotMeta)
		}
	}
	slices.SortFunc(newestFirst, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return newestFirst, nil
}

func (dir snapshotReader) readMeta(id string) (meta snapshotMetaFile, err error) {
	text, err := os.ReadFile(filepath.Join(string(dir), id, "meta.json"))
	if err != nil {
		return meta, err
	}
	err = json.NewDecoder(bytes.NewReader(text)).Decode(&meta) // like Raft, it ignores what follows the object
	return meta, err
}

// Open implements raft.SnapshotStore.
func (dir snapshotReader) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, err := dir.readMeta(id)
	if err != nil {
		return nil, nil, err
	}
	f, err := os.Open(filepath.Join(string(dir), id, "state.bin"))
	if err != nil {
		return nil, nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	size, err := io.Copy(sum, f)
	if err == nil && !bytes.Equal(sum.Sum(nil), meta.CRC) {
		err = errChecksum
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return &meta.SnapshotMeta, readCloser{io.NewSectionReader(f, 0, size), f}, nil
}

// Create implements raft.SnapshotStore.
func (snapshotReader) Create(
	raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport,
) (raft.SnapshotSink, error) {
	return nil, errors.ErrUnsupported
}
