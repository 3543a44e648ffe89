// Package cachetest keeps Go's test cache fast for tests that run nodes.
//
// A test binary logs every file that it opens or stats. The go command resolves the symbolic links of each entry after
// the run, and again whenever it uses the cached result. Nodes poll their files, so most entries are repeats.
package cachetest

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// Main runs the tests, removes the repeats from their log of inputs, and exits. Call it last in TestMain.
func Main(m *testing.M) {
	code := m.Run()
	if err := compact(flag.Lookup("test.testlogfile").Value.String()); err != nil {
		fmt.Fprintln(os.Stderr, "compact the log of test inputs:", err)
		code = 1 // with a partial log, the cached result would outlive a change
	}
	os.Exit(code)
}

func compact(path string) error {
	if path == "" { // the cache is disabled
		return nil
	}
	log, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	var kept []byte
	seen := map[string]bool{}
	for entry := range strings.Lines(string(log)) {
		if strings.HasPrefix(entry, "chdir ") { // relative paths now name other files
			clear(seen)
		}
		if !seen[entry] {
			seen[entry] = true
			kept = append(kept, entry...)
		}
	}
	return os.WriteFile(path, kept, 0o600)
}
