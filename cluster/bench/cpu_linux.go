package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU time in /proc/PID/stat (USER_HZ is 100 on Linux).
const tick = 10 * time.Millisecond

// ProcessesAt returns the PIDs of local processes listening on a TCP port, limited to those that
// the current user may inspect.
func ProcessesAt(port string) (processes []int) {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil
	}
	sockets := map[string]bool{} // keyed by symlink target in /proc/PID/fd
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // IPv4 or IPv6 may be disabled
		for line := range strings.Lines(string(text)) {
			const address, state, inode, listens = 1, 3, 9, "0A"
			f := strings.Fields(line)
			if len(f) > inode && f[state] == listens && strings.HasSuffix(f[address], fmt.Sprintf(":%04X", number)) {
				sockets["socket:["+f[inode]+"]"] = true
			}
		}
	}
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // Glob fails only on a malformed pattern
	for _, file := range files {
		if link, err := os.Readlink(file); err == nil && sockets[link] {
			pid, _ := strconv.Atoi(strings.Split(file, "/")[2])
			processes = append(processes, pid)
		}
	}
	return processes
}

// memory returns the total proportional set size (PSS) of the processes, in bytes. It returns 0 if
// any is unreadable; only root can read a node's memory statistics.
func memory(processes []int) (sum int64) {
	for _, pid := range processes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			return 0
		}
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) == 3 && f[0] == "Pss:" {
				kilobytes, _ := strconv.ParseInt(f[1], 10, 64)
				sum += kilobytes << 10
			}
		}
	}
	return sum
}

// cpuTime returns the total user and system CPU time of the processes.
func cpuTime(processes []int) (sum time.Duration) {
	for _, pid := range processes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue
		}
		_, after, _ := strings.Cut(string(text), ") ") // skip the command name, which may contain spaces
		fields := strings.Fields(after)
		if len(fields) < 13 {
			continue
		}
		for _, f := range fields[11:13] { // utime and stime
			n, _ := strconv.ParseInt(f, 10, 64)
			sum += time.Duration(n) * tick
		}
	}
	return sum
}
