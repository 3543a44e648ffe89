package command

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// ProcessesWith returns the IDs of the processes whose environment has the entry. That includes those of the
// program's processes that have left its process group. It finds none on other systems than Linux.
func ProcessesWith(entry string) (pids []int) {
	processes, _ := os.ReadDir("/proc")
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if err != nil {
			continue
		}
		environ, _ := os.ReadFile(filepath.Join("/proc", p.Name(), "environ")) // may be another user's
		if bytes.Contains(environ, []byte(entry+"\x00")) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// listens reports whether a process has a listening TCP socket.
func listens(pid int) bool {
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	var listening []string // as the links in dir/fd name them
	for _, table := range []string{"tcp", "tcp6"} {
		text, _ := os.ReadFile(filepath.Join(dir, "net", table)) // the process may have exited
		for row := range strings.Lines(string(text)) {
			const stateColumn, inodeColumn, listenState = 3, 9, "0A"
			columns := strings.Fields(row)
			if len(columns) > inodeColumn && columns[stateColumn] == listenState {
				listening = append(listening, "socket:["+columns[inodeColumn]+"]")
			}
		}
	}
	files, _ := os.ReadDir(filepath.Join(dir, "fd"))
	return slices.ContainsFunc(files, func(file os.DirEntry) bool {
		target, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
		return slices.Contains(listening, target)
	})
}
