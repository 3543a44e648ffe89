package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
)

// The node is continued by a bare signal, so no request tells it what it has missed.
func TestContinuedNodeObeysMissedFaults(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const name = east + "/1"
	c := start(t, []string{east, west}, 1)
	pid := c.nodeOf(t, name).PID
	c.do(t, "pause", name)
	c.do(t, "partition", east, west)
	c.do(t, "sync", "pause", east)
	ok(t, syscall.Kill(pid, syscall.SIGCONT))

	admin, err := adminapi.Connect(nil, layout.Dir(c.data), name)
	ok(t, err)
	status, err := admin.Status(t.Context())
	ok(t, err)
	if status.FaultVersion != 1 {
		t.Errorf("the node uses version %d of the faults, want 1", status.FaultVersion)
	}
	version, err := admin.SetReplicationSettings(t.Context(), replication.Settings{Format: replication.SettingsFormat})
	ok(t, err)
	if version == 0 {
		t.Error("the node uses the replication settings from before its pause")
	}
}

// A write to a node's directory would block while its disk hangs.
func TestFaultsMarkOnlyPausedNodes(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	c.do(t, "stop", west)
	readMarks := func() (marks string) {
		for _, region := range []string{east, west} {
			mark, err := os.ReadFile(filepath.Join(c.data, region, "1", "faults.mark"))
			ok(t, err)
			marks += string(mark)
		}
		return marks
	}

	before := readMarks()
	c.do(t, "partition", east, west)
	c.do(t, "sync", "pause", east)
	if readMarks() != before {
		t.Error("a fault wrote the mark of a running or a stopped node")
	}
}

func awaitExits(t *testing.T, pids ...int) {
	t.Helper()
	kmstest.Eventually(t, "the processes exit", func() error {
		for _, pid := range pids {
			if p, alive := process.Inspect(pid); alive {
				return fmt.Errorf("process %d remains: %q", pid, p.Args)
			}
		}
		return nil
	})
}

// The files change without a request to the node, as they do while its machine is unreachable.
func TestRemoteNodeObeysSyncedFaults(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const name, version = east + "/2", 7
	c := startSingleNode(t)
	c.invite(t, &cluster{data: filepath.Join(t.TempDir(), "there")}, name)
	dir := layout.Dir(c.data)
	settings := replication.Settings{Format: replication.SettingsFormat, Version: version}
	ok(t, layout.WriteFile(dir.ReplicationFile(), settings, 0o644))
	ok(t, layout.WriteFile(dir.FaultsFile(), fault.Table{Format: fault.Format, Version: version}, 0o644))

	admin, err := adminapi.Connect(nil, dir, name)
	ok(t, err)
	kmstest.Eventually(t, "the node uses the faults", func() error {
		got, err := admin.SetFaults(t.Context(), fault.Table{Format: fault.Format})
		if err == nil && got != version {
			return fmt.Errorf("it uses version %d", got)
		}
		return err
	})
	kmstest.Eventually(t, "the node uses the replication settings", func() error {
		got, err := admin.SetReplicationSettings(t.Context(), replication.Settings{Format: replication.SettingsFormat})
		if err == nil && got != version {
			return fmt.Errorf("it uses version %d", got)
		}
		return err
	})
}

func TestPausedRemoteNodeFollowsItsDirectory(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const name = east + "/2"
	c := startSingleNode(t)
	remote := c.invite(t, &cluster{data: filepath.Join(t.TempDir(), "there")}, name)
	c.do(t, "pause", name)
	c.do(t, "partition", name, east)
	kmstest.Eventually(t, "the paused node has the faults", func() error {
		_, err := os.Stat(layout.Dir(remote.data).FaultsFile())
		return err
	})
	ok(t, os.Rename(remote.data, remote.data+".gone"))
	awaitExits(t, remote.cmd.Process.Pid)
}

func TestReplacedDirectoryEndsOnlyItsProcesses(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const name = east + "/1"
	old := start(t, []string{east}, 1)
	old.do(t, "restart", name) // it is no longer the supervisor's child
	status, node := old.status(t), old.nodeOf(t, name).PID
	old.do(t, "pause", name)

	// The old processes notice nothing until the new cluster runs.
	ok(t, syscall.Kill(status.SupervisorPID, syscall.SIGSTOP))
	ok(t, syscall.Kill(status.GatewayPID, syscall.SIGSTOP))
	ok(t, os.RemoveAll(old.data))
	next := newCluster(t, 1, 1)
	next.data = old.data
	next.up([]string{east}, 1)
	ok(t, syscall.Kill(status.SupervisorPID, syscall.SIGCONT))

	awaitExits(t, status.SupervisorPID, status.GatewayPID, node)
	if n := process.CountAlive(layout.Dir(next.data)); n != 3 {
		t.Errorf("the new cluster has %d processes, want 3", n)
	}
}

// startChaos runs `meridian chaos` until its first fault begins, and then closes its output. It returns the directory
// of the run's temporary files.
func startChaos(t *testing.T, schedule string, flags ...string) (cmd *exec.Cmd, temp string) {
	t.Helper()
	skipIfShort(t)
	faults, temp := filepath.Join(t.TempDir(), "faults.txt"), t.TempDir()
	ok(t, os.WriteFile(faults, []byte(schedule), 0o600))
	cmd = exec.CommandContext(t.Context(), program, "chaos", "--for=20m", "--clients=1", "--schedule", faults)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(cleanEnv(), "TMPDIR="+temp)
	output, err := cmd.StdoutPipe()
	ok(t, err)
	defer output.Close()
	cmd.Stderr = cmd.Stdout
	ok(t, cmd.Start())
	for lines := bufio.NewScanner(output); lines.Scan(); {
		t.Log(lines.Text())
		if strings.Contains(lines.Text(), "begun") {
			return cmd, temp
		}
	}
	t.Fatalf("no fault began: %v", cmd.Wait())
	return nil, ""
}

func awaitEmpty(t *testing.T, dir string) {
	t.Helper()
	kmstest.Eventually(t, "the temporary files are deleted", func() error {
		left, err := os.ReadDir(dir)
		if len(left) > 0 {
			return fmt.Errorf("%v remain", left)
		}
		return err
	})
}

func TestChaosCleansUpAfterSignal(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		report := filepath.Join(t.TempDir(), "report.html")
		cmd, temp := startChaos(t, "0.5s delay us-east-1 eu-west-1 --latency 1ms --for 10m",
			"--regions", east+","+west, "--nodes=1", "--report", report)
		dirs, _ := filepath.Glob(filepath.Join(temp, "*", "cluster"))
		if len(dirs) != 1 {
			t.Fatalf("got the clusters %q, want one", dirs)
		}
		supervisor := process.Supervisor(layout.Dir(dirs[0])).Holder()
		ok(t, cmd.Process.Signal(signal))
		_ = cmd.Wait() // an interrupted run does not succeed

		awaitExits(t, supervisor)
		awaitEmpty(t, temp)
		if _, err := os.Stat(report); err != nil && signal == syscall.SIGINT {
			t.Errorf("no report after Ctrl-C: %v", err)
		}
	}
}

// The data directory has the name of a temporary cluster's, relative to the run's working directory.
func TestChaosOnRunningClusterNeedsNoTemporaryDirectory(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	c := newCluster(t, 1, 1)
	c.data = filepath.Join(dir, "cluster")
	c.up([]string{east}, 1)

	cmd := exec.CommandContext(t.Context(), program,
		"chaos", "--running", "--data", c.data, "--for=1s", "--clients=1", "--record=run.jsonl")
	cmd.Dir = dir
	cmd.Env = append(cleanEnv(), "TMPDIR="+filepath.Join(dir, "absent"))
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
	if !process.Supervisor(layout.Dir(c.data)).Alive() {
		t.Error("the run stopped the user's cluster")
	}
}

func TestKilledChaosRestoresRunningCluster(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := newCluster(t, 2, 2)
	c.up([]string{east, west}, 1)
	before := c.do(t, "faults")
	cmd, temp := startChaos(t, `
		0s add us-east-1 --for 10m
		0s pause eu-west-1/1 --for 10m
		0s partition us-east-1 eu-west-1 --for 10m
	`, "--running", "--data", c.data)
	kmstest.Eventually(t, "the faults are active", func() error {
		faults := c.do(t, "faults")
		added := process.Node(layout.Dir(c.data), east+"/2").Alive()
		if !added || !strings.Contains(faults, "partition") || !strings.Contains(faults, "paused") {
			return fmt.Errorf("node added: %v; faults: %s", added, faults)
		}
		return nil
	})
	ok(t, cmd.Process.Kill())
	_ = cmd.Wait() // reports the signal

	awaitEmpty(t, temp)
	if after := c.do(t, "faults"); after != before {
		t.Errorf("faults remain:\n%s", after)
	}
	if n := len(c.region(t, east).Nodes); n != 1 {
		t.Errorf("%s has %d nodes, want 1", east, n)
	}
}

func TestKilledChaosKeepsTheUsersNode(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := newCluster(t, 1, 3)
	c.up([]string{east}, 2)
	cmd, temp := startChaos(t, "0s delay us-east-1/1 us-east-1/2 --latency 1ms --for 10m",
		"--running", "--data", c.data)
	c.do(t, "add", east)
	ok(t, cmd.Process.Kill())
	_ = cmd.Wait() // reports the signal

	awaitEmpty(t, temp)
	if n := len(c.region(t, east).Nodes); n != 3 {
		t.Errorf("%s has %d nodes, want 3", east, n)
	}
}

func TestKilledChaosLeavesTheNextClusterAlone(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east}, 1)
	cmd, temp := startChaos(t, "0s throttle --for 10m", "--running", "--data", c.data)
	ok(t, cmd.Process.Signal(syscall.SIGSTOP))
	ok(t, c.purge())
	c.up([]string{east}, 1, "--lag=aws-like")
	before := c.do(t, "faults")
	ok(t, cmd.Process.Kill())
	_ = cmd.Wait() // reports the signal

	awaitEmpty(t, temp)
	if after := c.do(t, "faults"); after != before {
		t.Errorf("the faults are %q, want %q", after, before)
	}
}

// The run is killed as soon as the evicted node has exited, which is usually before its replacement exists.
func TestKilledChaosCompletesReplacement(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const name = east + "/2"
	c := start(t, []string{east}, 2)
	pid := c.nodeOf(t, name).PID
	cmd, temp := startChaos(t, "0s replace "+name, "--running", "--data", c.data)
	awaitExits(t, pid)
	ok(t, cmd.Process.Kill())
	_ = cmd.Wait() // reports the signal

	awaitEmpty(t, temp)
	c.awaitReady(t, name)
}

func TestForegroundUpSeedsAfterHeal(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east}, 2)
	c.do(t, "partition", east, east)
	c.do(t, "down")
	seeds := filepath.Join(t.TempDir(), "seeds.yaml")
	ok(t, os.WriteFile(seeds, []byte(oneKey), 0o600))
	up := c.startUntil(t, "cannot elect a leader", "up", "--seed-file", seeds)

	c.do(t, "heal")
	kmstest.Eventually(t, "the seed file's key exists", func() error {
		_, err := c.run("describe", seededKey)
		return err
	})
	c.do(t, "down")
	ok(t, up.Wait())
}

func TestForegroundServeEndsWithItsDirectory(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := newCluster(t, 1, 1)
	server := c.startUntil(t, "Ready.", "serve", "--regions", east, "--port", fmt.Sprint(c.port))
	ok(t, os.Rename(c.data, filepath.Join(t.TempDir(), "moved")))
	awaitExits(t, server.Process.Pid)
	if code := exitCode(t, server.Wait()); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestFollowingVerifyEndsWithItsReader(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	c.do(t, "stop", west)
	verify := c.startUntil(t, west, "verify", "--invariants", "--follow")
	c.do(t, "stop", east) // gives it something more to print
	awaitExits(t, verify.Process.Pid)
	_ = verify.Wait() // reports the signal
}

// startUntil runs a meridian command until it prints text to standard error, and then closes that pipe.
func (c *cluster) startUntil(t *testing.T, text string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, append(args, "--data", c.data)...)
	cmd.Env = cleanEnv()
	output, err := cmd.StderrPipe()
	ok(t, err)
	defer output.Close()
	ok(t, cmd.Start())
	for lines := bufio.NewScanner(output); lines.Scan(); {
		t.Log(lines.Text())
		if strings.Contains(lines.Text(), text) {
			return cmd
		}
	}
	t.Fatalf("meridian %s did not print %q: %v", args[0], text, cmd.Wait())
	return nil
}
