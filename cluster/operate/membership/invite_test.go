package membership

import (
	"context"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// invite invites a machine as place, and runs join with the token meanwhile.
func (c *fakeCluster) invite(ctx context.Context, place string, join func(trust.Token)) (Addition, error) {
	done := make(chan struct{})
	added, err := c.manager().Invite(ctx, place, false, time.Minute, func(text string) {
		token, err := trust.ParseToken(text)
		must(c.t, err)
		go func() {
			defer close(done)
			join(token)
		}()
	})
	<-done
	return added, err
}

func (c *fakeCluster) accept(token trust.Token) (layout.Dir, error) {
	dir, _, err := Join(c.t.Context(), c.t.TempDir(), token, c.request(machineA))
	return dir, err
}

const provisioned = `
	log: received a join request from 127.0.0.2
	check ports of us-east-1/2
	cluster.json: 1 2@127.0.0.2
	log: node us-east-1/2 has ID *
	push layout`

func TestInviteAdmitsOneMachine(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		got, err := c.invite(t.Context(), east, func(token trust.Token) {
			_, err := c.manager().Invite(t.Context(), east, false, time.Minute, nil)
			wantError(t, err, nil, "*another invitation may be pending*")
			dir, err := c.accept(token)
			if err != nil {
				t.Error(err)
				return
			}
			_, err = c.accept(token)
			wantError(t, err, nil, "*this token was already used*")
			if err := c.start(dir, c.node(2)); err != nil {
				t.Error(err)
			}
		})
		must(t, err)
		c.wantSteps(provisioned + admitted)
		if want := (Addition{Name: nodeName(2), ID: c.node(2).ID}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		c.wantUnlocked()
	})
}

func TestInvitationEnds(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		start := time.Now()
		_, err := c.invite(t.Context(), east, func(token trust.Token) {
			time.Sleep(time.Minute + time.Second)
			_, err := c.accept(token)
			wantError(t, err, nil, "cannot reach the cluster*")
		})
		wantError(t, err, client.ErrUnknown, "*no machine joined within 1m0s, and the token has expired")

		ctx, cancel := context.WithCancel(t.Context())
		_, err = c.invite(ctx, east, func(trust.Token) { cancel() })
		wantError(t, err, context.Canceled, "*")
		if waited := time.Since(start); waited >= 2*time.Minute {
			t.Errorf("a canceled invitation stayed open: %v passed", waited)
		}
		c.wantSteps("")
	})
}

func TestInviteRollsBackNodeThatNeverStarts(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		_, err := c.invite(t.Context(), east, func(token trust.Token) { c.accept(token) })
		wantError(t, err, client.ErrUnknown, "node us-east-1/2 did not become ready and was removed * does not respond *")
		left, _ := filepath.Glob(string(c.dir.Node(nodeName(2))) + "*")
		if got := describe(&c.file().Regions[0]); got != "1" || len(left) > 0 {
			t.Errorf("the nodes are %s, and %q remain", got, left)
		}
	})
}

func TestInviteReportsFailedRollback(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		c.on("raft: add us-east-1/2", reject(http.StatusBadRequest))
		c.on("stop us-east-1/2", interrupt)
		_, err := c.invite(t.Context(), east, func(token trust.Token) {
			if dir, err := c.accept(token); err == nil {
				c.start(dir, c.node(2))
			}
		})
		wantError(t, err, errInterrupted, "Bad Request; * still in the cluster, so run `meridian remove us-east-1/2`: *")
	})
}

func TestInviteSendsItsErrorToTheMachine(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		check := func(ctx context.Context, place, want string) {
			t.Helper()
			var rejection error
			_, err := c.invite(ctx, place, func(token trust.Token) { _, rejection = c.accept(token) })
			wantError(t, err, nil, want)
			wantError(t, rejection, nil, "the cluster rejected the join request: "+want)
		}
		check(t.Context(), nodeName(1), "*node us-east-1/1 already exists*")

		defer c.lock()()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		check(ctx, east, "*"+errLocked.Error())
		if datadir.Exists(string(c.dir.Node(nodeName(2)))) {
			t.Error("a node was provisioned")
		}
	})
}
