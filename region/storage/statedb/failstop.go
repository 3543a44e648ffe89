package statedb

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// failStopFS is a file system that exits the process on the first I/O error, before Pebble sees it.
// Pebble would retry some errors, which is unsafe after a failed fsync, and panic on others. Until
// Open arms it, only a failed sync is fatal, so that Open can explain other errors.
//
// That holds only for the files under root. Pebble writes a checkpoint through the same file system,
// and the store does not depend on that copy.
type failStopFS struct {
	vfs.FS
	root  string
	armed atomic.Bool
	fatal func(error) error
}

// check treats a disk error as fatal and returns expected errors, such as io.EOF, unchanged.
func (fs *failStopFS) check(err error) error {
	if err == nil || !fs.armed.Load() {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrExist) {
		return err
	}
	return fs.fatal(err)
}

// checkSync treats the error of a sync as fatal. That cannot wait for arming: while the database opens, Pebble
// flushes in a background goroutine, which panics if the sync of a directory fails.
func (fs *failStopFS) checkSync(err error) error {
	if err == nil {
		return nil
	}
	return fs.fatal(err)
}

// guards reports whether name is one of the store's own files. Until it is open, there are no others.
func (fs *failStopFS) guards(name string) bool {
	return !fs.armed.Load() || strings.HasPrefix(fs.PathJoin(name)+"/", fs.root+"/")
}

// checkPath is like check, for an operation on the named file.
func (fs *failStopFS) checkPath(name string, err error) error {
	if !fs.guards(name) {
		return err
	}
	return fs.check(err)
}

// file checks the result of opening the named file.
func (fs *failStopFS) file(name string, f vfs.File, err error) (vfs.File, error) {
	if !fs.guards(name) {
		return f, err
	}
	if err != nil {
		return nil, fs.check(err)
	}
	return &failStopFile{f, fs}, nil
}

func (fs *failStopFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return fs.file(name, f, err)
}

func (fs *failStopFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, o...)
	return fs.file(name, f, err)
}

func (fs *failStopFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return fs.file(name, f, err)
}

func (fs *failStopFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	return fs.file(name, f, err)
}

func (fs *failStopFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	return fs.file(to, f, err)
}

func (fs *failStopFS) Link(from, to string) error { return fs.checkPath(to, fs.FS.Link(from, to)) }

func (fs *failStopFS) Rename(from, to string) error { return fs.checkPath(to, fs.FS.Rename(from, to)) }

func (fs *failStopFS) MkdirAll(dir string, perm os.FileMode) error {
	return fs.checkPath(dir, fs.FS.MkdirAll(dir, perm))
}

func (fs *failStopFS) Unwrap() vfs.FS { return fs.FS }

type failStopFile struct {
	vfs.File
	fs *failStopFS
}

func (f *failStopFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	return n, f.fs.check(err)
}

func (f *failStopFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)
	return n, f.fs.check(err)
}

func (f *failStopFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	return n, f.fs.check(err)
}

func (f *failStopFile) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(b, at)
	return n, f.fs.check(err)
}

func (f *failStopFile) Sync() error     { return f.fs.checkSync(f.File.Sync()) }
func (f *failStopFile) SyncData() error { return f.fs.checkSync(f.File.SyncData()) }

func (f *failStopFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.fs.checkSync(err)
}
