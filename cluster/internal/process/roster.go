package process

import (
	"bufio"
	"encoding/json"
	"io"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/region/layout"
)

// rosterName is the file in a data directory that lists the processes that watch it.
const rosterName = "processes.jsonl"

// A roster lets a cluster's processes find each other after their directory, and so their pid files, are gone. Each
// appends itself, and keeps the file open.
type roster struct {
	file  *os.File
	scope rosterScope
}

// rosterScope tells a cluster's own entries from those that it has inherited as a copy of another directory, and from
// those of another container or boot.
type rosterScope struct {
	lockScope
	Inode uint64 `json:"inode"` // of the roster
}

type rosterEntry struct {
	PID   int         `json:"pid"`
	Start string      `json:"start"`
	Scope rosterScope `json:"scope"`
}

// joinRoster adds the process pid to the roster in dir. It returns nil if the file cannot be opened.
func joinRoster(dir layout.Dir, pid int) *roster {
	file, err := os.OpenFile(filepath.Join(string(dir), rosterName), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil
	}
	fd := int(file.Fd())
	var stat syscall.Stat_t
	if err := syscall.Fstat(fd, &stat); err != nil {
		file.Close()
		return nil
	}

	// Every member holds a shared lock, so an exclusive one shows that all entries are outdated.
	if err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
		_ = file.Truncate(0)
	}
	_ = syscall.Flock(fd, syscall.LOCK_SH)

	scope := rosterScope{lockScope{Dir: string(dir), Namespace: pidNamespace()}, stat.Ino}
	info, _ := inspectCached(pid)
	entry := rosterEntry{PID: pid, Start: info.Start, Scope: scope}
	_ = json.NewEncoder(file).Encode(entry) // a full disk must not stop the process
	return &roster{file: file, scope: scope}
}

// killPaused kills the members that are stopped by a signal, and so cannot notice that they should exit.
func (r *roster) killPaused() {
	lines := bufio.NewScanner(io.NewSectionReader(r.file, 0, math.MaxInt64))
	for lines.Scan() {
		var e rosterEntry
		err := json.Unmarshal(lines.Bytes(), &e)
		if err != nil || e.Scope != r.scope {
			continue
		}
		if p, alive := Inspect(e.PID); alive && p.Start == e.Start && p.Paused {
			_ = syscall.Kill(e.PID, syscall.SIGKILL) // another member may have been faster
		}
	}
}
