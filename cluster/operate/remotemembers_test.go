package operate_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// reload makes c see the nodes that have joined through another handle.
func reload(t *testing.T, c *bubbletest.Cluster) {
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	c.File = file
}

// A machine returns with an empty disk just as the other one fails, so the leader refuses to evict its old node.
func TestJoinWaitsIfOldNodeCannotBeEvicted(t *testing.T) {
	sizetest.Slow(t)
	withMachines(t, []string{east}, 2, func(t *testing.T, c *bubbletest.Cluster, remotes ...*bubbletest.Remote) {
		reload(t, c)
		token, err := trust.ParseToken(os.Getenv(operate.TokenVariable))
		must(t, err)
		for _, g := range remotes {
			g.Off()
		}
		// Both machines are back at once and refuse connections, so the leader has had no time to step down.
		for _, n := range c.File.Regions[0].Nodes[1:] {
			listener, err := c.Machines.Net.HostAt(n.Host()).Listen(n.Internal)
			must(t, err)
			listener.Close()
		}
		host := remotes[0].Addr
		req := membership.JoinRequest{Region: east, Host: host, Network: c.Machines.Net.HostAt(host)}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var log strings.Builder
		logf := func(format string, args ...any) { fmt.Fprintf(&log, format+"\n", args...) }
		_, _, err = membership.JoinWithRetry(ctx, t.TempDir(), token, req, logf)
		want := "needs a new ID, because it may already have run and voted at " + host + ": "
		if got := fmt.Sprint(log.String(), err); err == nil || !strings.Contains(got, want) || !strings.Contains(got, "no majority") {
			t.Errorf("got %s, want %q", got, want)
		}
	})
}

// A leader rejects an address that its own cluster.json lacks, and a remote leader has only a copy of that file.
func TestAddUnderRemoteLeader(t *testing.T) {
	sizetest.Slow(t)
	withMachines(t, []string{east}, 2, func(t *testing.T, c *bubbletest.Cluster, _ ...*bubbletest.Remote) {
		reload(t, c)
		const local = east + "/1"
		must(t, c.Stop(t.Context(), local))
		time.Sleep(10 * time.Second)
		must(t, c.Start(t.Context(), local))
		if c.Leader(east) == local {
			t.Fatal("the local node is still the leader")
		}
		must(t, second(c.Add(t.Context(), east, false)))
	})
}

// The supervisor compares the files that the node has, whatever it has sent before.
func TestSupervisorRestoresOverwrittenSharedFiles(t *testing.T) {
	withMachines(t, []string{east}, 1, func(t *testing.T, c *bubbletest.Cluster, _ ...*bubbletest.Remote) {
		reload(t, c)
		const remote = east + "/2"
		setAccessKey := func(id string) {
			text := fmt.Appendf(nil, `accounts: [{id: "111122223333", root: {accessKeys: [{id: %s, secret: %s}]}}]`,
				id, strings.Repeat("s", 40))
			must(t, second(c.ReloadIdentity(t.Context(), &operate.Identity{Path: "identity.yaml", Text: text})))
		}
		loadedIdentity := func() string {
			time.Sleep(10 * time.Second)
			status, err := c.Client().NodeStatus(t.Context(), remote)
			must(t, err)
			return status.Identity.Digest
		}
		setAccessKey("AKIAEXAMPLE000000001")
		older, err := c.Dir.Shared()
		must(t, err)
		setAccessKey("AKIAEXAMPLE000000002")
		want := loadedIdentity()

		node, err := adminapi.Connect(c.Program.Network, c.Dir, remote)
		must(t, err)
		must(t, node.SetShared(t.Context(), c.CoordinatorID(), older))
		if got := loadedIdentity(); got != want {
			t.Errorf("the node has the identity file %s, want the coordinator's, %s", got, want)
		}

		current, err := c.Dir.Shared()
		must(t, err)
		digest, err := node.SharedDigest(t.Context(), c.CoordinatorID())
		must(t, err)
		if digest != current.Digest() {
			t.Errorf("the node's shared files have the digest %s, want %s", digest, current.Digest())
		}
	})
}

func TestMachinesFollowOneCoordinator(t *testing.T) {
	token := trust.NewToken("10.0.0.1:5566")
	t.Setenv(operate.TokenVariable, token.String())
	synctest.Test(t, func(t *testing.T) {
		const remote = east + "/2"
		o := operate.Options{Regions: []string{east}, Nodes: 1, Access: operate.Access{ListenPeers: "10.0.0.1"}}
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		var copied *operate.Cluster
		var machine *bubbletest.Remote
		wantFilesOf := func(want *operate.Cluster) {
			t.Helper()
			files, err := want.Dir.Shared()
			must(t, err)
			node, err := adminapi.Connect(c.Program.Network, c.Dir, remote)
			must(t, err)
			digest, err := node.SharedDigest(t.Context(), want.CoordinatorID())
			must(t, err)
			if digest != files.Digest() {
				t.Errorf("the node lacks the shared files of %s", want.Dir)
			}
		}

		withLoop(t, c.RemoteSyncLoop(), func() {
			machine = c.StartRemote("10.0.0.2", token)
			time.Sleep(10 * time.Second)
			reload(t, c)
			copied = &operate.Cluster{Dir: layout.Dir(t.TempDir()), File: c.File, Program: c.Program, Note: t.Logf}
			must(t, os.CopyFS(string(copied.Dir), os.DirFS(string(c.Dir))))
			text := []byte(`accounts: [{id: "111122223333"}]`)
			must(t, second(c.ReloadIdentity(t.Context(), &operate.Identity{Path: "identity.yaml", Text: text})))

			err := copied.ClaimMachines(t.Context())
			if !strings.Contains(fmt.Sprint(err), "running at 127.0.0.1") {
				t.Errorf("the copy starts with %v, want an error that names the original's host", err)
			}
			must(t, c.ClaimMachines(t.Context())) // as when the original's supervisor is replaced
			if second(copied.ReloadIdentity(t.Context(), nil)) == nil {
				t.Error("a command in the copy has sent its identity file")
			}
			t.Setenv(operate.TokenVariable, "")
			warnings := 0
			copied.Note = func(string, ...any) { warnings++ }
			withLoop(t, copied.RemoteSyncLoop(), func() { // it has started before it could reach the machine
				for range 50 {
					time.Sleep(210 * time.Millisecond)
					wantFilesOf(c.Cluster.Cluster)
				}
			})
			if warnings != 1 {
				t.Errorf("the copy's supervisor has logged %d warnings, want 1", warnings)
			}
		})
		defer machine.Off()

		must(t, copied.ClaimMachines(t.Context())) // the original is lost
		withLoop(t, copied.RemoteSyncLoop(), func() { time.Sleep(time.Second) })
		wantFilesOf(copied)
	})
}

// failingNetwork fails every dial with err.
type failingNetwork struct {
	network.Network
	err error
}

func (n failingNetwork) DialContext(context.Context, string, string) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Err: n.err}
}

func TestStopWarnsOfUnreachableNode(t *testing.T) {
	const name = east + "/3"
	var note string
	logf := func(format string, args ...any) { note = fmt.Sprintf(format, args...) }
	o := operate.Options{Regions: []string{east}, Hosts: map[string]string{name: "c.example.com"}, AnyPort: true}
	c, err := operate.Prepare(t.TempDir(), o, process.Program{}, logf)
	must(t, err)
	for cause, want := range map[error]string{
		syscall.EHOSTUNREACH: "may still be running",
		syscall.ECONNREFUSED: "is not running",
	} {
		c.Program.Network = failingNetwork{err: cause}
		must(t, c.Stop(t.Context(), name))
		if !strings.Contains(note, want) {
			t.Errorf("%v: got %q, want %q", cause, note, want)
		}
	}
}
