package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func editFile(t *testing.T, dir string, n uint64, edit func([]byte) []byte) {
	t.Helper()
	path := filepath.Join(dir, fileName(n))
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, edit(text), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// zeroRecord overwrites the middle of a record of the first file with zeros.
func zeroRecord(t *testing.T, dir string, number int) {
	t.Helper()
	editFile(t, dir, 1, func(text []byte) []byte {
		clear(bytes.Split(text, []byte("\n"))[number-1][20:100])
		return text
	})
}

// runAndKill opens a log, adds records, and leaves the files as kill -9 would.
func runAndKill(t *testing.T, dir string, records int) {
	t.Helper()
	l := open(t, func(c *Config) { c.Dir = dir })
	marker, err := os.ReadFile(filepath.Join(dir, openMarker))
	if err != nil {
		t.Fatal(err)
	}
	for i := range records {
		l.Record(callWithID(i))
	}
	l.Close()
	if err := os.WriteFile(filepath.Join(dir, openMarker), marker, 0o600); err != nil {
		t.Fatal(err)
	}
}

// markCrashed makes a closed log look as if its process had crashed, and had left no record number in the marker.
func markCrashed(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, openMarker), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCheckTellsPowerLossFromTampering(t *testing.T) {
	const gap, lost = "record 4 follows record 2", "a power loss destroyed the records after 2 and before 4"
	powerLoss := func(t *testing.T, dir string) {
		zeroRecord(t, dir, 3)
		markCrashed(t, dir)
	}
	start := func(t *testing.T, dir string) { record(t, dir, "Later") }
	zeroThird := func(t *testing.T, dir string) { zeroRecord(t, dir, 3) }
	editSecond := func(t *testing.T, dir string) {
		editFile(t, dir, 1, func(text []byte) []byte { return bytes.Replace(text, []byte("Two"), []byte("Owt"), 1) })
	}
	removeThird := func(t *testing.T, dir string) {
		text := bytes.Join(slices.Delete(linesOf(t, dir), 2, 3), nil)
		editFile(t, dir, 1, func([]byte) []byte { return append(text, '\n') })
	}
	garbleThird := func(t *testing.T, dir string) {
		editFile(t, dir, 1, func(text []byte) []byte { return bytes.Replace(text, []byte("Three"), []byte(`"`), 1) })
	}
	kill := func(t *testing.T, dir string) { runAndKill(t, dir, 0) }
	type steps []func(*testing.T, string)
	for _, tt := range []struct {
		name    string
		steps   steps
		head    uint64 // a record that another Region knows to have been synced
		running bool
		want    string
	}{
		{name: "not restarted", steps: steps{powerLoss}, head: 2, want: lost},
		{name: "restarted", steps: steps{powerLoss, start}, head: 2, running: true, want: lost},
		{name: "the notice was synced", steps: steps{powerLoss, start}, head: 6, want: lost},
		{name: "crashed again", steps: steps{powerLoss, start, markCrashed, start}, want: lost},
		{name: "killed just before", steps: steps{markCrashed, start, powerLoss, start}, want: lost},
		{name: "killed after the power loss", steps: steps{powerLoss, kill, kill, start}, want: lost},
		{name: "zeroed before a kill", steps: steps{zeroThird, kill}, want: gap},
		{name: "zeroed before a kill and a restart", steps: steps{zeroThird, kill, start}, want: gap},
		{name: "zeroed after a kill", steps: steps{kill, zeroThird, start}, want: gap},
		{name: "zeroed between two kills", steps: steps{markCrashed, kill, zeroThird, kill, start}, want: gap},
		{name: "no crash", steps: steps{zeroThird}, want: gap},
		{name: "the node is still running", steps: steps{powerLoss}, running: true, want: gap},
		{name: "the lost record was synced", steps: steps{powerLoss, start}, head: 3, want: gap},
		{name: "a later record was synced", steps: steps{powerLoss}, head: 5, want: gap},
		{name: "zeroed after the restart", steps: steps{markCrashed, start, zeroThird}, want: gap},
		{name: "edited after the restart", steps: steps{powerLoss, start, editSecond}, want: gap},
		{name: "garbled without zeros", steps: steps{garbleThird, markCrashed}, want: gap},
		{name: "removed without zeros", steps: steps{removeThird, markCrashed, start}, want: gap},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			record(t, dir, "One", "Two", "Three", "Four", "Five")
			original := linesOf(t, dir)
			for _, step := range tt.steps {
				step(t, dir)
			}
			var heads []Head
			if tt.head > 0 {
				lines := append(original, linesOf(t, dir)[min(5, len(linesOf(t, dir))):]...)
				sum := sha256.Sum256(bytes.TrimSuffix(lines[tt.head-1], []byte("\n")))
				heads = []Head{{Number: tt.head, Hash: hex.EncodeToString(sum[:])}}
			}
			check := CheckStopped
			if tt.running {
				check = Check
			}
			c, err := check(dir, heads)
			if err != nil {
				t.Fatal(err)
			}
			got := strings.Join(slices.Concat(c.Problems, c.Lost), "; ")
			if got != tt.want || (len(c.Problems) > 0) != (tt.want == gap) {
				t.Errorf("got the problems %q and the losses %q, want %q", c.Problems, c.Lost, tt.want)
			}
		})
	}
}

func TestPowerLossExplainsOnlyTheLastRun(t *testing.T) {
	for zeroed, isLoss := range map[int]bool{2: false, 3: true} {
		dir := t.TempDir()
		record(t, dir, "One", "Two")
		runAndKill(t, dir, 2)
		zeroRecord(t, dir, zeroed)
		for _, when := range []string{"before", "after"} {
			c, err := CheckStopped(dir, nil)
			if err != nil || (len(c.Lost) > 0) != isLoss || (len(c.Problems) > 0) == isLoss {
				t.Errorf("record %d zeroed, %s the restart: %+v, %v", zeroed, when, c, err)
			}
			record(t, dir, "Later")
		}
	}
}

// TestCheckAcceptsRandomPowerLosses zeroes sectors of the newest file's unsynced end, and truncates it.
func TestCheckAcceptsRandomPowerLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sector = 512
		losses := 0
		for seed := range uint64(20) {
			r, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
			for range 4 {
				l := open(t, func(c *Config) { c.Dir, c.MaxFileBytes, c.MaxFiles = dir, 16<<10, DefaultMaxFiles })
				before, _ := fileNumbers(dir)
				info, err := os.Stat(filepath.Join(dir, fileName(slices.Max(before))))
				if err != nil {
					t.Fatal(err)
				}
				marker, err := os.ReadFile(filepath.Join(dir, openMarker))
				if err != nil {
					t.Fatal(err)
				}
				for i := range r.IntN(20) {
					l.Record(callWithID(i))
				}
				l.Close()
				after, _ := fileNumbers(dir)
				synced := int(info.Size())
				if slices.Max(after) > slices.Max(before) {
					synced = 0
				}
				editFile(t, dir, slices.Max(after), func(text []byte) []byte {
					for at := synced - synced%sector; at < len(text); at += sector {
						if r.IntN(4) == 0 {
							clear(text[max(at, synced):min(at+sector, len(text))])
						}
					}
					return text[:synced+r.IntN(len(text)-synced+1)]
				})
				if err := os.WriteFile(filepath.Join(dir, openMarker), marker, 0o600); err != nil {
					t.Fatal(err)
				}
				c, err := CheckStopped(dir, nil)
				if err != nil || len(c.Problems) > 0 {
					t.Fatalf("seed %d: %q, %v", seed, c.Problems, err)
				}
				losses += len(c.Lost)
			}
			restart(t, dir)
		}
		if losses == 0 {
			t.Error("no power loss left a hole")
		}
	})
}

// The end of the chain can be further back than the part of the file that Open usually reads.
func TestChainContinuesAfterLongHole(t *testing.T) {
	dir := t.TempDir()
	record(t, dir, "One", "Two")
	editFile(t, dir, 1, func(text []byte) []byte { return append(text, make([]byte, 3*maxLine)...) })
	markCrashed(t, dir)
	restart(t, dir)
}
