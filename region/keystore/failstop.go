package keystore

import (
	"errors"
	"io"
	"os"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// failStopFS is a file system that exits the process on the first I/O error, before Pebble sees it.
// Pebble would retry some errors, which is unsafe after a failed fsync, and panic on others. Until
// Open arms it, only a failed sync is fatal, so that Open can explain other errors.
type failStopFS struct {
	vfs.FS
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

func (fs *failStopFS) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, fs.check(err)
	}
	return &failStopFile{f, fs}, nil
}

func (fs *failStopFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.file(fs.FS.Create(name, c))
}

func (fs *failStopFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return fs.file(fs.FS.Open(name, o...))
}

func (fs *failStopFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return fs.file(fs.FS.OpenReadWrite(name, c, o...))
}

func (fs *failStopFS) OpenDir(name string) (vfs.File, error) { return fs.file(fs.FS.OpenDir(name)) }

func (fs *failStopFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.file(fs.FS.ReuseForWrite(from, to, c))
}

func (fs *failStopFS) Link(from, to string) error   { return fs.check(fs.FS.Link(from, to)) }
func (fs *failStopFS) Rename(from, to string) error { return fs.check(fs.FS.Rename(from, to)) }

func (fs *failStopFS) MkdirAll(dir string, perm os.FileMode) error {
	return fs.check(fs.FS.MkdirAll(dir, perm))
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
