package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestRulesAndOutagesOutlastACrashOfTheGateway(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	c.do(t, "rule", "add", "error", "--operation", "ListKeys")
	stopURL := "http://" + c.gatewayAddr() + "/_meridian/v1/regions/" + west + "/stop"
	resp, err := httpClient.Post(stopURL, "application/json", nil)
	ok(t, err)
	ok(t, resp.Body.Close())
	if resp.StatusCode != http.StatusNoContent {
		t.Fatalf("stopping the Region gave %s", resp.Status)
	}

	crashed := c.status(t).GatewayPID
	ok(t, syscall.Kill(crashed, syscall.SIGKILL))
	awaitExits(t, crashed)
	kmstest.Eventually(t, "the next gateway has the rule", func() error {
		list, err := c.run("rule", "list")
		if !strings.Contains(list, "ListKeys") {
			return errors.Join(fmt.Errorf("its rules are %q", list), err)
		}
		return nil
	})
	c.do(t, "heal")
	if left := c.do(t, "faults"); left != "" {
		t.Errorf("after heal, the faults are %q", left)
	}

	c.do(t, "rule", "add", "error", "--operation", "ListKeys")
	c.do(t, "down")
	c.up([]string{east, west}, 1)
	if list := c.do(t, "rule", "list"); strings.Contains(list, "ListKeys") {
		t.Errorf("after down, the rules are %q", list)
	}
}

func TestFollowingVerifyDoesNotPassAnUnreadLog(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	c.do(t, "stop", west)
	verify := exec.CommandContext(t.Context(), program, "verify", "--invariants", "--follow", "--data", c.data)
	verify.Env = cleanEnv()
	notes, err := verify.StderrPipe()
	ok(t, err)
	ok(t, verify.Start())
	_, err = notes.Read(make([]byte, 1)) // it names the stopped Region after its first read
	ok(t, err)

	ok(t, verify.Process.Signal(os.Interrupt))
	_ = verify.Wait() // reports the exit code
	if code := verify.ProcessState.ExitCode(); code != 3 {
		t.Errorf("exit code = %d, want 3", code)
	}
}
