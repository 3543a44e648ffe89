// Package disk computes what a power loss leaves of real files. A [Tracker] is told of each write and sync that
// a program makes, and assumes only what POSIX promises:
//
//   - The sync of a file makes its content and size durable, but not its name.
//   - The sync of a directory makes its entries durable, but not their content.
//   - A rename within a directory is atomic.
//
// Any part of the other changes may survive, in units of a sector or a directory entry. The model omits the
// versions between the last synced one and the present one, O_SYNC, and writes through mmap.
//
// The package needs Linux's /proc.
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// A Tracker knows the durable state of the files and directories that have been synced. Those that it has never
// seen synced are durably empty.
//
// It is not safe for concurrent use. In the simulator, one goroutine runs at a time and keeps its turn during a
// system call. For a run to replay, no result may depend on the numbers of inodes or descriptors.
type Tracker struct {
	inodes  map[fileID]*inode
	sweepAt int // the number of inodes at which deleted ones are released
}

// NewTracker returns a Tracker for which nothing is durable.
func NewTracker() *Tracker { return &Tracker{inodes: map[fileID]*inode{}} }

type fileID struct{ device, number uint64 }

func idOf(stat *syscall.Stat_t) fileID { return fileID{uint64(stat.Dev), stat.Ino} }

// An inode is the durable state of a file or directory.
type inode struct {
	id fileID
	// file is held open, so that the inode's number is not reused, and so that the file can be read after an
	// unlink that a power loss undoes. It is nil once the inode can no longer change.
	file *os.File

	entries map[string]*inode // nil unless it is a directory
	data    []byte
	written []span // since the last sync
}

// A span is a range of bytes in a file.
type span struct{ offset, length int64 }

// anywhere is the offset of a change whose position is unknown, such as a truncation.
const anywhere = -1

// Path returns the present path of an open file.
func Path(fd int) string {
	path, _ := os.Readlink(procPath(fd)) // empty for a closed descriptor
	return path
}

func procPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// Wrote notes that length bytes of an open file have changed at offset.
func (t *Tracker) Wrote(fd int, offset, length int64) {
	var stat syscall.Stat_t
	if err := syscall.Fstat(fd, &stat); err != nil {
		return
	}
	if n := t.inodes[idOf(&stat)]; n != nil {
		n.written = append(n.written, span{offset, length})
	}
}

// Synced makes the present state of an open file or directory durable.
func (t *Tracker) Synced(fd int) error {
	n, err := t.inodeAt(procPath(fd))
	if err != nil {
		return err
	}
	err = t.sync(n)
	if len(t.inodes) > t.sweepAt {
		t.sweep()
	}
	return err
}

// SyncAll makes a directory and everything below it durable.
func (t *Tracker) SyncAll(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		n, err := t.inodeAt(path)
		if err != nil {
			return err
		}
		return t.sync(n)
	})
}

// inodeAt returns the inode of a file or directory, and starts to track it if necessary.
func (t *Tracker) inodeAt(path string) (*inode, error) {
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if n := t.inodes[idOf(&stat)]; n != nil {
		return n, nil
	}
	n := &inode{written: []span{{offset: anywhere}}}
	if stat.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		n.entries = map[string]*inode{}
	}
	return n, t.attach(n, path)
}

// attach makes in stand for the real file at path.
func (t *Tracker) attach(in *inode, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	var stat syscall.Stat_t
	if err := syscall.Fstat(int(file.Fd()), &stat); err != nil {
		return errors.Join(err, file.Close())
	}
	in.id, in.file = idOf(&stat), file
	t.inodes[in.id] = in
	return nil
}

// detach stops following the real file. in keeps its durable state, and has no unsynced changes.
func (t *Tracker) detach(in *inode) {
	if in.file == nil {
		return
	}
	delete(t.inodes, in.id)
	in.file.Close() // it is open only for reading
	in.file = nil
}

// sweep releases the deleted files that no power loss can bring back, which would exhaust the descriptors.
func (t *Tracker) sweep() {
	listed := map[fileID]bool{}
	for _, dir := range t.inodes {
		for _, n := range dir.entries {
			listed[n.id] = true
		}
	}
	for id, n := range t.inodes {
		var stat syscall.Stat_t
		err := syscall.Fstat(int(n.file.Fd()), &stat)
		if err == nil && stat.Nlink == 0 && !listed[id] {
			t.detach(n)
		}
	}
	t.sweepAt = 2*len(t.inodes) + 64
}

func (t *Tracker) sync(in *inode) (err error) {
	if in.entries != nil {
		in.entries, err = t.list(in)
		return err
	}
	written := in.written
	in.written = nil
	info, err := in.file.Stat()
	if err != nil {
		return err
	}
	unknown := slices.ContainsFunc(written, func(s span) bool { return s.offset == anywhere })
	if unknown || info.Size() != int64(len(in.data)) {
		in.data, err = in.read()
		return err
	}
	for _, s := range written { // bbolt changes a few pages of a file that would be slow to read
		if _, err := in.file.ReadAt(in.data[s.offset:s.offset+s.length], s.offset); err != nil {
			return err
		}
	}
	return nil
}

// read returns the present content of a file, synced or not.
func (in *inode) read() ([]byte, error) {
	if in.file == nil {
		return in.data, nil
	}
	return os.ReadFile(procPath(int(in.file.Fd())))
}

// list returns the present files and subdirectories of a directory, synced or not.
func (t *Tracker) list(dir *inode) (map[string]*inode, error) {
	if dir.file == nil {
		return maps.Clone(dir.entries), nil
	}
	path := procPath(int(dir.file.Fd()))
	found, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a deleted directory is empty
		return nil, err
	}
	entries := map[string]*inode{}
	for _, e := range found {
		if !e.IsDir() && !e.Type().IsRegular() {
			continue
		}
		entries[e.Name()], err = t.inodeAt(filepath.Join(path, e.Name()))
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}
