package operate_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/cachetest"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

func TestMain(m *testing.M) {
	clustertest.Main()
	cachetest.Main(m)
}

func program(t *testing.T) process.Program {
	t.Helper()
	p, err := process.ThisProgram()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func options(t *testing.T) operate.Options {
	t.Helper()
	port := clustertest.FreePort(t, 3, 2)
	return operate.Options{Regions: []string{east, west}, Nodes: 2, Port: port}
}

// prepare creates a cluster in a temporary directory and stops it when the test ends.
func prepare(t *testing.T, o operate.Options) *operate.Cluster {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	c, err := operate.Prepare(dir, o, program(t), t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := operate.Down(context.Background(), dir, t.Logf); err != nil {
			t.Error(err)
		}
	})
	return c
}

// up starts the cluster, waits until it is ready, and returns its status.
func up(t *testing.T, c *operate.Cluster) view.Status {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	must(t, c.Detach(ctx))
	must(t, c.AwaitReady(ctx))
	// Unlike the real gateway, the fake can serve requests before the supervisor has written its PID file.
	eventually(t, "the gateway has a PID file", process.Gateway(c.Dir).Alive)
	return status(t, c)
}

func status(t *testing.T, c *operate.Cluster) view.Status {
	t.Helper()
	s, err := c.Client().Status(t.Context())
	must(t, err)
	return s
}

func nodeOf(t *testing.T, s view.Status, name string) view.NodeStatus {
	t.Helper()
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.Name == name {
				return n
			}
		}
	}
	t.Fatalf("no node %s in the status", name)
	return view.NodeStatus{}
}

func pids(s view.Status) (p []int) {
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			p = append(p, n.PID)
		}
	}
	return p
}

// must fails the test immediately on a non-nil error.
var must = kmstest.OK

// wantError checks that err is non-nil, matches kind (if set), and contains all substrings.
func wantError(t *testing.T, err, kind error, text ...string) {
	t.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) {
		t.Errorf("error is %v, want %v", err, kind)
		return
	}
	for _, s := range text {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("error %q does not contain %q", err, s)
		}
	}
}

// hangTimeout is long enough that only a hung process exceeds it, even on a loaded machine.
const hangTimeout = 3 * time.Minute

// eventually polls until cond is true, and fails the test on a timeout.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	kmstest.Eventually(t, what, func() error {
		if !cond() {
			return errors.New("not yet")
		}
		return nil
	})
}

func isAlive(pid int) bool {
	_, ok := process.Inspect(pid)
	return ok
}

func TestClusterLifecycle(t *testing.T) {
	c := prepare(t, options(t))
	first := up(t, c)
	for _, r := range first.Regions {
		if r.Leader != r.Region+"/1" || r.Life != 1 {
			t.Errorf("%s: leader %q, life %d", r.Region, r.Leader, r.Life)
		}
		for _, n := range r.Nodes {
			if n.State != view.Running {
				t.Errorf("node %s: state = %v, want %v", n.Name, n.State, view.Running)
			}
			if !n.Ready {
				t.Errorf("node %s: not ready after the start", n.Name)
			}
			if n.PID == 0 {
				t.Errorf("node %s: the status has no process ID", n.Name)
			}
		}
	}
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	for _, r := range file.Regions {
		if !r.Bootstrapped {
			t.Errorf("%s is not marked as bootstrapped", r.Name)
		}
	}

	again := up(t, c)
	if !slices.Equal(pids(first), pids(again)) || first.GatewayPID != again.GatewayPID ||
		first.SupervisorPID != again.SupervisorPID {
		t.Errorf("up again changed processes: %v, then %v", first, again)
	}

	ran, err := operate.Down(t.Context(), string(c.Dir), t.Logf)
	if must(t, err); !ran {
		t.Error("nothing ran")
	}
	for _, pid := range append(pids(first), first.GatewayPID, first.SupervisorPID) {
		if isAlive(pid) {
			t.Errorf("process %d is left", pid)
		}
	}
	for _, r := range status(t, c).Regions {
		for _, n := range r.Nodes {
			if n.State != view.Stopped || n.PID != 0 {
				t.Errorf("after down: %+v", n)
			}
		}
	}
	if ran, err := operate.Down(t.Context(), string(c.Dir), t.Logf); err != nil || ran {
		t.Errorf("down again: %v, %v", ran, err)
	}
	must(t, purge(string(c.Dir)))
	if _, err := os.Stat(string(c.Dir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after purge: %v", err)
	}
	must(t, os.MkdirAll(string(c.Dir), 0o755)) // for the Down call in the test's cleanup
	must(t, os.WriteFile(c.Dir.ClusterFile(), nil, 0o644))
}

func TestNodesOutliveTheSupervisor(t *testing.T) {
	c := prepare(t, options(t))
	before := up(t, c)
	must(t, syscall.Kill(before.SupervisorPID, syscall.SIGKILL))
	eventually(t, "the supervisor is gone", func() bool { return status(t, c).SupervisorPID == 0 })
	if s := status(t, c); !slices.Equal(pids(s), pids(before)) || s.GatewayPID != before.GatewayPID {
		t.Fatalf("processes went with their supervisor: %+v", s)
	}
	must(t, c.Kill(t.Context(), east+"/2")) // Kill needs no supervisor

	after := up(t, c)
	if after.SupervisorPID == 0 || after.GatewayPID != before.GatewayPID {
		t.Errorf("not adopted: %+v", after)
	}
	for _, name := range []string{east + "/1", west + "/1", west + "/2"} {
		if nodeOf(t, after, name).PID != nodeOf(t, before, name).PID {
			t.Errorf("%s was started again", name)
		}
	}
	if nodeOf(t, after, east+"/2").PID == nodeOf(t, before, east+"/2").PID {
		t.Error("the node that was missing was not started")
	}
}

func TestSupervisorRestartsOnlyGateway(t *testing.T) {
	c := prepare(t, options(t))
	before := up(t, c)
	must(t, syscall.Kill(nodeOf(t, before, west+"/2").PID, syscall.SIGKILL))
	must(t, syscall.Kill(before.GatewayPID, syscall.SIGKILL))
	eventually(t, "another gateway", func() bool {
		pid := status(t, c).GatewayPID
		return pid != 0 && pid != before.GatewayPID
	})
	eventually(t, "the exit status is recorded", func() bool {
		n := nodeOf(t, status(t, c), west+"/2")
		return n.State == view.Failed && n.ExitCode != nil && *n.ExitCode == 137
	})
	must(t, c.Start(t.Context(), west+"/2"))
	if n := nodeOf(t, status(t, c), west+"/2"); n.State != view.Running || n.ExitCode != nil || !n.Ready {
		t.Errorf("after start: %+v", n)
	}
}

func TestNodesAreKilledPausedAndStopped(t *testing.T) {
	c := prepare(t, options(t))
	before := up(t, c)
	is := func(name, state string) {
		t.Helper()
		if n := nodeOf(t, status(t, c), name); n.State != state {
			t.Errorf("%s is %s, want %s", name, n.State, state)
		}
	}
	resolve := func(target string, want ...string) {
		t.Helper()
		got, err := c.Client().Resolve(t.Context(), target)
		if must(t, err); !slices.Equal(got, want) {
			t.Errorf("%s is %v, want %v", target, got, want)
		}
	}
	resolve(east, east+"/1", east+"/2")
	resolve(east+"/2", east+"/2")
	resolve(east+"/leader", east+"/1")

	must(t, c.Pause(t.Context(), east+"/1"))
	is(east+"/1", view.Paused)
	resolve(east+"/leader", east+"/2")
	must(t, c.Resume(t.Context(), east+"/1"))
	is(east+"/1", view.Running)

	must(t, c.Kill(t.Context(), east+"/1"))
	is(east+"/1", view.Stopped)
	if err := c.Pause(t.Context(), east+"/1"); err == nil {
		t.Error("a node that does not run was paused")
	}
	wantError(t, c.Resume(t.Context(), east+"/1"), nil, "start it")
	must(t, c.Kill(t.Context(), east+"/1")) // killing a stopped node is a no-op
	must(t, c.Start(t.Context(), east+"/1"))
	must(t, c.Start(t.Context(), east+"/1"))
	is(east+"/1", view.Running)

	must(t, c.Pause(t.Context(), west+"/1")) // a paused node must still stop gracefully
	must(t, c.Stop(t.Context(), west+"/1", west+"/2"))
	is(west+"/1", view.Stopped)
	is(west+"/2", view.Stopped)
	_, err := c.Client().Resolve(t.Context(), west+"/leader")
	wantError(t, err, nil, "no leader")
	must(t, c.Restart(t.Context(), west+"/1", west+"/2"))
	is(west+"/1", view.Running)
	if nodeOf(t, status(t, c), west+"/2").PID == nodeOf(t, before, west+"/2").PID {
		t.Error("Restart kept the old process")
	}
	for _, target := range []string{"", "mars-1", east + "/3", "mars-1/leader", east + "/1/1"} {
		_, err := c.Client().Resolve(t.Context(), target)
		wantError(t, err, operate.ErrUsage)
	}
}

func TestStartupCrashIsReported(t *testing.T) {
	c := prepare(t, options(t))
	must(t, os.WriteFile(filepath.Join(string(c.Dir.Node(east+"/2")), clustertest.Crash), nil, 0o644))
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	must(t, c.Detach(ctx))
	wantError(t, c.AwaitReady(ctx), nil, east+"/2 exited", "as it was told")
	eventually(t, "its code is known", func() bool {
		n := nodeOf(t, status(t, c), east+"/2")
		return n.State == view.Failed && n.ExitCode != nil && *n.ExitCode == clustertest.CrashCode
	})
}

func TestAwaitReadyNamesUnresponsiveNode(t *testing.T) {
	c := prepare(t, options(t))
	must(t, os.WriteFile(filepath.Join(string(c.Dir.Node(east+"/2")), clustertest.NeverReady), nil, 0o644))
	must(t, c.Detach(t.Context()))
	eventually(t, "all others are ready, and this one is named", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := c.AwaitReady(ctx)
		wantError(t, err, operate.ErrUnknown)
		return strings.Contains(err.Error(), east+"/2")
	})
}

// TestUnrelatedProcessIsNotSignaled covers PID files that name another process, because the PID was
// reused or the data directory was copied.
func TestUnrelatedProcessIsNotSignaled(t *testing.T) {
	c := prepare(t, options(t))
	name := east + "/1"
	other := exec.Command("sleep", "3600")
	must(t, other.Start())
	defer func() { _ = other.Wait() }()
	defer func() { _ = other.Process.Kill() }()
	sleeper, _ := process.Inspect(other.Process.Pid)
	forge := func(start string) {
		b, _ := json.Marshal(map[string]any{"format": 1, "pid": other.Process.Pid, "start": start})
		must(t, os.WriteFile(c.Dir.Node(name).PID(), b, 0o644))
	}
	for _, start := range []string{"1", sleeper.Start} {
		forge(start)
		if n := nodeOf(t, status(t, c), name); n.PID != 0 {
			t.Errorf("a process that started at %s is taken for the node", start)
		}
		must(t, c.Kill(t.Context(), name))
	}

	up(t, c) // a copy of a running cluster's directory must own no processes
	copied := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(copied, os.DirFS(string(c.Dir))))
	ran, err := operate.Down(t.Context(), copied, t.Logf)
	if must(t, err); ran {
		t.Error("down of a copy found processes")
	}
	if n := nodeOf(t, status(t, c), name); n.State != view.Running {
		t.Errorf("down of a copy hit the original: %+v", n)
	}
	if !isAlive(other.Process.Pid) {
		t.Error("an unrelated process was killed")
	}
}

func TestPortConflictWritesNothing(t *testing.T) {
	o := options(t)
	taken := layout.RegionPort(o.Port, 2) + 1 + layout.InternalOffset
	l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(taken))
	must(t, err)
	defer l.Close()
	parent := t.TempDir()
	_, err = operate.Prepare(filepath.Join(parent, "data"), o, program(t), t.Logf)
	wantError(t, err, nil, strconv.Itoa(taken), west+"/1", "ss -ltnp")
	if left, _ := os.ReadDir(parent); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}

	l.Close()
	c := prepare(t, o)
	l, err = net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(taken))
	must(t, err)
	defer l.Close()
	wantError(t, c.Detach(t.Context()), nil, strconv.Itoa(taken))
	if s := status(t, c); s.SupervisorPID != 0 || slices.Max(pids(s)) != 0 {
		t.Errorf("processes started despite the port conflict: %+v", s)
	}
}

// TestEmptyDirectoryIsFilledInPlace checks that Prepare keeps an existing directory, which may be a
// mount point, and removes a staging directory left by a killed command.
func TestEmptyDirectoryIsFilledInPlace(t *testing.T) {
	dir := t.TempDir()
	before, err := os.Stat(dir)
	must(t, err)
	must(t, os.MkdirAll(filepath.Join(dir, ".meridian-new-1", "cluster"), 0o700))
	_, err = operate.Prepare(dir, options(t), program(t), t.Logf)
	must(t, err)
	after, err := os.Stat(dir)
	if must(t, err); !os.SameFile(before, after) {
		t.Error("the folder was replaced")
	}
	var names []string
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := []string{".gitignore", "authority.key", "authority.pem", "cluster.json", west, "owner.json", "owner.mark", east}
	if !slices.Equal(names, want) {
		t.Errorf("the folder holds %v, want %v", names, want)
	}
}

func TestConcurrentUp(t *testing.T) {
	o, dir := options(t), filepath.Join(t.TempDir(), "data")
	t.Cleanup(func() { _, _ = operate.Down(context.Background(), dir, t.Logf) })
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	var all errgroup.Group
	for range 4 {
		all.Go(func() error {
			c, err := operate.Prepare(dir, o, program(t), t.Logf)
			if err == nil {
				err = c.Detach(ctx)
			}
			if err == nil {
				err = c.AwaitReady(ctx)
			}
			return err
		})
	}
	must(t, all.Wait())
}

// TestConcurrentStart starts the same nodes from three handles at once. All calls must succeed, and
// each node must have exactly one process.
func TestConcurrentStart(t *testing.T) {
	c := prepare(t, options(t))
	up(t, c)
	nodes := c.File.Regions[0].Names()
	must(t, c.Kill(t.Context(), nodes...))
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	var people errgroup.Group
	for _, does := range []func(*operate.Cluster) error{
		func(c *operate.Cluster) error { return c.Start(ctx, nodes...) },
		func(c *operate.Cluster) error { return c.Start(ctx, nodes...) },
		func(c *operate.Cluster) error { return errors.Join(c.Detach(ctx), c.AwaitReady(ctx)) },
	} {
		own, err := operate.Prepare(string(c.Dir), operate.Options{}, program(t), t.Logf)
		must(t, err)
		people.Go(func() error { return does(own) })
	}
	must(t, people.Wait())
	if n, want := process.CountAlive(c.Dir), len(c.File.Nodes())+2; n != want { // plus the gateway and the supervisor
		t.Errorf("%d processes live, want %d", n, want)
	}
}

func TestForeignOrDamagedDirectoryIsUntouched(t *testing.T) {
	for name, content := range map[string]string{
		"notes.txt":    "mine",
		"cluster.json": `{"format":1,"clusterId":"x"`,
	} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
		_, err := operate.Prepare(dir, options(t), program(t), t.Logf)
		wantError(t, err, nil, dir)
		left, _ := os.ReadDir(dir)
		b, _ := os.ReadFile(filepath.Join(dir, name))
		if len(left) != 1 {
			t.Errorf("%s: files after Prepare = %+v, want exactly 1", name, left)
		}
		if string(b) != content {
			t.Errorf("%s: content after Prepare = %q, want %q", name, string(b), content)
		}
	}
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "cluster.json"), []byte(`{"format":9}`), 0o644))
	_, err := operate.Prepare(dir, options(t), program(t), t.Logf)
	wantError(t, err, format.ErrNewer)
	t.Run("newer PID file format", func(t *testing.T) { testNewerPIDFile(t) })

	mine := t.TempDir()
	must(t, os.WriteFile(filepath.Join(mine, "notes.txt"), nil, 0o644))
	wantError(t, purge(mine), nil, "not removed")
	if ran, err := operate.Down(t.Context(), mine, t.Logf); err != nil || ran {
		t.Errorf("down of a folder without a cluster: %v, %v", ran, err)
	}
	if _, err := os.Stat(filepath.Join(mine, "notes.txt")); err != nil {
		t.Error(err)
	}
}

func TestPrepareWithChangedOptions(t *testing.T) {
	o := options(t)
	c := prepare(t, o)
	again := func(change func(*operate.Options)) error {
		next := o
		next.Regions = slices.Clone(o.Regions)
		change(&next)
		_, err := operate.Prepare(string(c.Dir), next, program(t), t.Logf)
		return err
	}
	must(t, again(func(*operate.Options) {}))
	must(t, again(func(o *operate.Options) { o.Port++ })) // the next call moves the ports back
	wantError(t, again(func(o *operate.Options) { o.Nodes++ }), operate.ErrUsage, "nodes")
	wantError(t, again(func(o *operate.Options) { o.Regions = []string{east} }), operate.ErrUsage, west)
	wantError(t, again(func(o *operate.Options) { o.Regions = append(o.Regions, "Mars") }), operate.ErrUsage, "Mars")

	old, err := os.ReadFile(c.Dir.Node(east + "/1").Ring().Root)
	must(t, err)
	must(t, again(func(o *operate.Options) { o.Regions = append(o.Regions, "ap-south-1") }))
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	r, ok := file.Region("ap-south-1")
	if !ok {
		t.Fatal("the Region ap-south-1 was not added")
	}
	if r.Port != o.Port+30 {
		t.Errorf("the new Region's port = %v, want %v", r.Port, o.Port+30)
	}
	if len(r.Nodes) != 2 {
		t.Errorf("the new Region's nodes = %+v, want exactly 2", r.Nodes)
	}
	if len(r.SigningKey) == 0 {
		t.Error("the new Region has no signing key")
	}
	if r.NKey == "" {
		t.Error("the new Region has no NATS key")
	}
	if now, _ := os.ReadFile(c.Dir.Node(east + "/1").Ring().Root); string(now) != string(old) {
		t.Error("a key of an old Region changed")
	}
	for _, f := range []string{"keystore", "root.key"} {
		info, err := os.Stat(filepath.Join(string(c.Dir.Node("ap-south-1/2")), f))
		if must(t, err); info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", f, info.Mode())
		}
	}

	c, err = operate.Open(string(c.Dir), program(t), t.Logf)
	must(t, err)
	up(t, c)
	wantError(t, again(func(o *operate.Options) { o.Regions = append(o.Regions, "ap-south-1", "sa-east-1") }), operate.ErrUsage, "meridian down")
}

// testNewerPIDFile checks that a PID file in a newer format is an error, and is not treated as a
// dead process.
func testNewerPIDFile(t *testing.T) {
	c := prepare(t, options(t))
	for _, path := range []string{c.Dir.SupervisorFile(), c.Dir.GatewayPID()} {
		for i, want := range []error{nil, format.ErrNewer} { // Down removes the stale file, but keeps the newer one
			format := i + 1
			must(t, os.WriteFile(path, fmt.Appendf(nil, `{"format":%d,"pid":%d,"start":"of another form"}`, format, os.Getpid()), 0o644))
			_, opened := operate.Open(string(c.Dir), c.Program, t.Logf)
			_, prepared := operate.Prepare(string(c.Dir), operate.Options{}, c.Program, t.Logf)
			_, down := operate.Down(t.Context(), string(c.Dir), t.Logf)
			for what, err := range map[string]error{"opened": opened, "brought up": prepared, "brought down": down} {
				if !errors.Is(err, want) || want != nil && !strings.Contains(err.Error(), path) {
					t.Errorf("%s of format %d: %s: %v", path, format, what, err)
				}
			}
		}
		must(t, os.Remove(path))
	}
}
