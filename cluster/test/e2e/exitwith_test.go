package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestServeExitsWithItsParent kills a shell that has started a server, and closes the server's output
// as the death of a test runner does. The shell is not reaped, so its process ID remains in use.
func TestServeExitsWithItsParent(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const script = `"$0" serve --port 0 --regions us-east-1 --log-level info -o json --exit-with $$ & wait`
	shell := exec.Command("sh", "-c", script, program)
	stderr, err := shell.StderrPipe()
	ok(t, err)
	go func() { _, _ = io.Copy(io.Discard, stderr) }()
	dir := startUntilReady(t, shell)

	ok(t, stderr.Close())
	ok(t, shell.Process.Kill())
	awaitRemoval(t, dir)
}

func TestServeExitsWithAnotherProcess(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	owner := exec.CommandContext(t.Context(), "sleep", "3600")
	ok(t, owner.Start())
	pid := strconv.Itoa(owner.Process.Pid)
	server := exec.Command(program, "serve", "--port", "0", "--regions", "us-east-1", "-o", "json", "--exit-with", pid)
	dir := startUntilReady(t, server)

	ok(t, owner.Process.Kill())
	_ = owner.Wait() // reports the signal
	awaitRemoval(t, dir)
	ok(t, server.Wait())
}

// startUntilReady starts a command that runs `serve -o json`, and returns the server's data directory.
func startUntilReady(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Env = cleanEnv()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdout, err := cmd.StdoutPipe()
	ok(t, err)
	ok(t, cmd.Start())
	t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait() // reports the signal
		}
	})
	var ready struct{ Folder string }
	ok(t, json.NewDecoder(stdout).Decode(&ready))
	_, err = os.Stat(ready.Folder)
	ok(t, err)
	return ready.Folder
}

func awaitRemoval(t *testing.T, dir string) {
	t.Helper()
	kmstest.Eventually(t, "the server has removed "+dir, func() error {
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			return errors.New("it still exists")
		}
		return nil
	})
}

// ownedCluster is a cluster that `up --detach --exit-with` has started.
type ownedCluster struct {
	t       *testing.T
	owner   *exec.Cmd
	workDir string
	dir     layout.Dir
}

func startOwnedCluster(t *testing.T, flags ...string) *ownedCluster {
	t.Helper()
	skipIfShort(t)
	t.Parallel()
	c := &ownedCluster{t: t, owner: exec.CommandContext(t.Context(), "sleep", "3600"), workDir: t.TempDir()}
	ok(t, c.owner.Start())
	t.Cleanup(func() { _ = c.owner.Wait() }) // reports the signal

	up := c.command("up", "--detach", "--regions=us-east-1", "--nodes=1", "-o=json")
	up.Args = append(up.Args, "--exit-with", strconv.Itoa(c.owner.Process.Pid))
	up.Args = append(up.Args, flags...)
	up.Stderr = t.Output()
	out, err := up.Output()
	ok(t, err)
	var ready struct{ Folder layout.Dir }
	ok(t, json.Unmarshal(out, &ready))
	c.dir = ready.Folder
	return c
}

func (c *ownedCluster) command(args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env = cleanEnv()
	cmd.Dir = c.workDir
	return cmd
}

// killOwner leaves the owner a zombie, and waits until the cluster's processes have exited.
func (c *ownedCluster) killOwner() {
	c.t.Helper()
	c.awaitExitAfter(func() {
		ok(c.t, c.owner.Process.Kill())
		if runtime.GOOS != "linux" { // only there are zombies recognized
			_ = c.owner.Wait()
		}
	})
}

func (c *ownedCluster) awaitExitAfter(kill func()) {
	c.t.Helper()
	var pids []int
	for _, role := range append(process.ChildRoles(c.dir), process.Supervisor(c.dir)) {
		pids = append(pids, role.Holder())
	}
	kill()
	kmstest.Eventually(c.t, "the cluster's processes have exited", func() error {
		for _, pid := range pids {
			if info, alive := process.Inspect(pid); alive {
				return fmt.Errorf("%q is still running", info.Args)
			}
		}
		return nil
	})
}

func TestTemporaryClusterEndsWithItsOwner(t *testing.T) {
	sizetest.Slow(t)
	c := startOwnedCluster(t, "--port=0")
	ok(t, c.command("pause", "us-east-1/1", "--data", string(c.dir)).Run())

	c.killOwner()
	if _, err := os.Stat(filepath.Dir(string(c.dir))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the temporary directory returned %v, want it deleted", err)
	}
}

func TestTemporaryClusterEndsWithItsSupervisor(t *testing.T) {
	sizetest.Slow(t)
	c := startOwnedCluster(t, "--port=0")
	ok(t, c.command("pause", "us-east-1/1", "--data", string(c.dir)).Run())
	supervisor, running := process.Supervisor(c.dir).Find()
	if !running {
		t.Fatal("the cluster has no supervisor, want a running one")
	}

	c.awaitExitAfter(func() { ok(t, syscall.Kill(supervisor.PID, syscall.SIGKILL)) })
	awaitRemoval(t, filepath.Dir(string(c.dir)))
}

func TestExitWithKeepsTheGivenDirectory(t *testing.T) {
	sizetest.Slow(t)
	c := startOwnedCluster(t, "--port=0", "--data=kept")
	c.killOwner()
	_, err := layout.ReadCluster(layout.Dir(filepath.Join(c.workDir, "kept")))
	ok(t, err)
}

func TestExitWithKeepsTheDefaultDirectory(t *testing.T) {
	sizetest.Slow(t)
	c := startOwnedCluster(t, "--port", strconv.Itoa(clustertest.FreePort(t, 1, 1)))
	out, _ := c.command("up", "--detach", "--exit-with", strconv.Itoa(os.Getpid())).CombinedOutput()
	if want := "cannot take over the running cluster"; !strings.Contains(string(out), want) {
		t.Errorf("a second up printed %q, want %q", out, want)
	}

	c.killOwner()
	_, err := layout.ReadCluster(layout.Dir(filepath.Join(c.workDir, process.DefaultDataDir)))
	ok(t, err)
}
