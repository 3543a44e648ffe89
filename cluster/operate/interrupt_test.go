package operate_test

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// withLoop calls do while one of the supervisor's background loops runs.
func withLoop(t *testing.T, keep func(context.Context), do func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); keep(ctx) }()
	defer func() { cancel(); <-done }()
	do()
}

// TestSupervisorCompletesAddition checks that the supervisor finishes an interrupted Add, but does
// not restart a node that an operator killed.
func TestSupervisorCompletesAddition(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		wantError(t, second(c.Add(cancelAtNonvoter(t, c), east, false)), operate.ErrUnknown, "not a voter yet")
		must(t, c.Kill(t.Context(), east+"/2"))
		withLoop(t, c.AdmissionLoop(), func() { time.Sleep(time.Minute) })
		if got := members(t, c); got != "1 2 3 4" || nodeOf(t, status(t, c.Cluster.Cluster), east+"/2").State == view.Running {
			t.Errorf("nodes are %s, want 1 2 3 4 with node 2 still stopped", got)
		}
	})
}

// TestMembershipChangesResume interrupts Add, Replace and Remove at each progress message, by
// cancellation and by a simulated crash. Repeating the call must complete the change.
func TestMembershipChangesResume(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		c.KMS(east).Make(false)
		victim, extra := followers(c.Leader(east))[0], east+"/4"
		changes := []struct {
			what, after string
			do          func(context.Context) error
		}{
			{"add", "1 2 3 4", func(ctx context.Context) error { return second(c.Add(ctx, extra, false)) }},
			{"replace", "1 2 3 4", func(ctx context.Context) error { return second(c.Replace(ctx, victim, true)) }},
			{"remove", "1 2 3", func(ctx context.Context) error { return second(c.Remove(ctx, extra, false)) }},
		}
		for _, killed := range []bool{false, true} {
			for step, broke := 1, true; broke; step++ {
				broke = false
				for _, change := range changes {
					what := fmt.Sprintf("%s interrupted after step %d (crash: %v)", change.what, step, killed)
					if message := interruptAt(t, c, step, killed, change.do); message != "" {
						broke = true
						what += ": " + message
						time.Sleep(time.Second)
						err := change.do(t.Context())
						if err != nil && !strings.Contains(err.Error(), "already exists") && !strings.Contains(err.Error(), "there is no node") {
							t.Errorf("%s: the repeated change returned %v, want it to succeed or to be complete already",
								what, err)
						}
					}
					if got := members(t, c); got != change.after {
						t.Errorf("%s: nodes %s", what, got)
					}
				}
			}
		}
		c.Verify()
	})
}

// interruptAt runs do and interrupts it at its step-th progress message, which it returns. It
// returns "" if do finished first.
func interruptAt(t *testing.T, c *bubbletest.Cluster, step int, killed bool, do func(context.Context) error) (message string) {
	note := c.Note
	defer func() { c.Note = note }()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.Note = func(format string, args ...any) {
		if step--; step > 0 {
			return
		}
		if message == "" {
			message = fmt.Sprintf(format, args...)
		}
		cancel()
		if killed {
			runtime.Goexit()
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := do(ctx); err != nil && message == "" {
			t.Error(err)
		}
	}()
	<-done
	return message
}

// withMachines runs a test on a cluster in which each Region has one local node and one node on
// each remote machine.
func withMachines(t *testing.T, regions []string, machines int, test func(*testing.T, *bubbletest.Cluster, ...*bubbletest.Remote)) {
	token := trust.NewToken("10.0.0.1:5566")
	t.Setenv(operate.TokenVariable, token.String())
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: regions, Nodes: 1, Access: operate.Access{ListenPeers: "10.0.0.1"}}
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		keepMachines, keepMembers := c.RemoteSyncLoop(), c.AdmissionLoop()
		supervise := func(ctx context.Context) {
			var g sync.WaitGroup
			g.Go(func() { keepMachines(ctx) })
			keepMembers(ctx)
			g.Wait()
		}
		withLoop(t, supervise, func() {
			var remotes []*bubbletest.Remote
			for n := range machines {
				remotes = append(remotes, c.StartRemote(fmt.Sprint("10.0.0.", n+2), token))
				defer remotes[n].Off()
			}
			kmstest.Eventually(t, "all machines have joined", func() error {
				s, err := c.Client().Status(t.Context())
				for _, r := range s.Regions {
					if len(r.Nodes) <= machines || slices.ContainsFunc(r.Nodes, func(n view.NodeStatus) bool { return !n.Ready || n.Role == adminapi.Nonvoter }) {
						return fmt.Errorf("%+v", r.Nodes)
					}
				}
				return err
			})
			test(t, c, remotes...)
		})
	})
}

// remoteMachine simulates a machine that joins a cluster inside a synctest bubble.
type remoteMachine struct {
	t           *testing.T
	coordinator *bubbletest.Cluster
	node        node.Running // nil before joining and after a disk loss
}

// join joins the cluster with an empty disk and starts the assigned node.
func (m *remoteMachine) join(token trust.Token) (name, id string) {
	m.t.Helper()
	req := membership.JoinRequest{Region: east, Host: "127.0.0.1", Network: m.coordinator.Machines.Net.Host()}
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	d, name, err := membership.JoinWithRetry(ctx, filepath.Join(nodetest.TempDir(m.t), "there"), token, req, m.t.Logf)
	if err != nil {
		m.t.Logf("join failed: %v", err)
		return "", ""
	}
	on, err := m.coordinator.Machines.OnSameNetwork(d, "").Start(name)
	must(m.t, err)
	config, err := node.Load(d, name, on.Machine, nodetest.Log(m.t))
	must(m.t, err)
	config.Fatal = func(err error) { m.t.Error(err) }
	m.node, err = node.Start(config)
	must(m.t, err)
	return name, config.Node.ID
}

func (m *remoteMachine) lose() {
	if m.node != nil {
		m.node.Close()
		m.node = nil
	}
}

// TestMachineWithLostDiskGetsNewID loses a machine's disk before the coordinator has contacted its
// node. The machine must get a new node ID, because the old one may have voted.
func TestMachineWithLostDiskGetsNewID(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		token := trust.NewToken("127.0.0.1:5566")
		t.Setenv(operate.TokenVariable, token.String())
		g := &remoteMachine{t: t, coordinator: c}
		defer g.lose()
		withLoop(t, c.RemoteSyncLoop(), func() {
			name, first := g.join(token)
			g.lose()
			file, err := layout.ReadCluster(c.Dir)
			must(t, err)
			file.Regions[0].Bootstrapped = false // simulate a Region whose first start never completed
			must(t, layout.WriteCluster(c.Dir, file))
			again, second := g.join(token)
			if name != east+"/4" || name != again || first == second {
				t.Errorf("machine had %s (%s) and got %s (%s), want the same name with a new ID", name, first, again, second)
			}
			withLoop(t, c.AdmissionLoop(), func() { time.Sleep(time.Minute) })
			if got := members(t, c); got != "1 2 3 4" {
				t.Errorf("nodes %s", got)
			}
		})
	})
}

// TestInterruptedInviteRollsBack cancels Invite at each progress message and checks that the node
// is removed again. The last iteration runs to completion.
func TestInterruptedInviteRollsBack(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		g := &remoteMachine{t: t, coordinator: c}
		defer g.lose()
		var joins sync.WaitGroup
		for step, message := 1, "?"; message != ""; step++ {
			g.lose()
			message = interruptAt(t, c, step, false, func(ctx context.Context) error {
				return second(c.Invite(ctx, east, false, time.Minute, func(text string) {
					token, err := trust.ParseToken(text)
					must(t, err)
					joins.Go(func() { g.join(token) })
				}))
			})
			joins.Wait()
			if got, want := members(t, c), map[bool]string{true: "1 2 3 4", false: "1 2 3"}[message == ""]; got != want {
				t.Errorf("interrupted after step %d (%s): nodes %s, want %s", step, message, got, want)
			}
		}
	})
}
