package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestDiskFails uses strace to make the leader's disk syscalls fail, or report success without
// running. On an error the node must exit with the storage exit code while the Region stays
// available. No key may be lost after the node is restarted or replaced.
func TestDiskFails(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	sizetest.Needs(t, "strace")
	t.Parallel()
	c := start(t, []string{east}, nodes)
	for _, f := range []struct{ what, calls, inject, cure string }{
		{"a failed sync", "fsync,fdatasync", ":error=EIO", "start"},
		{"a full disk", "pwrite64", ":error=ENOSPC", "replace"},
		{"lying syncs", "fsync,fdatasync", ":retval=0", "start"},
	} {
		var skipped bool
		passed := t.Run(f.what, func(t *testing.T) {
			defer func() { skipped = t.Skipped() }()
			victim := c.leader(t, east)
			was, before := c.nodeOf(t, victim), c.retryingClient(east).Make(false)
			detach := injectSyscallFault(t, was.PID, f.calls, f.inject)
			during := c.retryingClient(east).Make(false) // may be served by the next leader
			if strings.Contains(f.inject, "error") {
				kmstest.Eventually(t, victim+" exits with code 3", func() error {
					if n := c.nodeOf(t, victim); n.ExitCode == nil || *n.ExitCode != 3 || n.ExitReason != "storage" {
						return fmt.Errorf("node state is %s", n.State)
					}
					return nil
				})
				detach()
			} else {
				detach()
				c.do(t, "kill", victim)
			}
			c.do(t, f.cure, victim)
			if is := c.nodeOf(t, victim); (is.ID != was.ID) != (f.cure == "replace") {
				t.Errorf("after %s, %s has ID %s; previous ID %s", f.cure, victim, is.ID, was.ID)
			}
			for _, key := range []string{before, during} {
				if _, err := c.clientAt(east, c.node(east, layout.NodeNumber(victim)), 1).Trying(testkit.ElectionAttempts).Describe(key); err != nil {
					t.Errorf("key %s at %s after it came back: %v", key, victim, err)
				}
			}
		})
		if skipped {
			t.Skip("strace cannot attach to the node")
		}
		if !passed {
			break // a node may be down, so later cases would fail for the wrong reason
		}
	}
	c.verify(t)
}

// injectSyscallFault attaches strace to a process with a fault injection rule, and returns once all
// threads are attached.
func injectSyscallFault(t *testing.T, pid int, calls, inject string) (detach func()) {
	t.Helper()
	cmd := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+calls, "-e", "inject="+calls+inject, "-p", strconv.Itoa(pid))
	message, err := cmd.StderrPipe()
	ok(t, err)
	ok(t, cmd.Start())
	detach = func() {
		_ = cmd.Process.Signal(os.Interrupt) // strace may already have exited with its target
		_ = cmd.Wait()
	}
	line, err := bufio.NewReader(message).ReadString('\n')
	if err != nil || !strings.Contains(line, "attached") {
		detach()
		t.Skipf("strace cannot attach here: %s", strings.TrimSpace(line))
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return detach
}

// TestFailedStartIsDiagnosed checks that status gives the exit code of a node that `meridian start`
// could not start. That node is no child of the supervisor, so it must record the code itself.
func TestFailedStartIsDiagnosed(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east}, 1)
	name := east + "/1"
	c.do(t, "stop", name)
	ok(t, os.Remove(layout.Dir(c.data).Node(name).Keystore()))
	if out, err := c.run("start", name); err == nil {
		t.Fatalf("%s started without its key ring: %s", name, out)
	}
	if n := c.nodeOf(t, name); n.ExitCode == nil || *n.ExitCode != 6 || n.ExitReason != "lost" {
		t.Errorf("got status %+v, want exit code 6 and the reason lost", n)
	}
}
