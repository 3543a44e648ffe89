package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/procstat"
)

// ProcessesAt returns the PIDs of local processes listening on a TCP port, limited to those that
// the current user may inspect.
func ProcessesAt(port string) (processes []int) {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return nil
	}
	ports := procstat.Listeners()
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // Glob fails only on a malformed pattern
	for _, file := range files {
		if link, err := os.Readlink(file); err == nil && ports[link] == uint16(number) {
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
		used, _ := procstat.CPUTime(pid) // a process that has exited counts as 0
		sum += used
	}
	return sum
}
