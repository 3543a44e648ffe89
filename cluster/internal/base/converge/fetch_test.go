package converge_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/base/converge"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

const east = "us-east-1"

// oldLeader serves the admin routes of a release that has no /v1/backlog. It is a fake because every node
// of this release has that route.
type oldLeader struct {
	status        control.Status
	clock         control.Clock
	links         []relay.Lag
	backlogStatus int
}

func (l *oldLeader) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, ok := map[string]any{"/v1/status": l.status, "/v1/clock": l.clock, "/v1/lag": l.links}[r.URL.Path]
	if !ok {
		w.WriteHeader(l.backlogStatus)
		return
	}
	_ = json.NewEncoder(w).Encode(body)
}

func (l *oldLeader) connect(t *testing.T) *control.Client {
	const name = east + "/1"
	server := httptest.NewServer(l)
	t.Cleanup(server.Close)
	dir := layout.Dir(t.TempDir())
	node := layout.Node{Name: name, ID: "n1", KMS: "127.0.0.1:5001", Internal: "127.0.0.1:5002", NATS: "127.0.0.1:5003"}
	file := &layout.Cluster{Format: layout.Format, ID: "c", Host: "127.0.0.1", Port: 5000}
	file.Regions = []layout.Region{{Name: east, Nodes: []layout.Node{node}}}
	if err := layout.WriteCluster(dir, file); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(string(dir.Node(name)), 0o700); err != nil {
		t.Fatal(err)
	}
	admin := layout.AdminFile{Format: layout.Format, Addr: server.Listener.Addr().String()}
	if err := layout.WriteFile(dir.Node(name).Admin(), admin, 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := control.Connect(nil, dir, name)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// During a rolling upgrade, a wait must not take an old leader's pending work for convergence.
func TestFetchFromAnEarlierRelease(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*oldLeader)
		want   string
	}{
		{"idle", func(*oldLeader) {}, "received all true, pending all true, 0 pending"},
		{"log grew", func(l *oldLeader) { l.status.Seq++ }, "received all false, pending all true, 0 pending"},
		{"new term", func(l *oldLeader) { l.status.Term++ }, "received all false, pending all true, 0 pending"},
		{"behind", func(l *oldLeader) { l.links[0].PendingKeys = 2 }, "received all true, pending all false, 0 pending"},
		{"overdue", func(l *oldLeader) { l.clock.Overdue = true }, "received all true, pending all true, 1 pending"},
		{"deposed", func(l *oldLeader) { l.status.Role = "" }, "error"},
		{"broken", func(l *oldLeader) { l.backlogStatus = http.StatusInternalServerError }, "error"},
	} {
		status := control.Status{Role: control.Leader, Term: 2, Seq: 7}
		before := &oldLeader{status: status, links: make([]relay.Lag, 1), backlogStatus: http.StatusNotFound}
		previous, err := converge.Fetch(t.Context(), before.connect(t), nil)
		if err != nil {
			t.Fatal(err)
		}

		after := &oldLeader{status: status, links: make([]relay.Lag, 1), backlogStatus: http.StatusNotFound}
		tt.change(after)
		got := "error"
		if r, err := converge.Fetch(t.Context(), after.connect(t), previous); err == nil {
			got = fmt.Sprintf("received all %t, pending all %t, %d pending", r.ReceivedAll, r.PendingAll, len(r.Pending))
		}
		if got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
