package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/meridian-kms/meridian/region/layout"
)

// pidFile is the JSON content of a pid file.
type pidFile struct {
	Format int    `json:"format"`
	PID    int    `json:"pid"`
	Start  string `json:"start"`            // the process's start time, which detects PID reuse without the lock
	Shared string `json:"shared,omitempty"` // data directory, set only for a single-process cluster
	// WorkDir is where a single-process cluster was started. The kernel hides that from other processes.
	WorkDir string `json:"workDir,omitempty"`
	// Lock is set if the process holds an exclusive flock on the file while it lives. Earlier releases hold none.
	Lock *lockScope `json:"lock,omitempty"`

	locked bool // whether the lock was held when the file was read
}

// lockScope says where the lock on a pid file proves that the PID is the role's.
type lockScope struct {
	Dir       string `json:"dir"`       // the data directory; a copy made of hard links shares its locks
	Namespace string `json:"namespace"` // in another container, the same PID is an unrelated process
}

// BootID identifies the running kernel. It is empty on macOS.
var BootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id)
})

// pidNamespace identifies the running kernel and this process's PID namespace. It is empty on macOS.
var pidNamespace = sync.OnceValue(func() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return strings.TrimSpace(namespace + " " + BootID())
})

// claimed maps the path of each pid file that this process has claimed to the *os.File that holds its lock.
var claimed sync.Map

// read returns the role's pid file, or the zero value if it is missing or invalid.
func (r Role) read() pidFile {
	for {
		f, replaced := readPIDFile(r.pid)
		if !replaced {
			return f
		}
	}
}

// readPIDFile reads a pid file and tests its lock. A live process unlocks a file after removing or replacing it,
// so an unlocked file that is no longer at path proves nothing, and is reported as replaced.
func readPIDFile(path string) (f pidFile, replaced bool) {
	file, err := os.Open(path)
	if err != nil {
		return pidFile{}, false
	}
	defer file.Close()
	if err := json.NewDecoder(file).Decode(&f); err != nil {
		return pidFile{}, false
	}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) // shared, so that readers do not conflict
	f.locked = errors.Is(err, syscall.EWOULDBLOCK)
	if f.locked {
		return f, false
	}
	opened, err := file.Stat()
	if err != nil {
		return f, false
	}
	current, err := os.Stat(path)
	return f, err != nil || !os.SameFile(opened, current)
}

// createLocked returns an empty, locked temporary file for publish.
func (r Role) createLocked() (*os.File, error) {
	file, err := os.CreateTemp(filepath.Dir(r.pid), "."+filepath.Base(r.pid)+"-*")
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		discard(file)
		return nil, fmt.Errorf("lock %s: %w", file.Name(), err)
	}
	return file, nil
}

// publish turns a file from createLocked into the role's pid file. The process pid must keep the file open.
func (r Role) publish(file *os.File, pid int, shared string) error {
	dir, err := filepath.Abs(string(r.dir))
	if err != nil {
		return err
	}
	info, _ := inspectCached(pid) // the process may already have exited
	f := pidFile{
		Format: layout.Format,
		PID:    pid,
		Start:  info.Start,
		Shared: shared,
		Lock:   &lockScope{Dir: dir, Namespace: pidNamespace()},
	}
	if shared != "" {
		f.WorkDir, _ = os.Getwd() // stays empty if the directory was removed
	}
	encoder := json.NewEncoder(file)
	encoder.SetIndent("", "  ")
	if err := errors.Join(encoder.Encode(f), file.Chmod(0o644), file.Sync()); err != nil {
		return err
	}
	return os.Rename(file.Name(), r.pid)
}

// discard closes a file from createLocked, and removes it unless it was published.
func discard(file *os.File) {
	_ = os.Remove(file.Name())
	file.Close()
}

// dropLock closes the pid file that this process has claimed for the role, if any.
func (r Role) dropLock() {
	if file, ok := claimed.LoadAndDelete(r.pid); ok {
		file.(*os.File).Close()
	}
}
