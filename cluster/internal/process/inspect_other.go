//go:build !linux

package process

import (
	"os/exec"
	"strconv"
	"strings"
)

// Inspect reads a process's details with ps and reports whether the process is alive. It splits
// arguments that contain spaces and cannot report the working directory.
func Inspect(pid int) (Info, bool) {
	out, err := exec.Command("ps", "-o", "state=", "-o", "lstart=", "-o", "args=", "-p", strconv.Itoa(pid)).Output()
	fields := strings.Fields(string(out))
	const args = 6 // arguments follow the state and a five-word start date
	if err != nil || len(fields) <= args || strings.HasPrefix(fields[0], "Z") {
		return Info{}, false
	}
	return Info{
		Start:  strings.Join(fields[1:args], " "),
		Args:   fields[args:],
		Paused: strings.HasPrefix(fields[0], "T"),
	}, true
}
