package bench

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/procstat"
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

// memory returns the total memory of the processes, in bytes, or 0 if one has exited.
func memory(processes []int) int64 {
	sum, _ := procstat.Memory(processes...)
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
