package nodelog

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

const node = "us-east-1/1"

var startTime = time.Date(2020, 1, 1, 0, 0, 0, 5e8, time.UTC)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withFile returns a data directory whose node has one file, which was written at the given time.
func withFile(t *testing.T, name, text string, at time.Time) layout.Dir {
	dir := layout.Dir(t.TempDir())
	path := string(dir.Node(node)) + "/" + name
	must(t, os.MkdirAll(string(dir.Node(node)), 0o700))
	must(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	must(t, os.Chtimes(path, at, at))
	return dir
}

func wantCrash(t *testing.T, dir layout.Dir, want bool) {
	t.Helper()
	crash, err := FirstCrash(dir, node, startTime)
	must(t, err)
	if got := crash != nil; got != want {
		t.Errorf("got the crash %+v, want one: %t", crash, want)
	}
}

func TestCauses(t *testing.T) {
	for _, tc := range []struct {
		file, text string
		crash      bool
	}{
		{"log", "panic: nil map", true},
		{"log.old", "panic: nil map", true},
		{"log", "fatal error: concurrent map writes", true},
		{"log", "SIGABRT: abort", true},
		{"log", "meridian: node us-east-1/1 is exiting: its state differs", true},
		{"log", "meridian: data/us-east-1/1 was removed while the node ran", true},
		{"log", `level=INFO msg="node started"` + "\nmeridian: a failure", true},
		{"log", `{"level":"INFO","msg":"node started"}` + "\nmeridian: a failure", true},
		{"log", "meridian: the Raft log is missing", false},
		{"log", `msg="node started"` + "\n" + StartMarker + lastOutput + "2021-01-01T00:00:00Z\nmeridian: a refusal", false},
		{"log", "meridian: a refusal\nfatal error: while exiting", true},
		{"log", "meridian: interrupted before the command finished", false},
		{"log", `level=WARN msg="panic: a client's text"`, false},
		{"exit.json", `{"code":3}`, true},
		{"exit.json", `{"code":0}`, false},
		{"exit.json", `{"code":6}`, false},
		{"exit.json", `{"code":137}`, false},
	} {
		t.Run(tc.text, func(t *testing.T) {
			wantCrash(t, withFile(t, tc.file, tc.text, startTime.Add(time.Second)), tc.crash)
			wantCrash(t, withFile(t, tc.file, tc.text, startTime.Add(-time.Second)), false)
		})
	}
}

func TestExitOnAFullDisk(t *testing.T) {
	dir := withFile(t, "exit.json", "", startTime)
	must(t, os.Truncate(dir.Node(node).Exit(), 0))
	must(t, os.Chtimes(dir.Node(node).Exit(), startTime, startTime))
	wantCrash(t, dir, true)
}

func TestRefusalExplainsTheExitFile(t *testing.T) {
	for _, exit := range []string{`{"code":3}`, ""} {
		for _, offset := range []time.Duration{-time.Second, time.Second} {
			dir := withFile(t, "log", "meridian: its files are not accessible", startTime.Add(offset))
			must(t, os.WriteFile(dir.Node(node).Exit(), []byte(exit), 0o600))
			must(t, os.Chtimes(dir.Node(node).Exit(), startTime, startTime))
			wantCrash(t, dir, offset < 0) // an older refusal explains nothing
		}
	}
}

func TestRestartKeepsTheTimeOfACrash(t *testing.T) {
	for _, offset := range []time.Duration{-time.Millisecond, time.Millisecond} {
		dir := withFile(t, "log", "panic: nil map", startTime.Add(offset))
		log, err := os.OpenFile(dir.Node(node).Log(), os.O_APPEND|os.O_WRONLY, 0)
		must(t, err)
		MarkStart(log)
		must(t, log.Close())
		wantCrash(t, dir, offset > 0)
	}
}

func TestCrashOfAReplacedNode(t *testing.T) {
	dir := withFile(t, "log", "panic: nil map", startTime)
	must(t, os.Rename(string(dir.Node(node)), string(dir.Node(node))+".lost-20200101T000001.000Z"))
	wantCrash(t, dir, true)
}

func TestSaveKeepsTheLogsOfFormerNodes(t *testing.T) {
	for _, suffix := range []string{".lost-20200101T000001.000Z", ".removed-20200101T000001.000Z"} {
		dir := withFile(t, "log", "panic: nil map", startTime)
		must(t, os.Rename(string(dir.Node(node)), string(dir.Node(node))+suffix))
		target := t.TempDir()
		must(t, Save(dir, nil, target))

		text, err := os.ReadFile(target + "/us-east-1_1" + suffix + ".log")
		must(t, err)
		if want := "panic: nil map\n"; string(text) != want {
			t.Errorf("saved %q, want %q", text, want)
		}
	}
}

func FuzzFirstCrash(f *testing.F) {
	f.Add("a\npanic: b\n--- start 2021-01-01T00:00:01Z; last output 2021-01-01T00:00:00Z\nc")
	f.Fuzz(func(t *testing.T, text string) {
		crash, err := FirstCrash(withFile(t, "log", text, startTime), node, startTime)
		must(t, err)
		if crash != nil && !slices.Contains(crash.Excerpt, crash.Cause) {
			t.Errorf("the excerpt %q lacks the cause %q", crash.Excerpt, crash.Cause)
		}
	})
}
