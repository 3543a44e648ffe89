package process

import (
	"bytes"
	"fmt"
	"os"
	"strings"
)

// Inspect reads a process's details from /proc and reports whether the process is alive. A zombie
// counts as alive until all its threads have exited, because the last thread closes its files and
// ports.
func Inspect(pid int) (Info, bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Info{}, false
	}
	// The second field of /proc/PID/stat, the command name, may contain spaces and parentheses, so
	// count fields from its closing parenthesis.
	i := bytes.LastIndexByte(stat, ')')
	if i < 0 {
		return Info{}, false
	}
	fields := strings.Fields(string(stat[i+1:]))
	const state, threads, start = 0, 17, 19
	if len(fields) <= start || fields[state] == "X" || fields[state] == "Z" && (fields[threads] == "0" || fields[threads] == "1") {
		return Info{}, false
	}
	var args []string
	if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); len(line) > 0 {
		args = strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	}
	dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
	return Info{
		Start:  fields[start],
		Args:   args,
		Dir:    dir,
		Paused: fields[state] == "T",
	}, true
}
