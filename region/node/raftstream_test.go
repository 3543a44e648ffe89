package node

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// TestRaftStreamDialsOnlyTheNamedServer lets cluster.json change between the lookup of a server's address and the
// handshake, which then accepts the server's replacement.
func TestRaftStreamDialsOnlyTheNamedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		predecessor, replacement, unlisted := ids[2], ids[3], ids[1]
		key := filepath.Join(t.TempDir(), "ca.key")
		root, err := trust.Create(key)
		must(err)
		self, err := trust.Open(key, root, trust.Name{Role: trust.Node, Node: "us-east-1/3", ID: replacement})
		must(err)
		host := memnet.New().Host()
		defer host.Kill()
		listener, err := host.Listen("127.0.0.1:0")
		must(err)
		port := forward.Listen(listener, forward.Hello{Cluster: "c", Region: "us-east-1"},
			self.Gate(func(trust.Name) error { return nil }),
			self.Dialer(host.DialContext, func(string) string { return replacement }), slog.New(slog.DiscardHandler))
		defer port.Close()
		stream := raftStream{port: port, addrOf: func(id string) string {
			if id == unlisted {
				return ""
			}
			return listener.Addr().String()
		}}

		conn, err := stream.Dial(raft.ServerAddress(replacement), time.Second)
		must(err)
		conn.Close()
		for id, want := range map[string]string{predecessor: "expected Raft server", unlisted: "does not list"} {
			if _, err := stream.Dial(raft.ServerAddress(id), time.Second); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("dialing %s returned %v, want an error with %q", id, err, want)
			}
		}
	})
}
