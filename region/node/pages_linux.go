package node

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// dropCodePages unmaps the executable's clean pages to reduce RSS. Most of the pages that startup
// touched are never used again; the kernel faults the rest back in from the page cache.
func dropCodePages() {
	program, err := os.Executable()
	if err != nil {
		return // harmless: RSS just stays higher
	}
	maps, err := os.Open("/proc/self/smaps")
	if err != nil {
		return
	}
	defer maps.Close()
	for _, m := range cleanMappings(maps, program) {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m[0], m[1]-m[0], unix.MADV_DONTNEED) // on error the pages stay resident
	}
}

// cleanMappings parses /proc/PID/smaps and returns the address ranges that map the file at path and
// have no modified pages.
func cleanMappings(smaps io.Reader, path string) (found [][2]uintptr) {
	var mapping [2]uintptr // current mapping; zero if it maps a different file
	for lines := bufio.NewScanner(smaps); lines.Scan(); {
		line := lines.Text()
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x ", &from, &to); n == 2 {
			if mapping = [2]uintptr{from, to}; !strings.HasSuffix(line, " "+path) {
				mapping = [2]uintptr{}
			}
		}
		if changed, ok := strings.CutPrefix(line, "Anonymous:"); ok && mapping[1] > 0 && strings.TrimSpace(changed) == "0 kB" {
			found = append(found, mapping)
		}
	}
	return found
}
