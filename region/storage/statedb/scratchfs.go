package statedb

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// scratchFS holds the temporary databases of a [Rewrite], which must end with an error when the disk
// is full. Pebble does not: it panics if it cannot write its manifest, and blocks writers for as long
// as a flush fails.
//
// The databases are never reopened, so only their tables go to the disk, and all other files stay in
// memory. After the first failure new tables stay in memory too. That lets the flush finish, and the
// writer then finds the failure with err.
type scratchFS struct {
	vfs.FS              // in memory
	disk   vfs.FS       // for tables
	check  func() error // called before each write to the disk; an error counts as a failed write
	failed atomic.Pointer[error]
}

// Scratch returns a file system on which to open the temporary state in dir, which need not exist. On it, a full
// disk ends in an error. A nil disk means the OS file system.
func Scratch(disk vfs.FS, dir string) (vfs.FS, error) {
	if disk == nil {
		disk = vfs.Default
	}
	fs := &scratchFS{FS: vfs.NewMem(), disk: disk, check: func() error { return nil }}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	_, err := vfs.Clone(disk, fs.FS, dir, dir, vfs.CloneSkip(isTable))
	return fs, err
}

// err returns the first failure, or else the result of check.
func (fs *scratchFS) err() error {
	if first := fs.failed.Load(); first != nil {
		return *first
	}
	return fs.record(fs.check())
}

func (fs *scratchFS) record(err error) error {
	if err != nil {
		fs.failed.CompareAndSwap(nil, &err)
	}
	return err
}

// openDB creates a database in the directory dir, whose parent must exist on the disk.
func (fs *scratchFS) openDB(dir string) (*pebble.DB, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return pebble.Open(dir, &pebble.Options{
		FS:                 fs,
		DisableWAL:         true,
		MemTableSize:       16 << 20,
		Logger:             quietLogger{},
		FormatMajorVersion: pebble.FormatTableFormatV6,
	})
}

func isTable(name string) bool { return filepath.Ext(name) == ".sst" }

// holder returns the file system that has an existing file.
func (fs *scratchFS) holder(name string) vfs.FS {
	if _, err := fs.FS.Stat(name); err != nil && isTable(name) {
		return fs.disk
	}
	return fs.FS
}

func (fs *scratchFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if !isTable(name) || fs.failed.Load() != nil {
		return fs.FS.Create(name, c)
	}
	f, err := fs.disk.Create(name, c)
	if err != nil {
		return nil, fs.record(err)
	}
	return scratchTable{f, fs}, nil
}

func (fs *scratchFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return fs.holder(name).Open(name, o...)
}

func (fs *scratchFS) Stat(name string) (vfs.FileInfo, error) { return fs.holder(name).Stat(name) }
func (fs *scratchFS) Remove(name string) error               { return fs.holder(name).Remove(name) }

func (fs *scratchFS) MkdirAll(dir string, perm os.FileMode) error {
	if err := fs.FS.MkdirAll(dir, perm); err != nil {
		return err
	}
	return fs.disk.MkdirAll(dir, perm)
}

func (fs *scratchFS) RemoveAll(name string) error {
	if err := fs.FS.RemoveAll(name); err != nil {
		return err
	}
	return fs.disk.RemoveAll(name)
}

func (fs *scratchFS) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	if err != nil {
		return nil, err
	}
	onDisk, err := fs.disk.List(dir)
	for _, name := range onDisk {
		if isTable(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// scratchTable is a table that is being written to the disk. It need not be durable.
type scratchTable struct {
	vfs.File
	fs *scratchFS
}

func (t scratchTable) Write(b []byte) (int, error) {
	if err := t.fs.err(); err != nil {
		return 0, err
	}
	n, err := t.File.Write(b)
	return n, t.fs.record(err)
}

func (t scratchTable) Close() error             { return t.fs.record(t.File.Close()) }
func (scratchTable) Sync() error                { return nil }
func (scratchTable) SyncData() error            { return nil }
func (scratchTable) SyncTo(int64) (bool, error) { return false, nil }

// checkedReader ends a rewrite's input once its scratch files have failed.
type checkedReader struct {
	io.Reader
	fs *scratchFS
}

func (r checkedReader) Read(b []byte) (int, error) {
	if err := r.fs.err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// checkedWriter does the same for its output.
type checkedWriter struct {
	io.Writer
	fs *scratchFS
}

func (w checkedWriter) Write(b []byte) (int, error) {
	if err := w.fs.err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(b)
}
