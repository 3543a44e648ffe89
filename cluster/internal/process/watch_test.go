package process

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestWatchDirDetectsReplacement(t *testing.T) {
	for _, tt := range []struct {
		script  string
		removed bool
	}{
		{"cp -R data copy && mv data old && mv copy data", true},
		{"cp -R data copy && rm data/* && cp copy/* data", true},
		{"rm -r data && mkdir data && touch data/cluster.json", true},
		{"touch new && mv new data/cluster.json", false},
		{"rm data/front.pid", false},
		{"rm data/" + rosterName, false},
	} {
		parent := t.TempDir()
		d := layout.Dir(filepath.Join(parent, "data"))
		err := errors.Join(os.Mkdir(string(d), 0o700), os.WriteFile(d.ClusterFile(), nil, 0o600), Gateway(d).Claim())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := Gateway(d).WatchDir(t.Context())
		change := exec.Command("sh", "-c", tt.script)
		change.Dir = parent
		if err := change.Run(); err != nil {
			t.Fatal(err)
		}
		if err := Removed(ctx); (err != nil) != tt.removed {
			t.Errorf("after %q: Removed = %v", tt.script, err)
		}
		cancel()
	}
}

func TestRosterKillsOnlyItsPausedMembers(t *testing.T) {
	for _, tt := range []struct {
		paused, inCopy bool
		want           syscall.Signal
	}{
		{paused: true, want: syscall.SIGKILL},
		{paused: false, want: syscall.SIGTERM},
		{paused: true, inCopy: true, want: syscall.SIGTERM},
	} {
		member := exec.Command("sleep", "3600")
		if err := member.Start(); err != nil {
			t.Fatal(err)
		}
		if tt.paused {
			_ = member.Process.Signal(syscall.SIGSTOP)
			Poll(time.Minute, func() bool {
				info, _ := Inspect(member.Process.Pid)
				return info.Paused
			})
		}
		dir := t.TempDir()
		original := joinRoster(layout.Dir(dir), member.Process.Pid)
		if tt.inCopy {
			dir = t.TempDir()
			if err := os.Link(original.file.Name(), filepath.Join(dir, rosterName)); err != nil {
				t.Error(err)
			}
		}
		own := joinRoster(layout.Dir(dir), os.Getpid())
		own.killPaused()

		_ = member.Process.Signal(syscall.SIGTERM)
		_ = member.Process.Signal(syscall.SIGCONT)
		_ = member.Wait() // reports the signal
		if got := member.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != tt.want {
			t.Errorf("paused %v, in a copy %v: the member was %v, want %v", tt.paused, tt.inCopy, got, tt.want)
		}
		original.file.Close()
		own.file.Close()
	}
}
