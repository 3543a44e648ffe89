package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestNineMachines runs three Regions on nine simulated hosts (network namespaces) plus a
// coordinator host. It firewalls a Region, moves one to new addresses, loses the volumes of a node and of the
// coordinator, does a rolling upgrade under load, injects faults, and recovers a Region from quorum loss. Every
// key must then still decrypt. The hosts start with the binary MERIDIAN_BEFORE if that is set.
func TestNineMachines(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "")
	sizetest.Needs(t, "ip")
	sizetest.Needs(t, "iptables")
	next := filepath.Join(t.TempDir(), "next")
	ok(t, build(next, "-ldflags", "-s -w -X main.version=next"))
	n := newNetwork(t, cmp.Or(os.Getenv("MERIDIAN_BEFORE"), program))
	coordinator := n.add(t, "home")
	c := &cluster{t: t, data: filepath.Join(t.TempDir(), "home"), binary: coordinator.program, slow: true}
	token := strings.TrimSpace(c.do(t, "token", coordinator.address))
	c.env = []string{"MERIDIAN_JOIN_TOKEN=" + token}
	up := []string{"up", "--listen", "0.0.0.0", "--public-credentials", "--listen-peers", coordinator.address, "--regions", strings.Join(regions(), ",")}
	up = append(up, "--election-timeout", "2s") // ten hosts share this machine's cores
	hosts, dataRoot := map[string]host{}, t.TempDir()
	join := func(name string) {
		h := hosts[name]
		h.startService(t, c.env, "join", "--region", layout.RegionOf(name), "--address", h.address, "--data", filepath.Join(dataRoot, name))
	}
	for _, region := range regions() {
		for i := 1; i <= 3; i++ {
			name := layout.NodeName(region, i)
			h := n.add(t, fmt.Sprintf("%s-%d", region, i))
			hosts[name], up = h, append(up, "--host", name+"="+h.address)
			join(name)
		}
	}
	t.Cleanup(func() { c.do(t, "down") })
	c.do(t, append(up, "--detach")...)

	gatewayAddr := forwardPort(t, coordinator.name, "127.0.0.1:4566")
	clientOf := func(region string) kmstest.User { return c.clientAt(region, gatewayAddr, 15) }
	key := clientOf(east).Make(true)
	replicate := func(to string) {
		_, err := clientOf(east).ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: aws.String(to)})
		ok(t, err)
	}
	replicate(west)
	clientOf(west).Await(key, types.KeyStateEnabled)
	blob := clientOf(east).Seal(key, "far away")
	direct := forwardPort(t, hosts[west+"/2"].name, hosts[west+"/2"].ip+":4586") // bypasses the gateway
	c.clientAt(west, direct, 15).Opens(blob, "far away")

	ciphertexts := map[string][][]byte{east: {blob}, west: {blob}, south: {blob}} // by the Region that must decrypt them
	addKeys := func() {
		for _, region := range regions() {
			client := clientOf(region)
			ciphertexts[region] = append(ciphertexts[region], client.Seal(client.Make(false), "far away"))
		}
	}
	addKeys()

	firewall := func(rule string) { // adds or deletes iptables rules that isolate ap-southeast-2
		for name, h := range hosts {
			for other, o := range hosts {
				if layout.RegionOf(name) == south && layout.RegionOf(other) != south {
					h.run(t, "iptables", rule, "INPUT", "-s", o.ip, "-j", "DROP")
					h.run(t, "iptables", rule, "OUTPUT", "-d", o.ip, "-j", "DROP")
				}
			}
		}
	}
	firewall("-A")
	replicate(south)
	if got, err := clientOf(south).Describe(key); err == nil && got.KeyState != types.KeyStateCreating {
		t.Errorf("through a firewall the replica became %s", got.KeyState)
	}
	firewall("-D")
	clientOf(south).Await(key, types.KeyStateEnabled)

	lost := layout.NodeName(east, 3)
	hosts[lost].lose(t)
	ok(t, os.RemoveAll(filepath.Join(dataRoot, lost)))
	addKeys()
	join(lost)
	c.allReady(t, "")

	var load []*testkit.Writers
	for _, region := range regions() {
		load = append(load, testkit.Write(kmstest.At(t, httpClient, region, gatewayAddr), 2))
	}
	ok(t, os.Rename(next, n.program))
	c.do(t, "restart", "--rolling")
	for _, w := range load {
		w.Check()
	}
	c.allReady(t, "next")

	// A Region's machines vanish without closing their connections, and return under the same names.
	westNodes := []string{west + "/1", west + "/2", west + "/3"}
	for _, name := range westNodes {
		hosts[name].run(t, "ip", "addr", "flush", "dev", "wire")
		hosts[name].lose(t)
	}
	for _, name := range westNodes {
		hosts[name] = n.assignAddress(t, hosts[name])
		join(name)
	}
	c.allReady(t, "next")
	later := clientOf(east).Make(true)
	_, err := clientOf(east).ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &later, ReplicaRegion: aws.String(west)})
	ok(t, err)
	c.do(t, "lag", "--wait-converged", "--timeout", "1m") // NATS's pings alone would take over two minutes
	ciphertexts[west] = append(ciphertexts[west], clientOf(east).Seal(later, "far away"))
	addKeys()

	// The coordinator loses its volume, and so creates an empty cluster with the same token. Nodes that restart
	// must keep their data and serve it, until the operator puts a copy of the volume back.
	c.do(t, "down")
	saved := filepath.Join(t.TempDir(), "saved")
	ok(t, os.Rename(c.data, saved))
	coordinator.startService(t, c.env, append(up, "--timeout", "1h", "--data", c.data)...)
	kmstest.Eventually(t, "the empty coordinator accepts joins", func() error {
		conn, err := dialIn(coordinator.name, coordinator.ip+":5566")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	for _, name := range westNodes {
		hosts[name].lose(t)
		join(name)
	}
	direct = forwardPort(t, hosts[west+"/2"].name, hosts[west+"/2"].ip+":4586")
	kmstest.Eventually(t, "the restarted nodes decrypt", func() error {
		_, err := c.clientAt(west, direct, 1).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
		return err
	})
	coordinator.stopService(syscall.SIGTERM)
	ok(t, os.RemoveAll(c.data))
	ok(t, os.Rename(saved, c.data))
	c.do(t, append(up, "--detach")...)
	c.allReady(t, "next")
	addKeys()

	c.runChaos(t, `
		2s   pause us-east-1/leader for 5s
		2s   cut eu-west-1 ap-southeast-2 for 4s
		8s   kill eu-west-1/majority for 1s
		8s   isolate us-east-1/2 for 3s
		13s  delay us-east-1 eu-west-1 by 300ms for 3s
		13s  pause ap-southeast-2/majority for 2s
		17s  clock ahead 24h`)
	c.verify(t)

	for _, i := range []int{1, 2} {
		hosts[layout.NodeName(south, i)].lose(t)
	}
	c.do(t, "recover-region", south, "--accept-data-loss") // recovers from the one surviving node
	for region, blobs := range ciphertexts {
		for _, blob := range blobs {
			clientOf(region).Opens(blob, "far away")
		}
	}
}

// allReady waits until every node is a ready voter and, unless version is empty, runs that version.
func (c *cluster) allReady(t *testing.T, version string) {
	t.Helper()
	kmstest.Eventually(t, "all nodes are ready", func() error {
		var s struct {
			Regions []struct {
				Nodes []struct {
					Name, Version, Role string
					Ready               bool
				}
			}
		}
		out, err := c.run("status", "-o", "json")
		if err != nil { // a Region has no leader yet
			return err
		}
		parse(t, out, &s)
		for _, r := range s.Regions {
			for _, n := range r.Nodes {
				if !n.Ready || n.Role == "nonvoter" || version != "" && n.Version != version {
					return fmt.Errorf("%+v", n)
				}
			}
		}
		return nil
	})
}

// network is a Linux bridge that connects simulated hosts.
type network struct {
	hub       string
	program   string // binary that all hosts run; replace the file to upgrade them
	hostsFile string // shared /etc/hosts file
	size      int    // the number of IP addresses assigned
}

func newNetwork(t *testing.T, program string) *network {
	t.Helper()
	n := &network{program: filepath.Join(t.TempDir(), "meridian"), hostsFile: filepath.Join(t.TempDir(), "hosts")}
	ok(t, os.Symlink(program, n.program))
	ok(t, os.WriteFile(n.hostsFile, []byte("127.0.0.1 localhost\n"), 0o644))
	n.hub = newMachine(t, "hub").name
	command(t, "ip", "-n", n.hub, "link", "add", "switch", "type", "bridge")
	command(t, "ip", "-n", n.hub, "link", "set", "switch", "up")
	return n
}

// host is a network namespace with an IP address and a host name.
type host struct {
	machine
	ip, address string
	service     *service
}

// add creates a host and connects it to the bridge.
func (n *network) add(t *testing.T, name string) host {
	t.Helper()
	h := host{machine: newMachine(t, name), address: name + ".example.com", service: new(service)}
	wire := fmt.Sprintf("to%d", n.size)
	command(t, "ip", "link", "add", wire, "netns", n.hub, "type", "veth", "peer", "name", "wire", "netns", h.name)
	command(t, "ip", "-n", n.hub, "link", "set", wire, "master", "switch", "up")
	command(t, "ip", "-n", h.name, "link", "set", "wire", "up")
	// Bind-mount the shared hosts file over /etc/hosts in the process's private mount namespace.
	script := fmt.Sprintf("#!/bin/sh\nexec ip netns exec %s sh -c 'mount --bind %s /etc/hosts && exec \"$0\" \"$@\"' %s \"$@\"\n", h.name, n.hostsFile, n.program)
	ok(t, os.WriteFile(h.program, []byte(script), 0o700))
	return n.assignAddress(t, h)
}

// assignAddress gives h an unused IP address, to which its name then resolves.
func (n *network) assignAddress(t *testing.T, h host) host {
	t.Helper()
	text, err := os.ReadFile(n.hostsFile)
	ok(t, err)
	others := strings.Replace(string(text), fmt.Sprintln(h.ip, h.address), "", 1)
	n.size++
	h.ip = fmt.Sprintf("10.78.0.%d", n.size)
	command(t, "ip", "-n", h.name, "addr", "add", h.ip+"/24", "dev", "wire")
	ok(t, os.WriteFile(n.hostsFile, fmt.Appendln([]byte(others), h.ip, h.address), 0o644))
	return h
}

func (h host) run(t *testing.T, args ...string) {
	t.Helper()
	command(t, "ip", append([]string{"netns", "exec", h.name}, args...)...)
}

// service is a process that is restarted whenever it exits, as systemd would do.
type service struct {
	mu    sync.Mutex
	cmd   *exec.Cmd
	lost  bool
	ended chan struct{}
}

func (h host) startService(t *testing.T, env []string, args ...string) {
	t.Helper()
	k := h.service
	k.lost, k.ended = false, make(chan struct{})
	var output bytes.Buffer
	go func() {
		defer close(k.ended)
		runtime.LockOSThread() // Pdeathsig is sent when the parent thread exits
		for {
			k.mu.Lock()
			if k.lost {
				k.mu.Unlock()
				return
			}
			k.cmd = exec.Command(h.program, args...)
			k.cmd.Env, k.cmd.Stderr = append(cleanEnv(), env...), &output
			// A node has its own session, as under systemd or `up`. Linux shares the CPU among sessions.
			k.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
			err := k.cmd.Start()
			k.mu.Unlock()
			if err != nil {
				t.Errorf("start %s: %v", h.address, err)
				return
			}
			_ = k.cmd.Wait()
		}
	}()
	t.Cleanup(func() {
		h.stopService(syscall.SIGTERM)
		if t.Failed() {
			text := output.String()
			t.Logf("stderr of %s:\n%s", h.address, text[max(0, len(text)-2000):])
		}
	})
}

// lose simulates losing the host: it kills the host's service and does not restart it.
func (h host) lose(t *testing.T) {
	t.Helper()
	h.stopService(syscall.SIGKILL)
}

func (h host) stopService(s syscall.Signal) {
	h.service.mu.Lock()
	h.service.lost = true
	_ = h.service.cmd.Process.Signal(s)
	h.service.mu.Unlock()
	<-h.service.ended
}

// forwardPort proxies TCP connections from a local port to an address inside a network namespace,
// and returns the local address.
func forwardPort(t *testing.T, network, to string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer near.Close()
				upstream, err := dialIn(network, to)
				if err != nil {
					return
				}
				defer upstream.Close()
				go func() { _, _ = io.Copy(upstream, near); upstream.(*net.TCPConn).CloseWrite() }()
				_, _ = io.Copy(near, upstream)
			}()
		}
	}()
	return l.Addr().String()
}

// dialIn dials from inside a network namespace. It leaves the OS thread locked, so that the runtime
// discards the thread instead of reusing it in the wrong namespace.
func dialIn(network, to string) (conn net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		var remote *os.File
		if remote, err = os.Open("/run/netns/" + network); err != nil {
			return
		}
		defer remote.Close()
		if err = unix.Setns(int(remote.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = net.Dial("tcp", to)
		}
	}()
	<-done
	return conn, err
}
