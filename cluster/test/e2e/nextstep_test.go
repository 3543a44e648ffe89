package e2e

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// followNextStep pastes the last step that `status` prints into a shell, and checks that no problem remains.
func (c *cluster) followNextStep(t *testing.T) {
	t.Helper()
	_, step, _ := strings.Cut(c.do(t, "status"), "\nnext: ")
	shell := exec.CommandContext(t.Context(), "bash", "-c", step)
	shell.Env = cleanEnv()
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", step, err, out)
	}
	kmstest.Eventually(t, "no problem remains after "+step, func() error {
		if problems := c.status(t).Diagnosis; len(problems) > 0 {
			return fmt.Errorf("%+v", problems)
		}
		return nil
	})
}

func TestNextStepResumesGateway(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	for name, launch := range map[string]func(*testing.T) *cluster{
		"up": func(t *testing.T) *cluster { return start(t, regions()[:1], 1) },
		"serve": func(t *testing.T) *cluster {
			sizetest.Slow(t) // each command first waits for the server
			return &serve(t).cluster
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := launch(t)
			pid := c.status(t).GatewayPID
			ok(t, syscall.Kill(pid, syscall.SIGSTOP))
			kmstest.Eventually(t, "the gateway is suspended", func() error {
				if p, _ := process.Inspect(pid); !p.Paused {
					return fmt.Errorf("process %d runs", pid)
				}
				return nil
			})

			if out, err := c.run("doctor"); err == nil {
				t.Errorf("doctor found no serious problem:\n%s", out)
			}
			c.followNextStep(t)
			if got := c.status(t).GatewayPID; got != pid {
				t.Errorf("the gateway is now process %d, want still %d", got, pid)
			}
		})
	}
}

func TestStatusNamesTakenPort(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	c := start(t, regions()[:1], 1)
	file, err := layout.ReadCluster(layout.Dir(c.data))
	ok(t, err)
	node := file.Regions[0].Nodes[0]
	for _, addr := range []string{node.KMS, node.Internal, node.NATS} {
		c.do(t, "down")
		other, err := net.Listen("tcp", addr)
		ok(t, err)
		out, err := c.run("up", "--detach")
		if text := fmt.Sprint(out, err); strings.Contains(text, "accept-data-loss") {
			t.Errorf("up suggests a recovery for the taken address %s:\n%s", addr, text)
		}
		if text := c.do(t, "status"); !strings.Contains(text, addr+" was taken") {
			t.Errorf("status does not name the taken address %s:\n%s", addr, text)
		}
		ok(t, other.Close())
		c.followNextStep(t)
	}
}
