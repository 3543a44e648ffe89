package e2e

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestServeExitsWithItsParent kills a shell that has started a server, and closes the server's output
// as the death of a test runner does. The shell is not reaped, so its process ID remains in use.
func TestServeExitsWithItsParent(t *testing.T) {
	skipIfShort(t)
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
