package node

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Machine provides a node's network and disk, so that tests can simulate them. The zero value uses
// the real ones.
type Machine struct {
	Network    network.Network     // nil means TCP
	LocalNodes *forward.LocalNodes // in-process link from the gateway; may be nil
	// Colocated means that all nodes of the cluster run in this process. Regions can then be added
	// while the node runs.
	Colocated bool
	// GenerateID, if set, replaces the node's own sequence of fixed IDs with one that survives a restart.
	GenerateID func(account string, b []byte)
	// Generator is the default for Config.Generator; see [Machine.ShareKeyPool].
	Generator region.Generator
	// Dir, if empty, is the default path inside the cluster directory.
	Dir layout.NodeDir
	// Disk is the file system for the state store, which uses its "state" directory. If nil, the
	// store is in Dir.
	Disk vfs.FS
	// SkipPreallocation keeps the state store from reserving disk space, which slows tests that start many nodes.
	SkipPreallocation bool
	// OnWrite, if set, is called before and after each Raft log write and each batch applied to the
	// state store, and before a key ring file is renamed into place. Tests block in it to simulate
	// a slow disk or to crash the node in the middle of a write.
	OnWrite func(op string)
	// OnApply, if set, is called with the sequence number of the latest log record whenever the state changes.
	OnApply func(seq uint64)
	// HasEnded, if set, reports whether a simulated crash has ended the node. Its remaining goroutines then write to
	// discarded disks, and must not raise the watermark, which is outside them.
	HasEnded func() bool
	// InterceptLog, if set, wraps the disk operations of the Raft log; see raftlog.Config.Intercept.
	InterceptLog func(op string, do func() error) error
}

// nodeDir returns the directory of the named node.
func (m *Machine) nodeDir(dir layout.Dir, name string) layout.NodeDir {
	if m.Dir != "" {
		return m.Dir
	}
	return dir.Node(name)
}

// state returns the file system and directory of the state store.
func (m *Machine) state(dir layout.NodeDir) (vfs.FS, string) {
	if m.Disk != nil {
		return m.Disk, "state"
	}
	return vfs.Default, dir.State()
}

// unreservedFS does not preallocate files. Pebble reserves over 4 MiB for its write-ahead log to speed
// up fsync. An in-memory cluster gains nothing from that, and pays for it at every start and reset.
type unreservedFS struct{ vfs.FS }

// Create implements vfs.FS.
func (fs unreservedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return unreservedFile{f}, nil
}

type unreservedFile struct{ vfs.File }

// Preallocate implements vfs.File.
func (unreservedFile) Preallocate(_, _ int64) error { return nil }
