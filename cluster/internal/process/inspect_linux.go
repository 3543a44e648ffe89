package process

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Bits of the flags field in /proc/PID/stat, from Linux's include/linux/sched.h.
const (
	flagExiting      = 0x00000004 // PF_EXITING
	flagKernelThread = 0x00200000 // PF_KTHREAD
)

// execTimeout limits the wait for a command line, because before Linux 5.18 a process could be
// started without one. Such a process is not a cluster's, and is reported as absent.
const execTimeout = 5 * time.Second

// Inspect reads a process's details from /proc and reports whether the process is alive. A zombie
// counts as alive until all its threads have exited, because the last thread closes its files and
// ports. A kernel thread does not count as a process.
//
// A process has no command line while execve loads its binary, which continues after
// [os/exec.Cmd.Start] has returned. Inspect waits for that to end, because only the command line
// tells a cluster's process from an unrelated one.
func Inspect(pid int) (Info, bool) {
	return inspect(fmt.Sprintf("/proc/%d", pid))
}

// inspect is Inspect for the process's directory in /proc.
func inspect(proc string) (Info, bool) {
	deadline := time.Now().Add(execTimeout)
	for time.Now().Before(deadline) {
		info, exiting, alive := readStat(proc)
		if !alive {
			return Info{}, false
		}
		line, _ := os.ReadFile(proc + "/cmdline") // if the process has exited, the next readStat reports it
		if len(line) > 0 && !exiting {
			info.Args = strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
		}
		if exiting || len(info.Args) > 0 {
			info.Dir, _ = os.Readlink(proc + "/cwd")
			return info, true
		}
		time.Sleep(time.Millisecond)
	}
	return Info{}, false
}

// readStat parses a process's stat file. It sets Start and Paused.
func readStat(proc string) (info Info, exiting, alive bool) {
	stat, err := os.ReadFile(proc + "/stat")
	if err != nil {
		return Info{}, false, false
	}
	// The second field, the command name, may contain spaces and parentheses, so count fields from
	// its closing parenthesis.
	afterName := stat[bytes.LastIndexByte(stat, ')')+1:]
	fields := strings.Fields(string(afterName))
	const stateField, flagsField, threadsField, startField = 0, 6, 17, 19
	if len(fields) <= startField {
		return Info{}, false, false
	}
	state := fields[stateField]
	flags, _ := strconv.ParseUint(fields[flagsField], 10, 64)
	threads, _ := strconv.Atoi(fields[threadsField])
	exited := state == "X" || (state == "Z" && threads <= 1)
	if exited || flags&flagKernelThread != 0 {
		return Info{}, false, false
	}
	exiting = flags&flagExiting != 0 || killPending(fields)
	return Info{Start: fields[startField], Paused: state == "T"}, exiting, true
}

// killPending reports whether the stat fields show a SIGKILL that the main thread has yet to receive. That lasts for as
// long as the thread waits for a hung disk, also if the process has called exit.
func killPending(fields []string) bool {
	const pendingField, sigkill = 28, 1 << (syscall.SIGKILL - 1)
	if len(fields) <= pendingField {
		return false
	}
	pending, _ := strconv.ParseUint(fields[pendingField], 10, 64)
	return pending&sigkill != 0
}
