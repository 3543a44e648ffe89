package process

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startScript starts a shell script as r's process.
func startScript(t *testing.T, r Role, script string) *exec.Cmd {
	t.Helper()
	r.args = []string{"-c", script}
	cmd, err := r.Start(Program{Path: "/bin/sh", Name: "sh"})
	must(t, err)
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd
}

// rewrite changes r's pid file in place, which keeps its lock.
func rewrite(t *testing.T, r Role, change func(*pidFile)) {
	t.Helper()
	f := r.read()
	change(&f)
	text, err := json.Marshal(f)
	must(t, err)
	must(t, os.WriteFile(r.pid, text, 0o600))
}

// Neither the command line nor the start time of this process matches its role.
func TestHeldLockProvesLife(t *testing.T) {
	r := Gateway(layout.Dir(t.TempDir()))
	cmd := startScript(t, r, "exec sleep 3600")
	rewrite(t, r, func(f *pidFile) { f.Start = "in another time zone" })
	p, alive := r.Find()
	if !alive || p.PID != cmd.Process.Pid {
		t.Fatalf("Find = %+v, %v; want process %d", p, alive, cmd.Process.Pid)
	}
	if r.Claim() == nil {
		t.Error("claimed the role of a live process")
	}
	if r.Await(p, 0) {
		t.Error("Await reports the exit of a live process")
	}
	if !r.Terminate(p, time.Minute) || !r.Ended() {
		t.Error("the process has not ended")
	}

	rewrite(t, r, func(f *pidFile) { f.PID = os.Getpid() })
	p.PID = os.Getpid()
	if err := r.Signal(p, syscall.Signal(0)); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("a signal to a reused PID returned %v", err)
	}
}

func TestLockCountsOnlyInItsScope(t *testing.T) {
	r, linked := Gateway(layout.Dir(t.TempDir())), Gateway(layout.Dir(t.TempDir()))
	startScript(t, r, "exec sleep 3600")
	must(t, os.Link(r.pid, linked.pid))
	if linked.Alive() {
		t.Error("a copy of the data directory has a live process")
	}
	rewrite(t, r, func(f *pidFile) { f.Lock.Namespace = "another container" })
	if r.Alive() {
		t.Error("a PID of another container names a process in this one")
	}
}

// A copy of a pid file has no lock, like the original on a file system that hides locks.
func TestFreeLockDoesNotProveDeath(t *testing.T) {
	r, copied := Gateway(layout.Dir(t.TempDir())), Gateway(layout.Dir(t.TempDir()))
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "read line", "front", "--data", string(r.dir))
	_, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	file, err := r.createLocked()
	must(t, err)
	must(t, r.publish(file, cmd.Process.Pid, ""))
	must(t, layout.WriteFile(copied.pid, r.read(), 0o600))
	must(t, layout.WriteFile(r.pid, r.read(), 0o600))
	discard(file)

	if copied.Alive() {
		t.Error("a copy of the data directory has a live process, want none")
	}
	p, alive := r.Find()
	if !alive {
		t.Fatalf("Find found nothing, want process %d", cmd.Process.Pid)
	}
	if stopped := r.Terminate(p, time.Minute); !stopped {
		t.Error("the process still runs after Terminate")
	}
}

func TestClaimHoldsLockUntilRelease(t *testing.T) {
	r := Gateway(layout.Dir(t.TempDir()))
	must(t, r.Claim())
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Link(r.pid, link))
	must(t, r.Claim())
	if f, _ := readPIDFile(link); !f.locked || !r.Alive() {
		t.Error("a claimed pid file is not locked")
	}
	must(t, r.Release())
	if f, _ := readPIDFile(link); f.locked {
		t.Error("a released pid file is still locked")
	}
}

func TestProcessOfEarlierReleaseIsStopped(t *testing.T) {
	r := Gateway(layout.Dir(t.TempDir()))
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "read line", "front", "--data", string(r.dir))
	_, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	info, _ := Inspect(cmd.Process.Pid)
	must(t, layout.WriteFile(r.pid, pidFile{Format: 1, PID: cmd.Process.Pid, Start: "earlier"}, 0o600))
	if r.Alive() {
		t.Error("a process with another start time was found")
	}
	rewrite(t, r, func(f *pidFile) { f.Start = info.Start })
	p, alive := r.Find()
	if !alive || !r.Terminate(p, time.Minute) {
		t.Errorf("the process was not stopped (found: %v)", alive)
	}
}
