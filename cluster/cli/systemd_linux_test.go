package cli

import (
	"bufio"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/test/clustertest"
)

// unitSetting returns the values of a setting of the shipped systemd unit, separated by spaces.
func unitSetting(t *testing.T, name string) string {
	t.Helper()
	unit, err := os.ReadFile("../../cluster/deploy/meridian.service")
	if err != nil {
		t.Fatal(err)
	}
	var values []string
	for line := range strings.Lines(string(unit)) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			values = append(values, strings.TrimSpace(value))
		}
	}
	return strings.Join(values, " ")
}

// TestUnitRestartsCrashedNode crashes a node with SIGABRT, which the Go runtime handles like a panic.
func TestUnitRestartsCrashedNode(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	port := strconv.Itoa(clustertest.FreePort(t, 1, 1))
	for _, args := range [][]string{{"up", "--detach", "--regions", "us-east-1", "--nodes", "1", "--port", port}, {"down"}} {
		if out, err := exec.Command("meridian", append(args, "--data", data)...).CombinedOutput(); err != nil {
			t.Errorf("meridian %s: %v\n%s", args[0], err, out) // continue, so that down cleans up
		}
	}
	node := exec.CommandContext(t.Context(), "meridian", "node", "--name", "us-east-1/1", "--data", data)
	node.Env = append(os.Environ(), "GOTRACEBACK=single") // the runtime's default
	stderr, err := node.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		log.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), "node started") {
			if err := node.Process.Signal(syscall.SIGABRT); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := node.Wait(); err == nil || !strings.Contains(log.String(), "SIGABRT") {
		t.Fatalf("the node did not crash: %v\n%s", err, &log)
	}
	status := strconv.Itoa(node.ProcessState.ExitCode())
	if unitSetting(t, "Restart") != "always" || slices.Contains(strings.Fields(unitSetting(t, "RestartPreventExitStatus")), status) {
		t.Errorf("the unit does not restart a node that crashes with exit status %s", status)
	}
}

// TestUnitKeepsProcessesVisible runs a cluster as an unprivileged user, with /proc mounted as systemd
// mounts it for the unit. Meridian finds its processes in /proc, and hidepid hides non-dumpable ones.
func TestUnitKeepsProcessesVisible(t *testing.T) {
	unshare := func(args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "unshare", append([]string{"--mount", "--pid", "--fork", "--kill-child"}, args...)...)
	}
	const asNobody = "setpriv --reuid 65534 --regid 65534 --clear-groups --no-new-privs"
	if out, err := unshare("sh", "-c", "mount -t proc proc /proc && "+asNobody+" true").CombinedOutput(); err != nil {
		t.Skipf("needs root, unshare and setpriv: %v: %s", err, out)
	}
	program, err := exec.LookPath("meridian")
	if err != nil {
		t.Fatal(err)
	}
	hidepid := strings.Replace(cmp.Or(unitSetting(t, "ProtectProc"), "default"), "default", "off", 1)
	// The private /tmp and all processes disappear with the namespaces.
	const script = `
		exec 3<"$1"
		mount -t proc -o "hidepid=$2" proc /proc
		mount -t tmpfs tmpfs /tmp
		cat <&3 >/tmp/meridian
		chmod 755 /tmp/meridian
		cd /tmp
		export HOME=/tmp TMPDIR=/tmp
		` + asNobody + ` ./meridian up --detach --regions us-east-1 --nodes 1 --port "$3" --data /tmp/data
		` + asNobody + ` ./meridian status -o json --data /tmp/data`
	port := strconv.Itoa(clustertest.FreePort(t, 1, 1))
	out, err := unshare("sh", "-ec", script, "sh", program, hidepid, port).CombinedOutput()
	if err != nil || !regexp.MustCompile(`"frontPid": [1-9]`).Match(out) {
		t.Errorf("with hidepid=%s, status does not find the gateway's process: %v\n%s", hidepid, err, out)
	}
}
