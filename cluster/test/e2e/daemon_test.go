package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// forEachServer runs a subtest for each way to run a cluster of one node. args lacks only --data.
func forEachServer(t *testing.T, test func(t *testing.T, c *cluster, args []string)) {
	skipIfShort(t)
	t.Parallel()
	for name, args := range map[string][]string{
		"serve":     {"serve"},
		"up":        {"up", "--nodes=1"},
		"exit-with": {"up", "--nodes=1", "--exit-with", strconv.Itoa(os.Getpid())},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, 1)
			test(t, c, append(args, "--regions", east, "--port", strconv.Itoa(c.port)))
		})
	}
}

// shell returns a command that runs script, in which "$@" is a meridian command against the cluster.
func (c *cluster) shell(script string, args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", script, "sh", program, "--data", c.data}, args...)...)
	cmd.Env = cleanEnv()
	return cmd
}

// wantFailure runs a meridian command, and requires that it exits with 1 and an error that contains text.
func (c *cluster) wantFailure(t *testing.T, text string, args ...string) {
	t.Helper()
	_, err := c.run(args...)
	exit, exited := errors.AsType[*exec.ExitError](err)
	if !exited || exit.ExitCode() != 1 || !strings.Contains(err.Error(), text) {
		t.Fatalf("meridian %s: got %v, want exit code 1 and %q", args[0], err, text)
	}
}

const (
	seededKey = "11111111-2222-4333-8444-555555555555"
	oneKey    = "keys: [{keyId: " + seededKey + "}]"
)

func TestDetachedClusterHoldsNoDescriptor(t *testing.T) {
	sizetest.Slow(t)
	forEachServer(t, func(t *testing.T, c *cluster, args []string) {
		lockPath := filepath.Join(t.TempDir(), "lock")
		lock, err := os.Create(lockPath)
		ok(t, err)
		ok(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
		run := func(script string, args ...string) {
			cmd := c.shell(script, args...)
			cmd.Stdin = lock
			cmd.ExtraFiles = []*os.File{1: lock, 60: lock}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		run(`echo '`+oneKey+`' | "$@" --detach --seed-file /dev/fd/3 3<&0 <&4`, args...)
		run(`"$@"`, "restart", east)
		ok(t, lock.Close())

		if keys := c.do(t, "keys"); !strings.Contains(keys, seededKey) {
			t.Errorf("the key of the piped seed file is missing:\n%s", keys)
		}
		again, err := os.Open(lockPath)
		ok(t, err)
		defer again.Close()
		kmstest.Eventually(t, "the lock is free", func() error { // another test's fork may briefly share it
			return syscall.Flock(int(again.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		})
	})
}

// The server's first line of output already finds the pipe closed.
func TestServerOutlivesTerminalAndReader(t *testing.T) {
	sizetest.Slow(t)
	forEachServer(t, func(t *testing.T, c *cluster, args []string) {
		reader, writer, err := os.Pipe()
		ok(t, err)
		ok(t, reader.Close())
		defer writer.Close()
		server := c.shell(`exec nohup "$@"`, args...)
		server.Stdout, server.Stderr = writer, writer
		ok(t, server.Start())
		exited := make(chan error, 1)
		go func() { exited <- server.Wait() }()
		checkRunning := func() {
			select {
			case err := <-exited:
				t.Fatalf("the server exited: %v", err)
			default:
			}
		}

		kmstest.Eventually(t, "the server responds", func() error {
			checkRunning()
			if !process.Gateway(layout.Dir(c.data)).Alive() {
				return errors.New("it has no gateway")
			}
			_, err := c.run("lag", "--wait-converged")
			return err
		})
		ok(t, server.Process.Signal(syscall.SIGHUP))
		c.do(t, "restart", east)
		c.retryingClient(east).Make(false)
		checkRunning()

		c.do(t, "down")
		ok(t, <-exited)
	})
}

func TestOtherCommandEndsQuietlyWithItsReader(t *testing.T) {
	skipIfShort(t)
	reader, writer, err := os.Pipe()
	ok(t, err)
	ok(t, reader.Close())
	defer writer.Close()
	cmd := exec.Command(program, "commands")
	cmd.Stdout = writer
	_ = cmd.Run() // reports the signal
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGPIPE {
		t.Errorf("the command ended with %v, want SIGPIPE", cmd.ProcessState)
	}
}

func TestCheckKeepsExitCodeWithoutReader(t *testing.T) {
	skipIfShort(t)
	reader, writer, err := os.Pipe()
	ok(t, err)
	ok(t, reader.Close())
	defer writer.Close()
	cmd := exec.Command(program, "check", "../released/testdata/dd8f8557/run.jsonl")
	cmd.Stdout = writer
	if err := cmd.Run(); err != nil {
		t.Errorf("the check of a good recording ended with %v, want exit code 0", err)
	}
}

func TestFailingGatewayIsReported(t *testing.T) {
	sizetest.Slow(t)
	forEachServer(t, func(t *testing.T, c *cluster, args []string) {
		const host, cause = "127.0.0.2", "address already in use"
		taken, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(c.port)))
		if err != nil {
			t.Skipf("only Linux has this loopback address: %v", err)
		}
		defer taken.Close()
		args = append(args, "--detach", "--listen", host)

		c.wantFailure(t, cause, args...)
		c.do(t, "down")
		c.wantFailedGateway(t, cause)

		ok(t, taken.Close())
		c.do(t, args...)
		if advice := c.status(t).Diagnosis; len(advice) > 0 {
			t.Errorf("after a successful start, status reports %+v", advice)
		}
	})
}

func TestDeletedBinaryIsReported(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := newCluster(t, 1, 1)
	c.binary = filepath.Join(t.TempDir(), "meridian")
	ok(t, exec.Command("cp", program, c.binary).Run())
	c.up([]string{east}, 1)
	ok(t, os.Remove(c.binary))
	c.binary = ""
	ok(t, syscall.Kill(c.status(t).GatewayPID, syscall.SIGKILL))

	const cause = "binary is gone"
	c.wantFailure(t, cause, "up", "--detach")
	c.wantFailedGateway(t, cause)

	c.do(t, "down")
	if failed := c.status(t).FailedProcess; failed != "" {
		t.Errorf("status still blames the %s after the supervisor has stopped", failed)
	}
}

// The node's directory is a link to a disk that is not mounted, so the supervisor cannot create its process.
func TestUnstartedNodeIsReported(t *testing.T) {
	sizetest.Slow(t)
	forEachServer(t, func(t *testing.T, c *cluster, args []string) {
		args = append(args, "--detach")
		c.do(t, args...)
		c.do(t, "down")
		dir := string(layout.Dir(c.data).Node(east + "/1"))
		disk := filepath.Join(t.TempDir(), "disk")
		ok(t, os.Rename(dir, disk+".unmounted"))
		ok(t, os.Symlink(disk, dir))

		c.wantFailure(t, dir, args...)
		c.do(t, "down")

		ok(t, os.Rename(disk+".unmounted", disk))
		c.do(t, args...)
	})
}

// wantFailedGateway requires that the diagnosing commands name the cause, and do not advise another start.
func (c *cluster) wantFailedGateway(t *testing.T, cause string) {
	t.Helper()
	for _, command := range []string{"status", "doctor", "logs", "logs gateway"} {
		out, _ := c.run(strings.Fields(command)...) // doctor may exit with 1
		if !strings.Contains(out, cause) {
			t.Errorf("%s does not report %q:\n%s", command, cause, out)
		}
		if strings.Contains(out, "up --detach") {
			t.Errorf("%s advises the command that has failed:\n%s", command, out)
		}
	}
}

func TestMountedNodeIsLeftAlone(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root may mount")
	}
	const name = east + "/2"
	c := start(t, []string{east}, 2)
	dir := string(layout.Dir(c.data).Node(name))
	if out, err := exec.Command("mount", "--bind", dir, dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount: %v: %s", err, out)
	}
	t.Cleanup(func() { ok(t, exec.Command("umount", "--lazy", dir).Run()) })
	before := c.nodeOf(t, name)

	const rejection = "is a mount point"
	c.wantFailure(t, rejection, "replace", name, "--force")
	c.wantFailure(t, rejection, "remove", name)
	c.wantFailure(t, rejection, "remove", name, "--purge")
	if after := c.nodeOf(t, name); after.PID != before.PID {
		t.Errorf("the node runs as process %d, want %d", after.PID, before.PID)
	}

	c.wantFailure(t, rejection, "down", "--purge")
	if n := process.CountAlive(layout.Dir(c.data)); n != 0 {
		t.Errorf("%d processes run after a refused purge, want none, so that the disk can be unmounted", n)
	}
	c.wantFailure(t, rejection, "recover-region", east, "--accept-data-loss", "--force")
	c.do(t, "up", "--detach")
	if after := c.nodeOf(t, name); after.ID != before.ID || !after.Ready {
		t.Errorf("the node is now %+v, want it ready with the ID %s", after, before.ID)
	}
}

func TestStopWithoutPermission(t *testing.T) {
	sizetest.Slow(t)
	forEachServer(t, func(t *testing.T, c *cluster, args []string) {
		const nobody = 65534
		asNobody := &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		probe := exec.Command("true")
		probe.SysProcAttr = asNobody
		if err := probe.Run(); err != nil {
			t.Skipf("needs root's privileges to run a process as another user: %v", err)
		}

		// The user owns the data directory, and may therefore delete root's PID files.
		home, err := os.MkdirTemp("", "meridian-user-")
		ok(t, err)
		defer os.RemoveAll(home)
		binary := filepath.Join(home, "meridian")
		ok(t, exec.Command("cp", program, binary).Run())
		c.data = filepath.Join(home, "data")
		c.do(t, append(args, "--detach")...)
		defer func() { ok(t, c.purge()) }()
		ok(t, exec.Command("chown", "-R", fmt.Sprint(nobody), home).Run())

		wantRejected := func(want string, args ...string) {
			t.Helper()
			cmd := exec.Command(binary, append(args, "--data", c.data)...)
			cmd.Dir = home
			cmd.Env = cleanEnv()
			cmd.SysProcAttr = asNobody
			if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
				t.Errorf("meridian %s: got %v, want %q:\n%s", args[0], err, want, out)
			}
		}
		dir := layout.Dir(c.data)
		wantRejected("no permission to stop the supervisor", "down")
		if args[0] == "up" { // serve stops its nodes itself
			wantRejected("no permission to stop node", "kill", east)
		}
		if n := process.CountAlive(dir); n != 3 {
			t.Errorf("%d processes can still be found, want 3", n)
		}

		c.do(t, "down")
		ok(t, os.Chmod(filepath.Join(c.data, east), 0))
		wantRejected("cannot tell whether node", "down")
	})
}
