package integration_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func TestLeaderNeedsAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		direct := controlapi.Direct(c.Cluster.Cluster)
		get := func() (l controlapi.Leadership) {
			kmstest.OK(t, direct.Do(t.Context(), http.MethodGet, "/regions/"+east+"/leader", nil, &l))
			return l
		}
		old := get()
		if len(old.Followers) != 2 {
			t.Fatalf("got %+v, want two followers", old)
		}

		for _, follower := range old.Followers {
			_, err := direct.AddFault(t.Context(), controlapi.NetworkFault{Kind: "partition", A: old.Leader, B: follower})
			kmstest.OK(t, err)
		}
		if got := get().Leader; got == old.Leader {
			t.Errorf("got the leader %s, which is partitioned from both followers", got)
		}
		time.Sleep(10 * time.Second)
		next := get()
		if len(next.Followers) != 1 {
			t.Fatalf("got %+v after the election, want one follower", next)
		}

		kmstest.OK(t, c.Kill(t.Context(), next.Followers[0]))
		if got := get().Leader; got != "" {
			t.Errorf("got the leader %s, whose only follower was killed", got)
		}
	})
}

func TestRolesNameNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		direct, ctx := controlapi.Direct(c.Cluster.Cluster), t.Context()
		var l controlapi.Leadership
		kmstest.OK(t, direct.Do(ctx, http.MethodGet, "/regions/"+east+"/leader", nil, &l))
		kill := func(role string, want ...string) {
			t.Helper()
			got, err := direct.OnNodes(ctx, "kill", east+role)
			if !slices.Equal(got, want) {
				t.Errorf("kill %s returned %q, %v, want %q", role, got, err, want)
			}
		}

		for _, command := range []string{"start", "resume"} {
			_, err := direct.OnNodes(ctx, command, east+"/follower")
			if err == nil || !strings.Contains(err.Error(), "write "+east) {
				t.Errorf("%s of a follower returned %v, want advice to name the Region", command, err)
			}
		}

		_, err := direct.AddFault(ctx, controlapi.NetworkFault{Kind: "partition", A: east + "/follower", B: east})
		kmstest.OK(t, err)
		kill("/follower", l.Followers[0]) // although it is isolated
		if got, err := c.Client().ResolveLeader(ctx, east+"/follower"); got != l.Followers[1] {
			t.Errorf("the next follower is %q, %v, want %s", got, err, l.Followers[1])
		}
		kill("/majority", l.Leader, l.Followers[0])
	})
}
