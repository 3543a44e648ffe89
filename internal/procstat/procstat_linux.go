package procstat

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the user and system CPU time of a process. It reads the process's CPU clock,
// because the 10 ms ticks of /proc/PID/stat are too coarse for an idle process.
func CPUTime(pid int) (time.Duration, error) {
	const schedulerClock = 2 // CPUCLOCK_SCHED; the encoding is that of clock_getcpuclockid(3)
	var t unix.Timespec
	if err := unix.ClockGettime(^int32(pid)<<3|schedulerClock, &t); err != nil {
		return 0, fmt.Errorf("read the CPU clock of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// Memory returns the total proportional set size (PSS) of processes that run the same executable, in bytes.
//
// Only root can read the PSS of a process that is not dumpable, such as a node. Memory then estimates it as each
// process's anonymous memory, plus the executable's pages once.
func Memory(pids ...int) (int64, error) { return totalMemory(pids, proportionalMemory) }

func totalMemory(pids []int, readPSS func(pid int) (int64, error)) (int64, error) {
	var sum, executable int64
	for _, pid := range pids {
		if pss, err := readPSS(pid); err == nil {
			sum += pss
			continue
		}
		anonymous, fileBacked, err := ResidentMemory(pid)
		if err != nil {
			return 0, err
		}
		sum += anonymous
		executable = max(executable, fileBacked)
	}
	return sum + executable, nil
}

func proportionalMemory(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), "\nPss:")
	var kibibytes int64
	_, err = fmt.Sscan(value, &kibibytes)
	return kibibytes << 10, err
}

// ResidentMemory returns a process's own memory (RssAnon), and the pages that it can share, such as the executable's.
func ResidentMemory(pid int) (anonymous, fileBacked int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, 0, err
	}
	var size, resident, shared int64 // in pages; shared is RssFile plus RssShmem
	if _, err := fmt.Sscan(string(text), &size, &resident, &shared); err != nil {
		return 0, 0, fmt.Errorf("parse the memory statistics of process %d: %w", pid, err)
	}
	pageSize := int64(os.Getpagesize())
	return (resident - shared) * pageSize, shared * pageSize, nil
}

// Listeners returns the ports of all listening TCP sockets in the network namespace, keyed by the
// sockets' symlink targets in /proc/PID/fd.
func Listeners() map[string]uint16 {
	ports := map[string]uint16{}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // IPv4 or IPv6 may be disabled
		for line := range strings.Lines(string(text)) {
			const address, state, inode, listening = 1, 3, 9, "0A"
			f := strings.Fields(line)
			if len(f) <= inode || f[state] != listening {
				continue
			}
			_, hex, _ := strings.Cut(f[address], ":")
			if port, err := strconv.ParseUint(hex, 16, 16); err == nil {
				ports["socket:["+f[inode]+"]"] = uint16(port)
			}
		}
	}
	return ports
}
