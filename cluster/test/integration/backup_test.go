package integration_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// breakingNetwork breaks a connection to addr in the middle of a snapshot, and first calls onBreak.
type breakingNetwork struct {
	network.Network
	addr    string
	onBreak func()
}

func (n breakingNetwork) DialContext(ctx context.Context, protocol, addr string) (net.Conn, error) {
	conn, err := n.Network.DialContext(ctx, protocol, addr)
	if err != nil || addr != n.addr {
		return conn, err
	}
	const limit = 32 << 10 // more than the status responses, and half of the snapshot
	return breakingConn{conn, &io.LimitedReader{R: conn, N: limit}, n.onBreak}, nil
}

type breakingConn struct {
	net.Conn
	in      *io.LimitedReader
	onBreak func()
}

func (c breakingConn) Read(b []byte) (int, error) {
	if c.in.N == 0 {
		c.onBreak()
	}
	return c.in.Read(b)
}

// The first node's snapshot is truncated. Other nodes are then killed, after the backup has listed them.
func TestBackupTriesEachNode(t *testing.T) {
	sizetest.Slow(t)
	const region, first, second, third = "us-east-1", "us-east-1/1", "us-east-1/2", "us-east-1/3"
	all := []string{first, second, third}
	for name, tc := range map[string]struct {
		killedBefore, killed, logged []string
		interrupted                  bool
		err                          string
	}{
		"last works":  {killed: all[1:2], logged: all[:2]},
		"all fail":    {killed: all[1:], logged: all, err: "backup of node " + third + ": "},
		"no node":     {killedBefore: all, err: "no node of us-east-1 answers"},
		"interrupted": {interrupted: true, err: "was interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := operate.Options{Regions: []string{region}, Nodes: 3}
				c := bubbletest.New(t, bubbletest.Options{Options: options})
				for range 20 {
					c.KMS(region).Make(false)
				}
				time.Sleep(5 * time.Second) // until all nodes are equally up to date
				status, err := c.Client().NodeStatus(t.Context(), third)
				kmstest.OK(t, err)
				kill := func(names []string) {
					for _, name := range names {
						kmstest.OK(t, c.Kill(t.Context(), name))
					}
				}
				kill(tc.killedBefore)
				var failed []string
				c.Note = func(format string, args ...any) {
					if rest, ok := strings.CutPrefix(fmt.Sprintf(format, args...), "backup of node "); ok {
						node, _, _ := strings.Cut(rest, ":")
						failed = append(failed, node)
						if node == first {
							kill(tc.killed)
						}
					}
				}

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				node, _ := c.File.Node(first)
				breaking := breakingNetwork{Network: c.Program.Network, addr: node.Internal, onBreak: func() {}}
				if tc.interrupted {
					breaking.onBreak = cancel
				}
				c.Program.Network = breaking
				adminapi.Disconnect(c.Dir)
				file := filepath.Join(t.TempDir(), "backup")
				info, err := c.Backup(ctx, region, file)
				if !slices.Equal(failed, tc.logged) {
					t.Errorf("failures of %q were logged, want %q", failed, tc.logged)
				}
				if tc.err != "" {
					left, _ := os.ReadDir(filepath.Dir(file))
					if err == nil || !strings.Contains(err.Error(), tc.err) || len(left) > 0 {
						t.Errorf("got %v and the files %v, want %q and none", err, left, tc.err)
					}
					if len(tc.killed) > 0 && !strings.Contains(fmt.Sprint(err), "connection refused") {
						t.Errorf("%v lacks the last node's cause", err)
					}
					return
				}
				kmstest.OK(t, err)
				stored, err := backup.Inspect(t.Context(), file)
				kmstest.OK(t, err)
				if info.Node != third || stored.Seq != status.Seq || stored.Digest != info.Digest {
					t.Errorf("%+v, stored as %+v, is not the state of %s at record %d", info, stored, third, status.Seq)
				}
			})
		})
	}
}
