package integration_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// firewall drops the new connections to some addresses.
type firewall struct {
	network.Network
	blocked *sync.Map
}

func (f firewall) DialContext(ctx context.Context, kind, addr string) (net.Conn, error) {
	if _, blocked := f.blocked.Load(addr); blocked {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return f.Network.DialContext(ctx, kind, addr)
}

func TestStatusNamesUnresponsiveNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const region = "us-east-1"
		blocked := &sync.Map{}
		defer blocked.Clear()
		c := bubbletest.New(t, bubbletest.Options{
			Options: operate.Options{Regions: []string{region}, Nodes: 3},
			Network: func(n network.Network) network.Network { return firewall{n, blocked} },
		})
		leader := c.Leader(region)
		time.Sleep(time.Second) // until both followers know the leader
		followers := slices.DeleteFunc(c.File.Regions[0].Names(), func(name string) bool { return name == leader })

		for _, test := range []struct {
			blocked       []string
			leader, state string
		}{
			{nil, leader, "up"},
			{followers[:1], leader, "up"},
			{[]string{leader}, leader, "up"},
			{[]string{leader, followers[0], followers[1]}, "", "unknown"},
		} {
			blocked.Clear()
			for _, name := range test.blocked {
				n, _ := c.File.Node(name)
				blocked.Store(n.Internal, true)
			}
			adminapi.Disconnect(c.Dir) // a new command has no connections
			s, err := c.Client().Status(t.Context())
			kmstest.OK(t, err)

			if got := s.Regions[0].Leader; got != test.leader {
				t.Errorf("without %v, the leader is %q, want %q", test.blocked, got, test.leader)
			}
			var problems []string
			for _, a := range s.Diagnosis {
				problems = append(problems, a.About)
			}
			if diff := cmp.Diff(slices.Sorted(slices.Values(test.blocked)), problems); diff != "" {
				t.Errorf("subjects of the problems (-want +got):\n%s", diff)
			}
			text := strings.Join(strings.Fields(s.Text()), " ")
			want := []string{region + " " + test.state}
			for _, name := range test.blocked {
				want = append(want, name+" running unresponsive", "problem: "+name+": runs, but does not respond")
			}
			for _, line := range want {
				if !strings.Contains(text, line) {
					t.Errorf("the status lacks %q:\n%s", line, s.Text())
				}
			}
		}
	})
}
