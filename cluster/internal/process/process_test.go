package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestRoleMatchesCommandLine(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	link := filepath.Join(other, "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	node := Node(layout.Dir(dir), "us-east-1/1")
	if err := os.MkdirAll(filepath.Join(other, DefaultDataDir), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name string
		role Role
		args []string
		cwd  string
		fits bool
	}{
		{"as it is started", node, []string{"meridian", "node", "--name", "us-east-1/1", "--data", dir}, "/", true},
		{"with equal signs", node, []string{"meridian", "node", "--name=us-east-1/1", "--data=" + dir}, "/", true},
		{"through a symlink", node, []string{"meridian", "node", "--name", "us-east-1/1", "--data", link}, "/", true},
		{"relative data directory", node, []string{"meridian", "node", "--name", "us-east-1/1", "--data", "."}, dir, true},
		{"different data directory", node, []string{"meridian", "node", "--name", "us-east-1/1", "--data", other}, "/", false},
		{"another node", node, []string{"meridian", "node", "--name", "us-east-1/2", "--data", dir}, "/", false},
		{"another role", node, []string{"meridian", "front", "--data", dir}, "/", false},
		{"another program", node, []string{"sleep", "60"}, "/", false},
		{"--data without a value", node, []string{"meridian", "node", "--data"}, "/", false},
		{"exiting", node, nil, "/", true},
		{"gateway", Gateway(layout.Dir(dir)), []string{"meridian", "front", "--data", dir}, "/", true},
		{"background supervisor", Supervisor(layout.Dir(dir)), []string{"meridian", "supervise", "--data", dir}, "/", true},
		{"foreground supervisor", Supervisor(layout.Dir(dir)), []string{"meridian", "up", "--data", dir}, "/", true},
		{"default data directory", Supervisor(layout.Dir(filepath.Join(other, DefaultDataDir))), []string{"meridian", "up"}, other, true},
	} {
		if got := tc.role.matches(Info{Args: tc.args, Dir: tc.cwd}); got != tc.fits {
			t.Errorf("%s: matches(%q) = %t, want %t", tc.name, tc.args, got, tc.fits)
		}
	}
}

// A process that exits at once, perhaps before its pid file is written, must count as started and ended.
func TestExitBeforePIDFile(t *testing.T) {
	r := Gateway(layout.Dir(t.TempDir()))
	short := startScript(t, r, "exit")
	if !Poll(time.Minute, func() bool { _, alive := Inspect(short.Process.Pid); return !alive }) {
		t.Fatal("process did not exit")
	}
	if !r.Ended() {
		t.Errorf("Ended() = false, want true (alive: %v, has pid file: %v)", r.Alive(), r.Holder() != 0)
	}
	_ = short.Wait()
	if err := r.Share(); err != nil || r.Ended() {
		t.Errorf("role counts as ended after a live process claimed it: %v", err)
	}
	if err := r.Release(); err != nil || r.Ended() {
		t.Errorf("role counts as ended after Release: %v", err)
	}
}

// A single-process cluster holds the roles of its own data directory, but not those of a copy.
func TestSharedRoleIgnoresCopiedDir(t *testing.T) {
	d, copied := layout.Dir(t.TempDir()), layout.Dir(t.TempDir())
	r := Supervisor(d)
	if err := r.Share(); err != nil {
		t.Fatal(err)
	}
	if p, alive := r.Find(); !alive || !p.WholeCluster || p.PID != os.Getpid() {
		t.Errorf("Find: alive = %v, process = %+v; want this process, shared", alive, p)
	}
	text, err := os.ReadFile(d.SupervisorFile())
	if err == nil {
		err = os.WriteFile(copied.SupervisorFile(), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if Supervisor(copied).Alive() {
		t.Error("a copy of the data directory has a live supervisor")
	}
}

// WatchDir must cancel its context, with a cause, when the process's data directory is deleted or
// when the node is replaced by one with a different ID.
func TestWatchDirDetectsRemoval(t *testing.T) {
	sizetest.Slow(t)
	const name = "us-east-1/1"
	for _, tt := range []struct {
		what      string
		role      func(layout.Dir) Role
		remove    func(layout.Dir) error
		wantCause string // expected cause; empty if the context stays active
	}{
		{"a node's", func(d layout.Dir) Role { return Node(d, name) }, func(d layout.Dir) error { return os.RemoveAll(string(d.Node(name))) }, "us-east-1/1 was removed while the node ran"},
		{"node replaced", func(d layout.Dir) Role { return Node(d, name) }, func(d layout.Dir) error {
			return layout.WriteNode(d.Node(name), layout.NodeFile{Format: layout.Format, ID: "another"})
		}, "us-east-1/1 was removed while the node ran"},
		{"cluster directory, watched by a node", func(d layout.Dir) Role { return Node(d, name) }, func(d layout.Dir) error { return os.RemoveAll(string(d)) }, "was removed while the cluster ran"},
		{"cluster directory, watched by the supervisor", Supervisor, func(d layout.Dir) error { return os.RemoveAll(string(d)) }, "was removed while the cluster ran"},
		{"node directory, watched by the gateway", Gateway, func(d layout.Dir) error {
			return os.RemoveAll(string(d.Node(name)))
		}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := layout.Dir(t.TempDir())
			if err := errors.Join(
				os.MkdirAll(string(d.Node(name)), 0o700), os.WriteFile(d.ClusterFile(), nil, 0o600),
				layout.WriteNode(d.Node(name), layout.NodeFile{Format: layout.Format, ID: "one"}),
			); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := tt.role(d).WatchDir(t.Context())
			defer cancel()
			time.Sleep(time.Hour + watchInterval/2) // wake up between two checks of the watcher
			if ctx.Err() != nil {
				t.Errorf("%s: context canceled before the directory was removed: %v", tt.what, context.Cause(ctx))
			}
			if err := tt.remove(d); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * watchInterval)
			if got := fmt.Sprint(Removed(ctx)); (ctx.Err() != nil) != (tt.wantCause != "") || !strings.Contains(got, tt.wantCause) {
				t.Errorf("%s: ctx.Err() = %v, Removed() = %s", tt.what, ctx.Err(), got)
			}
		})
	}
}

// An oversized log is moved to a ".old" file while a writer keeps it open.
func TestLogRotation(t *testing.T) {
	r := Gateway(layout.Dir(t.TempDir()))
	f, err := os.OpenFile(r.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int64{maxLogBytes, maxLogBytes + 1} {
		if err := errors.Join(f.Truncate(size), r.trimLog()); err != nil {
			t.Fatal(err)
		}
		_, err := os.Stat(r.log + ".old")
		if trimmed := err == nil; trimmed != (size > maxLogBytes) {
			t.Errorf("log of %d bytes: rotated = %v", size, trimmed)
		}
	}
	if _, err := f.WriteString("on"); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(r.log); err != nil || string(text) != "on" {
		t.Errorf("log after rotation = %.10q, %v", text, err)
	}
}

func TestStartedIn(t *testing.T) {
	work := t.TempDir()
	t.Chdir(work)
	server := Supervisor(layout.Dir(t.TempDir()))
	if server.StartedIn(".") {
		t.Error("a server without a pid file was started here")
	}
	if err := server.Share(); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if !server.StartedIn(work) || server.StartedIn(".") {
		t.Errorf("want the server to be started in %s only", work)
	}
}
