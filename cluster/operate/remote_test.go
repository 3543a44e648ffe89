package operate

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// TestNodeIDIsDeliveredOnce checks that a machine that returns with an empty disk does not get its
// old node ID back. The old node may have voted, and reusing the ID could cast a second vote.
func TestNodeIDIsDeliveredOnce(t *testing.T) {
	const name, host = "us-east-1/3", "c.example.com"
	o := Options{Regions: []string{"us-east-1"}, Hosts: map[string]string{name: host}, AnyPort: true}
	c, err := Prepare(t.TempDir(), o, process.Program{}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	join := func(attempt string) (membership.JoinResponse, error) {
		return c.membership().HandleJoin(t.Context(), membership.JoinRequest{Region: "us-east-1", Host: host, Attempt: attempt})
	}
	node := path.Join(name, "node.json")
	first, err := join("first")
	if err != nil || first.Node != name || first.Files[node] == nil {
		t.Fatalf("it got %q: %v", first.Node, err)
	}
	if again, err := join("first"); err != nil || string(again.Files[node]) != string(first.Files[node]) {
		t.Errorf("a retry of the same attempt got %s: %v", again.Files[node], err)
	}
	for _, attempt := range []string{"second", ""} { // earlier releases send no attempt ID
		if got, err := join(attempt); err == nil || !strings.Contains(err.Error(), "meridian up") {
			t.Errorf("attempt %q got %s: %v", attempt, got.Files[node], err)
		}
	}
	if f, err := layout.ReadNode(c.Dir.Node(name)); err != nil || f.ID == "" {
		t.Errorf("what waits is %+v: %v", f, err)
	}
}

// TestRejoinReplacesObsoleteNode checks that a restarting machine keeps its node unless the cluster
// has replaced it. In that case the old files are moved aside, even after a crash during the move.
func TestRejoinReplacesObsoleteNode(t *testing.T) {
	const name, host = "us-east-1/3", "c.example.com"
	c, err := Prepare(t.TempDir(), Options{Regions: []string{"us-east-1"}, AnyPort: true, Hosts: map[string]string{name: host}}, process.Program{}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	token := trust.NewToken(c.File.Addr(c.File.Port + JoinPort))
	end, err := c.membership().ServeJoins(token, func(req membership.JoinRequest) (membership.JoinResponse, error) {
		return c.reloaded().membership().HandleJoin(t.Context(), req)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer end(t.Context())
	machine := layout.Dir(t.TempDir())
	join := func() (id string) {
		t.Helper()
		_, got, err := membership.JoinWithRetry(t.Context(), string(machine), token, membership.JoinRequest{Region: "us-east-1", Host: host}, t.Logf)
		if err != nil || got != name {
			t.Fatalf("it got %q: %v", got, err)
		}
		f, err := layout.ReadNode(machine.Node(name))
		if err != nil {
			t.Fatal(err)
		}
		return f.ID
	}
	first := join()
	if again := join(); again != first {
		t.Errorf("it got %s in place of %s, which is in the cluster", again, first)
	}
	give := func(next string) { // assigns the machine a new node ID, as a recovery would
		t.Helper()
		updateErr := c.membership().UpdateRegion("us-east-1", func(r *layout.Region) { r.Nodes[2].ID = next })
		waits, err := layout.ReadNode(c.Dir.Node(name))
		waits.ID, waits.ClaimedBy = next, ""
		if err := errors.Join(updateErr, err, layout.WriteNode(c.Dir.Node(name), waits)); err != nil {
			t.Fatal(err)
		}
	}
	kept := func() []string {
		dirs, _ := filepath.Glob(filepath.Join(string(machine), ".lost-*", filepath.FromSlash(name), "keystore")) // the pattern is valid
		return dirs
	}
	const second, third = "22222222-2222-4222-8222-222222222222", "33333333-3333-4333-8333-333333333333"
	give(second)
	if now := join(); now != second {
		t.Errorf("the machine kept its old node ID %s", now)
	}
	if had := kept(); len(had) != 1 {
		t.Errorf("old key rings moved aside: %q", had)
	}

	give(third)
	moved, err := datadir.MoveJoinedAside(machine)
	if err == nil { // simulate a crash partway through the move
		err = os.Rename(filepath.Join(moved, "us-east-1"), filepath.Join(string(machine), "us-east-1"))
	}
	if err != nil {
		t.Fatal(err)
	}
	if now := join(); now != third {
		t.Errorf("the machine kept its old node ID %s", now)
	}
	if had := kept(); len(had) != 2 {
		t.Errorf("old key rings moved aside: %q", had)
	}
}

const fakeRemote = "us-east-1/3"

// withFakeRemote returns a cluster whose node fakeRemote is on another machine, and the port that serves
// api as that node's admin API.
func withFakeRemote(t *testing.T, api http.Handler) (*Cluster, net.Listener) {
	t.Helper()
	o := Options{Regions: []string{"us-east-1"}, Hosts: map[string]string{fakeRemote: "c.example.com"}, AnyPort: true}
	c, err := Prepare(t.TempDir(), o, process.Program{}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, _ := c.File.Node(fakeRemote)
	node.Internal = listener.Addr().String()
	if err := layout.WriteCluster(c.Dir, c.File); err != nil {
		t.Fatal(err)
	}
	self, err := trust.Load(c.Dir, c.File, trust.Name{Role: trust.Node, Node: node.Name, ID: node.ID})
	if err != nil {
		t.Fatal(err)
	}

	hello := forward.Hello{Cluster: c.File.ID, Region: "us-east-1"}
	gate := self.Gate(func(trust.Name) error { return nil })
	port := forward.Listen(listener, hello, gate, nil, slog.New(slog.DiscardHandler))
	server := &http.Server{Handler: api}
	go server.Serve(port.Admin())
	t.Cleanup(func() { server.Close(); port.Close() })
	return c, listener
}

func TestSharedFilesAreSentUnlessDigestMatches(t *testing.T) {
	t.Parallel()
	for stored, wantSent := range map[string]bool{"current": false, "older": true, "": true} {
		mux := http.NewServeMux()
		c, _ := withFakeRemote(t, mux)
		if stored != "" { // otherwise the node responds with an error
			mux.HandleFunc("GET /v1/shared/digest", func(w http.ResponseWriter, _ *http.Request) {
				_ = json.NewEncoder(w).Encode(stored)
			})
		}
		var sent atomic.Bool
		mux.HandleFunc("PUT /v1/shared", func(http.ResponseWriter, *http.Request) { sent.Store(true) })
		if err := c.syncRemote(t.Context(), fakeRemote, "current"); err != nil {
			t.Fatal(err)
		}
		if sent.Load() != wantSent {
			t.Errorf("digest %q: sent the files: %t, want %t", stored, sent.Load(), wantSent)
		}
	}
}

// A remote node can be suspended before it has responded to the request to pause.
func TestRemotePauseWithoutResponse(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	c, _ := withFakeRemote(t, mux)
	id := c.File.ID
	var paused atomic.Bool
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(adminapi.Status{ClusterID: id, Name: fakeRemote, Paused: paused.Load()})
	})
	mux.HandleFunc("POST /v1/pause", func(_ http.ResponseWriter, r *http.Request) {
		paused.Store(true)
		<-r.Context().Done()
	})
	if err := c.Pause(t.Context(), fakeRemote); err != nil || !paused.Load() {
		t.Errorf("Pause returned %v; the node is paused: %t", err, paused.Load())
	}
}

func TestKillDoesNotTakeFailingRemoteNodeForDown(t *testing.T) {
	t.Parallel()
	c, node := withFakeRemote(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		http.Error(w, "overloaded", http.StatusInternalServerError)
	}))
	if err := c.Kill(t.Context(), fakeRemote); !errors.Is(err, ErrUnknown) {
		t.Errorf("Kill of a node that responds with an error returned %v", err)
	}
	node.Close()
	if err := c.Kill(t.Context(), fakeRemote); err != nil {
		t.Errorf("Kill of a node that is down returned %v", err)
	}
}

func TestStopWaitsForSlowRemoteNode(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	c, node := withFakeRemote(t, mux)
	id := c.File.ID
	var requests atomic.Int32
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		if n := requests.Add(1); n == 1 {
			<-r.Context().Done()
			return
		}
		_ = json.NewEncoder(w).Encode(adminapi.Status{ClusterID: id, Name: fakeRemote})
	})
	var stopped atomic.Bool
	mux.HandleFunc("POST /v1/shutdown", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		stopped.Store(true)
		node.Close()
	})
	if err := c.Stop(t.Context(), fakeRemote); err != nil || !stopped.Load() {
		t.Errorf("Stop returned %v; the node has stopped: %t", err, stopped.Load())
	}
}
