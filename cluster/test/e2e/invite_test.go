package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// TestRemoteNode joins a node with a separate data directory to a cluster. The node must vote,
// serve requests, receive identity reloads, pause, resume and restart. After its removal, peers
// must reject its certificate.
func TestRemoteNode(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	coordinator := startSingleNode(t)
	name := layout.NodeName(east, 2)
	remote := coordinator.invite(t, &cluster{data: filepath.Join(t.TempDir(), "there")}, name)

	key := coordinator.client(east).Make(false) // a write needs both nodes for quorum
	blob := coordinator.client(east).Seal(key, "over there")
	coordinator.clientAt(east, coordinator.node(east, 2), 5).Opens(blob, "over there")
	coordinator.do(t, "pause", name)
	if got := coordinator.do(t, "status"); !strings.Contains(got, "paused") {
		t.Errorf("a node that was paused from here is shown as\n%s", got)
	}
	coordinator.do(t, "resume", name)
	coordinator.awaitReady(t, name)
	if got := coordinator.do(t, "audit"); !strings.Contains(got, name) {
		t.Errorf("audit log has no requests from the remote node:\n%s", got)
	}
	if got := coordinator.do(t, "verify"); !strings.Contains(got, name) {
		t.Errorf("verify did not check the remote node:\n%s", got)
	}
	if got := coordinator.do(t, "logs", name); !strings.Contains(got, "node started") {
		t.Errorf("its log is %q", got)
	}

	callers := filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(callers, []byte("accounts:\n  - id: \"111122223333\"\n"), 0o600))
	var output []struct{ Node, Digest, Error string }
	parse(t, coordinator.do(t, "identity", "reload", callers, "-o", "json"), &output)
	if len(output) != 2 || output[0].Digest == "" || output[0] != (struct{ Node, Digest, Error string }{output[0].Node, output[1].Digest, ""}) {
		t.Errorf("the nodes have different identity files: %+v", output)
	}

	remote.stop(t)
	remote = coordinator.startRemote(t, remote.cluster, "node", "--name", name)
	coordinator.awaitReady(t, name)
	if err := probeTLS(remote.data, name); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a member's certificate was rejected: %v", err)
	}
	coordinator.do(t, "remove", name)
	remote.awaitExit(t)
	kmstest.Eventually(t, "the removed node's certificate is rejected", func() error {
		if err := probeTLS(remote.data, name); err == nil || !strings.Contains(err.Error(), "bad certificate") {
			return fmt.Errorf("certificate not rejected: %w", err)
		}
		return nil
	})
	coordinator.client(east).Make(false)
}

// TestTwoMachines joins a node across two network namespaces, so that neither side can reach the
// other's loopback interface.
func TestTwoMachines(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	first, second := newMachine(t, "a"), newMachine(t, "b")
	link(t, "veth0", first, "10.77.0.1/24", second, "10.77.0.2/24")
	coordinator := startSingleNodeWith(t, first.program, "--listen-peers", "10.77.0.1")
	name := layout.NodeName(east, 2)
	remote := coordinator.invite(t, &cluster{data: filepath.Join(t.TempDir(), "there"), binary: second.program}, name)
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	id := "1234abcd-12ab-34cd-56ef-1234567890ab"
	ok(t, os.WriteFile(keys, []byte("keys:\n  - keyId: "+id+"\n    region: "+east+"\n"), 0o600))
	coordinator.do(t, "up", "--detach", "--seed-file", keys) // seeding a key needs both nodes for quorum
	if got := coordinator.do(t, "status"); !strings.Contains(got, "on 10.77.0.2") {
		t.Errorf("the status does not say where the node is:\n%s", got)
	}

	spare := newMachine(t, "c")
	link(t, "veth1", second, "10.77.1.1/24", spare, "10.77.1.2/24")
	command(t, "ip", "-n", spare.name, "route", "add", "10.77.0.2", "via", "10.77.1.1")
	copied := &cluster{data: filepath.Join(t.TempDir(), "copy"), binary: spare.program}
	command(t, "cp", "-a", coordinator.data, copied.data)
	t.Cleanup(func() { copied.do(t, "down") })
	if _, err := copied.run("up", "--detach"); !strings.Contains(fmt.Sprint(err), "running at 10.77.0.1") {
		t.Errorf("up in a copy of the coordinator: got %v, want an error that names the original", err)
	}
	coordinator.do(t, "remove", name)
	remote.awaitExit(t)
}

// machine is a network namespace and a wrapper script that runs meridian inside it.
type machine struct{ name, program string }

func newMachine(t *testing.T, name string) machine {
	t.Helper()
	m := machine{name: fmt.Sprintf("meridian-%d-%s", os.Getpid(), name), program: filepath.Join(t.TempDir(), "meridian")}
	if out, err := exec.Command("ip", "netns", "add", m.name).CombinedOutput(); err != nil { // even root may lack permission in a container
		t.Skipf("cannot create a network namespace: %v: %s", err, out)
	}
	t.Cleanup(func() { command(t, "ip", "netns", "del", m.name) })
	command(t, "ip", "-n", m.name, "link", "set", "lo", "up")
	writeScript(t, m.program, fmt.Sprintf("#!/bin/sh\nexec ip netns exec %s %s \"$@\"\n", m.name, program))
	return m
}

// link connects two machines through interfaces with the given name and addresses.
func link(t *testing.T, name string, a machine, addrA string, b machine, addrB string) {
	t.Helper()
	command(t, "ip", "link", "add", name, "netns", a.name, "type", "veth", "peer", "name", name, "netns", b.name)
	for m, addr := range map[machine]string{a: addrA, b: addrB} {
		command(t, "ip", "-n", m.name, "addr", "add", addr, "dev", name)
		command(t, "ip", "-n", m.name, "link", "set", name, "up")
	}
}

func command(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

// startSingleNode starts a one-node cluster.
func startSingleNode(t *testing.T) *cluster { return startSingleNodeWith(t, "") }

// startSingleNodeWith starts a one-node cluster with the given binary and `meridian up` flags.
func startSingleNodeWith(t *testing.T, program string, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, 1, 2) // reserve ports for a second node
	c.binary = program
	c.up([]string{east}, 1, flags...)
	return c
}

// remoteNode is a node process that joined from a separate data directory.
type remoteNode struct {
	*cluster
	cmd    *exec.Cmd
	stderr *bytes.Buffer
}

// invite runs `meridian invite` and `meridian join` to add a remote node, which must be assigned
// the given name.
func (c *cluster) invite(t *testing.T, remote *cluster, name string) remoteNode {
	t.Helper()
	invite := exec.Command(cmp.Or(c.binary, program), "invite", east, "--data", c.data)
	invite.Env = append(cleanEnv(), c.env...)
	var progress bytes.Buffer
	invite.Stderr = &progress
	out, err := invite.StdoutPipe()
	ok(t, err)
	ok(t, invite.Start())
	lines := bufio.NewScanner(out)
	lines.Scan()
	token, found := strings.CutPrefix(lines.Text(), "meridian join ")
	if !found {
		_ = invite.Wait()
		t.Fatalf("no token in %q\n%s", lines.Text(), progress.String())
	}
	a := c.startRemote(t, remote, "join", token)
	lines.Scan()
	added, _, _ := strings.Cut(lines.Text(), " ")
	if err := invite.Wait(); err != nil || added != name {
		a.stop(t)
		t.Fatalf("added %q: %v\n%s\non the other machine:\n%s", added, err, progress.String(), a.stderr)
	}
	return a
}

func TestRemoteNodeGetsChangedSettings(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	coordinator := startSingleNode(t)
	name := layout.NodeName(east, 2)
	remote := coordinator.invite(t, &cluster{data: filepath.Join(t.TempDir(), "there")}, name)
	coordinator.wantFailure(t, name, "down", "--purge")

	coordinator.do(t, "down")
	if _, err := coordinator.run("up", "--detach", "--root-key", "passphrase"); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("a new --root-key: got %v, want a refusal that names %s", err, name)
	}
	coordinator.do(t, "up", "--detach", "--log-format", "json")
	kmstest.Eventually(t, "the remote node has started with the new log format", func() error {
		log, err := coordinator.run("logs", name)
		if err == nil && !strings.Contains(log, `"msg":"node started"`) {
			return fmt.Errorf("its log is:\n%s", log)
		}
		return err
	})
	coordinator.awaitReady(t, name)
	if coordinator.region(t, east).Nodes[1].OldSettings {
		t.Error("status still reports old settings")
	}

	remote.stop(t)
}

func TestRemoteNodeDoesNotRestartSealed(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	passphrase := []string{rootlock.PassphraseVariable + "=correct horse battery staple"}
	coordinator := newCluster(t, 1, 2)
	coordinator.env = passphrase
	coordinator.up([]string{east}, 1, "--root-key", "passphrase")
	name := layout.NodeName(east, 2)
	joiner := &cluster{data: filepath.Join(t.TempDir(), "there"), env: passphrase}
	coordinator.invite(t, joiner, name).stop(t)

	remote := coordinator.startRemote(t, &cluster{data: joiner.data}, "node", "--name", name)
	kmstest.Eventually(t, "the remote node is sealed", func() error {
		_, err := os.Stat(layout.Dir(joiner.data).Node(name).Sealed())
		return err
	})
	joiner.do(t, "unseal", name)
	coordinator.awaitReady(t, name)

	coordinator.do(t, "down")
	coordinator.do(t, "up", "--detach", "--log-format", "json")
	coordinator.awaitReady(t, name)
	if !coordinator.region(t, east).Nodes[1].OldSettings {
		t.Error("status does not report the old settings")
	}
	remote.stop(t)
}

// startRemote starts a long-running meridian command in the remote data directory.
func (c *cluster) startRemote(t *testing.T, remote *cluster, args ...string) remoteNode {
	t.Helper()
	a := remoteNode{remote, exec.Command(cmp.Or(remote.binary, program), append(args, "--data", remote.data)...), new(bytes.Buffer)}
	a.cmd.Env = append(cleanEnv(), remote.env...)
	a.cmd.Stderr = a.stderr
	ok(t, a.cmd.Start())
	t.Cleanup(func() {
		if a.cmd.ProcessState == nil {
			_ = a.cmd.Process.Kill()
			_ = a.cmd.Wait()
		}
	})
	return a
}

// stop shuts the node down with SIGTERM and waits for it to exit.
func (n remoteNode) stop(t *testing.T) {
	t.Helper()
	_ = n.cmd.Process.Signal(syscall.SIGTERM)
	n.awaitExit(t)
}

// awaitExit waits for the node to exit and requires exit code 0.
func (n remoteNode) awaitExit(t *testing.T) {
	t.Helper()
	late := time.AfterFunc(commandTimeout, func() { _ = n.cmd.Process.Kill() })
	defer late.Stop()
	if err := n.cmd.Wait(); err != nil {
		t.Errorf("the node on the other machine: %v\n%s", err, n.stderr)
	}
}

func (c *cluster) awaitReady(t *testing.T, name string) {
	t.Helper()
	kmstest.Eventually(t, name+" is ready", func() error {
		if n := c.nodeOf(t, name); !n.Ready {
			return fmt.Errorf("node state is %s", n.State)
		}
		return nil
	})
}

// probeTLS connects to the cluster's first node with a remote node's certificate. If the
// certificate is accepted, the read times out with os.ErrDeadlineExceeded.
func probeTLS(remote, name string) error {
	file, err := layout.ReadCluster(layout.Dir(remote))
	if err != nil {
		return err
	}
	own, _ := file.Node(name)
	self, err := trust.Load(layout.Dir(remote), file, trust.Name{Role: trust.Node, Node: name, ID: own.ID})
	if err != nil {
		return err
	}
	to := file.Regions[0].Nodes[0].Internal
	conn, err := self.Dialer(new(net.Dialer).DialContext, file.IDAt)(context.Background(), "tcp", to)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
	_, err = conn.Read(make([]byte, 1))
	return err
}
