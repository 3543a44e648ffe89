package membership

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

const (
	machineA = "127.0.0.2"
	joinAddr = "127.0.0.1:5566"
)

func machine(number int) string { return "127.0.0." + strconv.Itoa(number) }

func (c *fakeCluster) handleJoin(req JoinRequest) (JoinResponse, error) {
	req.Region = east
	return c.manager().HandleJoin(c.t.Context(), req)
}

// serveJoins accepts a new reusable token until end is called.
func (c *fakeCluster) serveJoins(handle func(JoinRequest) (JoinResponse, error)) (token trust.Token, end func()) {
	token = trust.NewToken(joinAddr)
	shutDown, err := c.manager().ServeJoins(token, handle)
	must(c.t, err)
	return token, func() { shutDown(c.t.Context()) }
}

func (c *fakeCluster) request(host string) JoinRequest {
	return JoinRequest{Region: east, Host: host, Network: c.network}
}

// joinFrom lets a machine join, and returns its data directory.
func (c *fakeCluster) joinFrom(host string) layout.Dir {
	token, end := c.serveJoins(c.handleJoin)
	defer end()
	dir, _, err := Join(c.t.Context(), c.t.TempDir(), token, c.request(host))
	must(c.t, err)
	return dir
}

// deliveredID returns the ID of the node in a response.
func deliveredID(t *testing.T, resp JoinResponse) string {
	t.Helper()
	var f layout.NodeFile
	must(t, json.Unmarshal(resp.Files[resp.Node+"/node.json"], &f))
	return f.ID
}

func TestJoinDeliversOneNode(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		token, end := c.serveJoins(c.handleJoin)
		defer end()
		dir, name, err := Join(t.Context(), t.TempDir(), token, c.request("")) // the host is the source address
		must(t, err)
		c.wantSteps(`
			check ports of us-east-1/2
			cluster.json: 1 2@127.0.0.1
			log: node us-east-1/2 has ID *
			push layout
			log: assigned node us-east-1/2 to 127.0.0.1`)
		c.wantRegionRing(dir.Node(name))
		for path, want := range map[string]bool{
			dir.ClusterFile(): true, dir.SessionKey(): true, dir.JoinedCert(): true,
			dir.AuthorityKey(): false, string(dir.Node(nodeName(1))): false,
		} {
			if got := datadir.Exists(path); got != want {
				t.Errorf("%s exists: %t", path, got)
			}
		}

		_, _, err = Join(t.Context(), string(dir), token, c.request(machineA))
		wantError(t, err, client.ErrUsage, "* already holds node *: start it with `meridian node --name us-east-1/2`*")

		_, _, err = Join(t.Context(), string(c.dir), token, c.request(machineA))
		wantError(t, err, client.ErrUsage, "* already holds a cluster or a node: choose another directory with --data")
		c.wantSteps("")
	})
}

func TestJoinServerRejectsBadRequests(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		token, end := c.serveJoins(func(req JoinRequest) (JoinResponse, error) {
			return c.manager().HandleJoin(t.Context(), req)
		})
		defer end()
		transport := network.HTTP(c.network)
		transport.TLSClientConfig = token.Client()
		defer transport.CloseIdleConnections()
		const valid = `{"region": "us-east-1"}`
		for _, tc := range []struct{ path, bearer, body, want string }{
			{joinPath, "", valid, "403 Forbidden: this token is not valid"},
			{rejoinPath, trust.NewToken(joinAddr).Bearer(), valid, "403 Forbidden: this token is not valid"},
			{"/other", token.Bearer(), valid, "403 Forbidden: this token is not valid"},
			{joinPath, token.Bearer(), "{", "400 Bad Request: malformed join request: *"},
			{joinPath, token.Bearer(), strings.Repeat(" ", 5000) + valid, "400 Bad Request: * too large"},
			{joinPath, token.Bearer(), `{"region": "us-east-1", "host": "a b"}`, `400 Bad Request: "a b" is not a valid host*`},
			{joinPath, token.Bearer(), `{"region": "eu-west-1"}`, `409 Conflict: the cluster has no Region "eu-west-1"*`},
		} {
			r, err := http.NewRequest(http.MethodPost, "https://"+joinAddr+tc.path, strings.NewReader(tc.body))
			must(t, err)
			r.Header.Set("Authorization", tc.bearer)
			resp, err := transport.RoundTrip(r)
			must(t, err)
			body, err := io.ReadAll(resp.Body)
			must(t, errors.Join(err, resp.Body.Close()))
			if got := resp.Status + ": " + strings.TrimSpace(string(body)); !matches(tc.want, got) {
				t.Errorf("%s with %.50s: got %.100s, want %s", tc.path, tc.body, got, tc.want)
			}
		}
		c.wantSteps("")
	})
}

// A node that was delivered may have voted, so its ID must never start again with an empty log.
func TestNodeIDIsDeliveredToOneProcess(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		seen, last := map[string]bool{}, ""
		for _, tc := range []struct {
			name, attempt string
			prepare       func()
			same          bool
		}{
			{name: "first request", attempt: "a"},
			{name: "retry after a lost response", attempt: "a", same: true},
			{name: "another process", attempt: "b"},
			{name: "an earlier release, which sends no attempt ID"},
			{name: "another process of an earlier release"},
			{name: "another process", attempt: "c"},
			{name: "the stored copy has no key ring", attempt: "c", prepare: func() {
				must(t, c.dir.Node(nodeName(2)).Ring().Erase())
			}},
			{name: "the stored copy has an outdated ID", attempt: "c", prepare: func() {
				c.edit(func(r *layout.Region) { r.Nodes[1].ID = "other" })
			}},
		} {
			if tc.prepare != nil {
				tc.prepare()
			}
			resp, err := c.handleJoin(JoinRequest{Host: machineA, Attempt: tc.attempt})
			must(t, err)
			id := deliveredID(t, resp)
			if id != c.node(2).ID || seen[id] != tc.same {
				t.Errorf("%s: got ID %s after %s, and cluster.json has %s", tc.name, id, last, c.node(2).ID)
			}
			seen[id], last = true, id
		}
	})
}

func TestJoinAsRecoveryEnds(t *testing.T) {
	inCluster(t, "1 2@"+machineA, func(t *testing.T, c *fakeCluster) {
		m, dropped := c.manager(), c.node(2)
		must(t, os.MkdirAll(datadir.NodeStaging(c.dir, east), 0o700))
		c.edit(func(r *layout.Region) { r.Nodes = r.Nodes[:1] })
		c.stop(1)
		resp, err := m.HandleJoin(t.Context(), JoinRequest{Region: east, Host: machineA, ExistingID: dropped.ID})
		if err == nil {
			t.Errorf("the machine keeps the node %s, which the recovery dropped", resp.Node)
		}
	})
}

func TestHandleJoin(t *testing.T) {
	const remote = "1 2@" + machineA + " 3"
	for _, tc := range []struct {
		name, nodes string
		prepare     func(*fakeCluster)
		req         JoinRequest
		want        string // the Region's nodes afterwards, or the error
	}{
		{
			name: "another machine", nodes: remote, req: JoinRequest{Host: machine(9)},
			want: remote + " 4@127.0.0.9",
		},
		{
			name: "an awaited machine gets its old name", nodes: "1", req: JoinRequest{Host: machine(4)},
			prepare: func(c *fakeCluster) { c.edit(awaiting(3, 4, 5)) },
			want:    "1 4@127.0.0.4 3(awaited) 5(awaited)",
		},
		{
			name: "a machine that lost its disk", nodes: remote, req: JoinRequest{Host: machineA},
			prepare: func(c *fakeCluster) { c.stop(2) },
			want:    remote,
		},
		{
			name: "a node of a new cluster needs no leader", nodes: "1 2@" + machineA, req: JoinRequest{Host: machineA},
			prepare: func(c *fakeCluster) {
				c.stop(1, 2)
				c.writeNodeDir(c.node(2), c.ring)
			},
			want: "1 2@" + machineA,
		},
		{
			name: "the node is still running", nodes: remote, req: JoinRequest{Host: machineA},
			want: "node us-east-1/2 is still running at 127.0.0.2, so another machine cannot replace it",
		},
		{
			name: "no leader", nodes: remote, req: JoinRequest{Host: machineA},
			prepare: func(c *fakeCluster) { c.stop(1, 2) },
			want:    "us-east-1 has no leader and cannot accept nodes: *",
		},
		{
			name: "another command is running", nodes: "1", req: JoinRequest{Host: machineA},
			prepare: func(c *fakeCluster) { c.t.Cleanup(c.lock()) },
			want:    errLocked.Error(),
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
				if tc.prepare != nil {
					tc.prepare(c)
				}
				resp, err := c.handleJoin(tc.req)
				if err != nil {
					wantError(t, err, nil, tc.want)
					return
				}
				if got := describe(&c.file().Regions[0]); got != tc.want {
					t.Errorf("got nodes %s, want %s", got, tc.want)
				}
				if n := c.node(layout.NodeNumber(resp.Node)); n.Host() != tc.req.Host || n.ID != deliveredID(t, resp) {
					t.Errorf("the machine got %s, which is %+v", deliveredID(t, resp), n)
				}
			})
		})
	}
}

func TestRejoinWaitsOnlyForRecovery(t *testing.T) {
	inCluster(t, "1 2@"+machineA, func(t *testing.T, c *fakeCluster) {
		wantKept := func(when string) {
			t.Helper()
			resp, err := c.handleJoin(JoinRequest{Host: machineA, ExistingID: "id-2"})
			if err != nil || resp.Node != nodeName(2) || len(resp.Files) > 0 {
				t.Errorf("%s: got node %q with %d files: %v", when, resp.Node, len(resp.Files), err)
			}
		}
		c.stop(2) // the Region needs this node to elect a leader
		unlock := c.lock()
		wantKept("while a command waits for a leader")

		must(t, os.Mkdir(datadir.NodeStaging(c.dir, east), 0o700))
		_, err := c.handleJoin(JoinRequest{Host: machineA, ExistingID: "id-2"})
		wantError(t, err, errLocked, "*")

		unlock()
		wantKept("after a recovery was killed")
		c.wantUnlocked()
	})
}

func TestJoinWithRetryWaitsForCluster(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		token, dir := trust.NewToken(joinAddr), t.TempDir()
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		_, _, err := JoinWithRetry(ctx, dir, token, c.request(machineA), c.logf)
		wantError(t, err, nil, "cannot reach the cluster: *refused*")
		c.wantSteps("log: waiting: cannot reach the cluster: *")

		var ids []string
		token, end := c.serveJoins(func(req JoinRequest) (JoinResponse, error) {
			resp, err := c.handleJoin(req)
			ids = append(ids, c.node(2).ID)
			if len(ids) < 3 {
				return JoinResponse{}, errInterrupted
			}
			return resp, err
		})
		defer end()
		_, name, err := JoinWithRetry(t.Context(), dir, token, c.request(machineA), t.Logf)
		if err != nil {
			t.Fatalf("JoinWithRetry: %v", err)
		}
		if name != nodeName(2) {
			t.Errorf("joined node = %q, want %q", name, nodeName(2))
		}
		if len(ids) != 3 {
			t.Fatalf("IDs of the attempts = %+v, want exactly 3", ids)
		}
		if ids[0] != ids[2] {
			t.Errorf("the attempts had the IDs %q, want one ID for all", ids)
		}
	})
}

func TestJoinWithRetryStopsAtPermanentError(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		token, end := c.serveJoins(func(JoinRequest) (JoinResponse, error) { return JoinResponse{}, errTokenUsed })
		defer end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		dir := filepath.Join(t.TempDir(), "data")
		_, _, err := JoinWithRetry(ctx, dir, token, c.request(machineA), c.logf)
		wantError(t, err, nil, "the cluster rejected the join request: this token was already used*")
		c.wantSteps("")
		if datadir.Exists(dir) {
			t.Error("a rejected join left a directory")
		}
	})
}

// A coordinator host of an earlier release ignores Has. At the path of a first join, it would replace
// the node of every machine that restarts.
func TestRestartingMachineDoesNotJoinAgain(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		dir, token := c.joinFrom(machineA), trust.NewToken(joinAddr)
		c.takeSteps()
		config, err := token.Server()
		must(t, err)
		listener, err := c.network.Listen(joinAddr)
		must(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c.step("POST %s", r.URL.Path)
			http.Error(w, "this token is not valid", http.StatusForbidden)
		})}
		defer server.Close()
		go server.Serve(tls.NewListener(listener, config))
		if _, name, err := JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), c.logf); name != nodeName(2) {
			t.Errorf("got node %q: %v", name, err)
		}
		c.wantSteps("POST /_meridian/rejoin")
	})
}

func TestRestartingMachine(t *testing.T) {
	for _, tc := range []struct {
		name     string
		prepare  func(c *fakeCluster, end func())
		busy     bool
		replaced bool
	}{
		{name: "keeps a node that is in the cluster", prepare: func(*fakeCluster, func()) {}},
		{name: "keeps its node if the coordinator host is down", prepare: func(_ *fakeCluster, end func()) { end() }},
		{name: "keeps its node if the coordinator host stays busy", busy: true, prepare: func(c *fakeCluster, _ func()) {
			c.t.Cleanup(c.lock())
			must(c.t, os.Mkdir(datadir.NodeStaging(c.dir, east), 0o700))
		}},
		{name: "gives up a node that was removed", replaced: true, prepare: func(c *fakeCluster, _ func()) {
			_, err := c.manager().Remove(c.t.Context(), nodeName(2), true)
			must(c.t, err)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
				dir := c.joinFrom(machineA)
				oldID := c.node(2).ID
				token, end := c.serveJoins(c.handleJoin)
				defer end()
				tc.prepare(c, end)
				start, notes := time.Now(), 0
				_, name, err := JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), func(string, ...any) {
					notes++
				})
				must(t, err)
				if waited := time.Since(start); (waited >= rejoinTimeout) != tc.busy {
					t.Errorf("waited %v", waited)
				}
				f, err := layout.ReadNode(dir.Node(name))
				must(t, err)
				if f.ID != c.node(2).ID || (f.ID != oldID) != tc.replaced {
					t.Errorf("the machine had %s and has %s; cluster.json has %s", oldID, f.ID, c.node(2).ID)
				}
				aside, _ := filepath.Glob(filepath.Join(string(dir), ".lost-*", name))
				if (len(aside) == 1) != tc.replaced || notes != len(aside) {
					t.Errorf("moved %q aside, with %d notes", aside, notes)
				}
			})
		})
	}
}

// In each case, the Region that the machine asks for does not list the machine's node.
func TestNodeBelongsToOneCluster(t *testing.T) {
	const otherCluster = `warning: the node belongs to cluster "other", but * Put the coordinator's data directory back*`
	for _, tc := range []struct {
		name           string
		clusterID      string // of the machine's node; empty for the coordinator's
		life           uint64 // in the machine's cluster.json
		restoredFrom   []string
		oldCoordinator bool
		replaced       bool
		note           string
	}{
		{name: "another cluster", clusterID: "other", note: otherCluster},
		{
			name: "a second restore of the same backups", clusterID: "other", restoredFrom: []string{"third"},
			note: "warning: * the node may hold newer keys. * aside, and run `join` again*",
		},
		{name: "another cluster of an earlier release", clusterID: "other", oldCoordinator: true, note: otherCluster},
		{name: "an outdated copy", life: 2, note: "warning: * predates the last recovery of us-east-1*"},
		{
			name: "a restored cluster", clusterID: "other", life: 2, restoredFrom: []string{"third", "other"},
			replaced: true, note: "* is no longer in the cluster*",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
				dir, name := c.joinFrom(machineA), nodeName(2)
				before, err := layout.ReadNode(dir.Node(name))
				must(t, err)
				before.ClusterID = cmp.Or(tc.clusterID, before.ClusterID)
				must(t, layout.WriteNode(dir.Node(name), before))
				machineFile := c.file()
				machineFile.Regions[0].Life = tc.life
				must(t, layout.WriteCluster(dir, machineFile))

				_, err = c.manager().Remove(t.Context(), name, true)
				must(t, err)
				file := c.file()
				file.RestoredFrom = tc.restoredFrom
				must(t, layout.WriteCluster(c.dir, file))
				token, end := c.serveJoins(func(req JoinRequest) (JoinResponse, error) {
					if tc.oldCoordinator {
						req.ClusterID = ""
					}
					return c.handleJoin(req)
				})
				defer end()

				var notes strings.Builder
				note := func(format string, args ...any) { fmt.Fprintf(&notes, format, args...) }
				_, name, err = JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), note)
				must(t, err)
				after, err := layout.ReadNode(dir.Node(name))
				must(t, err)
				if replaced := after != before; replaced != tc.replaced || !matches(tc.note, notes.String()) {
					t.Errorf("replaced: %t, with the note: %s", replaced, &notes)
				}
				if added := len(c.file().Nodes()) > 1; added != (tc.replaced || tc.oldCoordinator) {
					t.Errorf("the coordinator has the nodes %s", c.file().Nodes())
				}
			})
		})
	}
}

func TestNodeOfAnotherMachineDoesNotStart(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		const clone = "clone.example.com"
		dir := c.joinFrom(machineA)
		token, end := c.serveJoins(c.handleJoin)
		join := func(host string) error {
			_, _, err := JoinWithRetry(t.Context(), string(dir), token, c.request(host), t.Logf)
			return err
		}
		rejection := "* holds node us-east-1/2 of the machine " + machineA + ", but --address is " + clone + "*"
		wantError(t, join(clone), client.ErrUsage, rejection)
		must(t, join(machineA))
		must(t, join(""))

		end() // the coordinator is down
		wantError(t, join(clone), client.ErrUsage, rejection)

		// A machine whose node was removed may return under any address.
		_, err := c.manager().Remove(t.Context(), nodeName(2), true)
		must(t, err)
		token, end = c.serveJoins(c.handleJoin)
		defer end()
		must(t, join(clone))
	})
}

func TestWrongRegionKeepsNode(t *testing.T) {
	inCluster(t, "1 2@"+machineA, func(t *testing.T, c *fakeCluster) {
		m := c.manager()
		m.Layout.Regions = append(m.Layout.Regions, layout.Region{Name: "eu-west-1", Bootstrapped: true})
		resp, err := m.HandleJoin(t.Context(), JoinRequest{Region: "eu-west-1", Host: machineA, ExistingID: "id-2"})
		if err != nil || resp.Node != nodeName(2) || len(resp.Files) > 0 {
			t.Errorf("got node %q with %d files: %v", resp.Node, len(resp.Files), err)
		}
	})
}

func TestOutdatedCoordinatorKeepsLaterNode(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		outdated := c.file()
		dir := c.joinFrom(machineA)
		id := c.node(2).ID
		must(t, layout.WriteCluster(c.dir, outdated))
		token, end := c.serveJoins(c.handleJoin)
		defer end()
		var notes strings.Builder
		note := func(format string, args ...any) { fmt.Fprintf(&notes, format, args...) }
		_, name, err := JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), note)
		must(t, err)
		f, err := layout.ReadNode(dir.Node(name))
		must(t, err)
		if f.ID != id || !matches("warning: * no record of the node*", notes.String()) {
			t.Errorf("the machine had %s and has %s, with the note: %s", id, f.ID, &notes)
		}
	})
}

// Earlier releases did not record the nodes that a recovery dropped.
func TestNodeOfEarlierLifeIsReplaced(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		dir := c.joinFrom(machineA)
		id := c.node(2).ID
		_, err := c.manager().Remove(t.Context(), nodeName(2), true)
		must(t, err)
		must(t, os.RemoveAll(c.manager().removedDir()))
		must(t, c.manager().UpdateRegion("us-east-1", func(r *layout.Region) { r.NewLife(0) }))
		token, end := c.serveJoins(c.handleJoin)
		defer end()
		_, name, err := JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), t.Logf)
		must(t, err)
		f, err := layout.ReadNode(dir.Node(name))
		must(t, err)
		if f.ID == id {
			t.Error("the machine has kept a node from before the recovery")
		}
	})
}

func TestNodeOfUnknownLifeIsKept(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		must(t, c.manager().UpdateRegion("us-east-1", func(r *layout.Region) { r.NewLife(0) }))
		outdated := c.file()
		dir := c.joinFrom(machineA)
		id := c.node(2).ID
		must(t, layout.WriteCluster(c.dir, outdated))
		must(t, os.Truncate(dir.ClusterFile(), 10))
		token, end := c.serveJoins(c.handleJoin)
		defer end()
		_, name, err := JoinWithRetry(t.Context(), string(dir), token, c.request(machineA), t.Logf)
		must(t, err)
		f, err := layout.ReadNode(dir.Node(name))
		must(t, err)
		if f.ID != id {
			t.Error("the machine has given up its node")
		}
	})
}
