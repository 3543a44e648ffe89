package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// linesOf returns the lines of the first audit file in dir.
func linesOf(t *testing.T, dir string) [][]byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, fileName(1)))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.SplitAfter(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
}

// record writes one audit event per name to the log in dir.
func record(t *testing.T, dir string, names ...string) {
	t.Helper()
	l, err := Open(Config{Dir: dir, Region: "us-east-1", Node: "us-east-1/1", NewID: func() string { return "id" }})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		l.RecordEvent(Event{Name: name})
	}
	l.Close()
}

// TestCheckDetectsTampering edits, drops and reorders records, and truncates and rewrites the log.
// Check must report each case but accept a line torn by a crash.
func TestCheckDetectsTampering(t *testing.T) {
	for _, tt := range []struct {
		name    string
		edit    func(lines [][]byte) [][]byte
		wantErr string
	}{
		{"nothing", func(lines [][]byte) [][]byte { return lines }, ""},
		{"changed", func(lines [][]byte) [][]byte {
			lines[2] = bytes.Replace(lines[2], []byte("Three"), []byte("Thief"), 1)
			return lines
		}, "hash chain is broken at record 4"},
		{"dropped", func(lines [][]byte) [][]byte { return slices.Delete(lines, 2, 3) }, "record 4 follows record 2"},
		{"moved", func(lines [][]byte) [][]byte { lines[1], lines[2] = lines[2], lines[1]; return lines }, "record 3 follows record 1"},
		{"truncated", func(lines [][]byte) [][]byte { return lines[:3] }, "record 5 is missing"},
		{"torn write", func(lines [][]byte) [][]byte { return append(lines, []byte("\n{\"eventVer")) }, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			record(t, dir, "One", "Two", "Three")
			record(t, dir, "Four", "Five") // reopen the log, as after a restart
			lines := linesOf(t, dir)
			sum := sha256.Sum256(lines[4])
			heads := []Head{{Number: 5, Hash: hex.EncodeToString(sum[:])}}
			text := bytes.Join(tt.edit(lines), nil)
			if err := os.WriteFile(filepath.Join(dir, fileName(1)), append(bytes.TrimSuffix(text, []byte("\n")), '\n'), 0o600); err != nil {
				t.Fatal(err)
			}
			if tt.wantErr == "" {
				record(t, dir, "Six")
			}
			c, err := Check(dir, heads)
			if err != nil {
				t.Fatal(err)
			}
			output := strings.Join(c.Problems, "; ")
			if tt.wantErr == "" && (output != "" || c.First != 1 || c.Last != 6) || !strings.Contains(output, tt.wantErr) {
				t.Errorf("%d to %d: %q, want %q", c.First, c.Last, output, tt.wantErr)
			}
		})
	}
	t.Run("rewritten", func(t *testing.T) {
		dir, other := t.TempDir(), t.TempDir()
		record(t, dir, "One", "Two")
		record(t, other, "One", "Another")
		sum := sha256.Sum256(linesOf(t, dir)[1])
		c, err := Check(other, []Head{{Number: 2, Hash: hex.EncodeToString(sum[:])}})
		if err != nil {
			t.Fatalf("Check: %v", err)
		}
		if len(c.Problems) != 1 {
			t.Fatalf("problems = %+v, want exactly 1", c.Problems)
		}
		if want := "record 2 does not match"; !strings.Contains(c.Problems[0], want) {
			t.Errorf("problem %q lacks %q", c.Problems[0], want)
		}
	})
}

// TestHeadCoversOnlySyncedRecords checks that Head advances only on Sync, including across
// rotations.
func TestHeadCoversOnlySyncedRecords(t *testing.T) {
	l := open(t, func(c *Config) { c.MaxFileBytes, c.MaxFiles = 4000, 1000 })
	if err := l.Sync(); err != nil || l.Head() != (Head{}) {
		t.Errorf("of an empty log: %+v, %v", l.Head(), err)
	}
	for i := range 50 {
		l.Record(callWithID(i))
	}
	if l.Head() != (Head{}) {
		t.Errorf("Head before Sync = %+v, want zero", l.Head())
	}
	l.Close()
	if err := l.Sync(); err != nil {
		t.Fatal(err)
	}
	c, err := Check(l.config.Dir, []Head{l.Head()})
	if err != nil {
		t.Fatalf("Check: %v", err)
	}
	if len(c.Problems) != 0 {
		t.Errorf("problems = %+v, want none", c.Problems)
	}
	if l.Head().Number != 50 {
		t.Errorf("head after Sync = %v, want 50", l.Head().Number)
	}
	if c.Last != 50 {
		t.Errorf("last checked record = %v, want 50", c.Last)
	}
}

// TestCheckDetectsMissingOldestRecords removes records from the start of logs of every age. Check must report
// each removal, and none of the deletions that rotation makes.
func TestCheckDetectsMissingOldestRecords(t *testing.T) {
	removals := map[string]func(path string, text []byte) error{
		"nothing": func(string, []byte) error { return nil },
		"first record": func(path string, text []byte) error {
			_, rest, _ := bytes.Cut(text, []byte("\n"))
			return os.WriteFile(path, rest, 0o600)
		},
		"content of the oldest file": func(path string, _ []byte) error { return os.Truncate(path, 0) },
		"oldest file":                func(path string, _ []byte) error { return os.Remove(path) },
	}
	synctest.Test(t, func(t *testing.T) {
		l := open(t, func(c *Config) { c.MaxFileBytes, c.MaxFiles = 4000, 3 })
		for i := range 40 {
			l.Record(callWithID(i))
			time.Sleep(time.Second)
			files, _ := fileNumbers(l.config.Dir)
			for name, remove := range removals {
				if wholeLog := len(files) == 1 && (i == 0 || name != "first record"); wholeLog && name != "nothing" {
					continue // that is a truncation, which only heads reveal
				}
				dir := copyOf(t, l)
				oldest := filepath.Join(dir, fileName(files[0]))
				text, err := os.ReadFile(oldest)
				if err := errors.Join(err, remove(oldest, text)); err != nil {
					t.Fatal(err)
				}
				result, err := Check(dir, nil)
				if err != nil || (len(result.Problems) == 0) != (name == "nothing") {
					t.Errorf("%d records in files %v, removed %s: %q, %v", i+1, files, name, result.Problems, err)
				}
			}
		}
		if files, _ := fileNumbers(l.config.Dir); files[0] < 3 {
			t.Errorf("rotation deleted too few files: %v remain", files)
		}
	})
}
