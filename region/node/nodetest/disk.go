package nodetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// FailDisk makes the operations of a node's Raft log, snapshots and state store return the result of
// fail, which is told whether the operation needs disk space. The setting survives restarts; a nil
// function removes it. The machines must be crashable.
//
// The node calls Config.Fatal, which must not return: Raft and Pebble would panic.
func (ms *Machines) FailDisk(name string, fail func(write bool) error) {
	d := ms.Of(name).faults
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = fail
}

// diskError returns the injected error of a disk operation, if any. The goroutines that are left of a
// killed node get none.
func (m *Machine) diskError(write bool) error {
	m.faults.mu.Lock()
	fail := m.faults.fail
	m.faults.mu.Unlock()
	if fail == nil || m.Ended() {
		return nil
	}
	return fail(write)
}

// stateError implements errorfs.InjectorFunc for the state store.
func (m *Machine) stateError(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpFileRead, errorfs.OpFileReadAt:
		return m.diskError(false)
	case errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileWriteAt,
		errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
		return m.diskError(true)
	}
	return nil
}

// interceptLog implements node.Machine.InterceptLog.
func (m *Machine) interceptLog(op string, do func() error) error {
	write := !strings.HasPrefix(op, "read ")
	if err := m.diskError(write); err != nil {
		return err
	}
	if !write {
		return do()
	}
	var err error
	if strings.HasSuffix(op, " snapshot") {
		err = do()
	} else {
		err = m.commit(do)
	}
	if err != nil {
		return err
	}
	return m.diskError(true) // a write can take effect although its fsync fails
}

// A tear is a pending call of TearWrite.
type tear struct {
	kept  int
	rand  *rand.Rand
	fired chan struct{}
}

// TearWrite interrupts the next transaction of a node's Raft log, and then closes the returned channel.
// The caller must then cut the node's power, after which the file has about kept percent of the
// transaction's sectors. [Machines.Disarm] cancels it.
func (ms *Machines) TearWrite(name string, kept int, r *rand.Rand) <-chan struct{} {
	d := ms.Of(name).faults
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tear = &tear{kept: kept, rand: r, fired: make(chan struct{})}
	return d.tear.fired
}

// commit runs do, a transaction of the Raft log. If [Machines.TearWrite] has asked for a torn write,
// commit also computes the file that a power loss during the transaction would leave, for the crash to
// install. It then signals the test and blocks this and all later transactions until the machine is
// killed, so that the node cannot acknowledge the write.
func (m *Machine) commit(do func() error) error {
	m.commitLock <- struct{}{}
	defer func() { <-m.commitLock }()
	if m.Ended() { // a killed node's goroutines must not take a tear meant for its next run
		return do()
	}
	m.faults.mu.Lock()
	t := m.faults.tear
	m.faults.tear = nil
	m.faults.mu.Unlock()
	if t == nil {
		return do()
	}

	before, err := os.ReadFile(m.raftFile())
	if err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	after, err := os.ReadFile(m.raftFile())
	if err != nil {
		return err
	}
	*m.tornLog = t.apply(before, after)
	close(t.fired)
	<-m.killed
	return nil
}

func (m *Machine) raftFile() string { return filepath.Join(m.Dir.Raft(), "raft.db") }

const sectorSize = 512

// apply returns a bbolt file as a power loss may leave it, given the file before and after a transaction.
// Sectors reach the disk in any order, except that bbolt syncs the data pages before it writes one of the
// two meta pages at the start of the file.
func (t *tear) apply(before, after []byte) []byte {
	file := make([]byte, len(after))
	copy(file, before)
	metaSize := 2 * os.Getpagesize()
	for at := metaSize; at < len(file); at += sectorSize {
		if t.rand.IntN(100) < t.kept {
			copy(file[at:at+sectorSize], after[at:])
		}
	}
	if bytes.Equal(file[metaSize:], after[metaSize:]) && t.rand.IntN(2) == 0 {
		return after
	}
	return file
}

// Damage corrupts a random file of a killed node, and describes the change. The file is part of the
// "key-ring", the "raft-log", a "snapshot" or the "state" store, as part selects. If the node has no
// snapshot, its Raft log is damaged instead. The machines must be crashable.
func (ms *Machines) Damage(name, part string, r *rand.Rand) (string, error) {
	m := ms.Of(name)
	switch part {
	case "key-ring":
		ring := m.Dir.Ring()
		return damageFile([]string{ring.Root, ring.Keystore}, r)
	case "state":
		return damageState(m.disk, r)
	case "snapshot":
		files, err := fs.Glob(os.DirFS(m.Dir.Raft()), "snapshots/*/*")
		if err != nil {
			return "", err
		}
		for i, file := range files {
			files[i] = filepath.Join(m.Dir.Raft(), file)
		}
		if len(files) > 0 {
			return damageFile(files, r)
		}
	case "raft-log":
	default:
		return "", fmt.Errorf("a node has no part %q", part)
	}
	// Some damage makes bbolt crash as it opens the file, which would end the test process with all
	// its nodes. Leave the sentinel file that such a crash leaves, so that the node starts as it would
	// afterwards.
	if err := os.WriteFile(m.raftFile()+".opening", nil, 0o600); err != nil {
		return "", err
	}
	return damageFile([]string{m.raftFile()}, r)
}

func damageFile(paths []string, r *rand.Rand) (string, error) {
	path := paths[r.IntN(len(paths))]
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	content, change := damage(content, r)
	return filepath.Base(path) + ": " + change, os.WriteFile(path, content, 0o600)
}

func damageState(disk vfs.FS, r *rand.Rand) (string, error) {
	paths, err := filesBelow(disk, "state")
	if err != nil {
		return "", err
	}
	path := paths[r.IntN(len(paths))]
	old, err := disk.Open(path)
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(old)
	if err := errors.Join(err, old.Close()); err != nil {
		return "", err
	}
	content, change := damage(content, r)
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", err
	}
	_, err = f.Write(content)
	return path + ": " + change, errors.Join(err, f.Sync(), f.Close())
}

// filesBelow returns the sorted paths of the files below dir that are not empty.
func filesBelow(disk vfs.FS, dir string) ([]string, error) {
	names, err := disk.List(dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	var paths []string
	for _, name := range names {
		path := disk.PathJoin(dir, name)
		info, err := disk.Stat(path)
		switch {
		case err != nil:
			return nil, err
		case info.IsDir():
			below, err := filesBelow(disk, path)
			if err != nil {
				return nil, err
			}
			paths = append(paths, below...)
		case info.Size() > 0:
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// damage truncates content, zeroes a block or flips a bit. It aims at a byte that is not zero, because
// much of a database's file is unused.
func damage(content []byte, r *rand.Rand) (damaged []byte, change string) {
	if len(content) == 0 {
		return []byte{0}, "a byte was added"
	}
	at := r.IntN(len(content))
	for tries := 0; tries < 100 && content[at] == 0; tries++ {
		at = r.IntN(len(content))
	}
	switch r.IntN(4) {
	case 0:
		return content[:at], fmt.Sprintf("truncated to %d of %d bytes", at, len(content))
	case 1:
		const block = 4096
		at -= at % block
		clear(content[at:min(at+block, len(content))])
		return content, fmt.Sprintf("the block at byte %d was zeroed", at)
	}
	content[at] ^= 1 << r.IntN(8)
	return content, fmt.Sprintf("a bit of byte %d was flipped", at)
}
