package seed_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestLeaderIsLookedUpAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		leaders := seed.NewLeaderCache(c.Client())
		write := func() error {
			return leaders.Do(t.Context(), east, func(ctx context.Context, leader *adminapi.Client) error {
				resp, err := leader.Call(ctx, adminapi.Call{Account: seed.DefaultAccount, Operation: "CreateKey", Input: []byte("{}")})
				if resp.Err != nil {
					return resp.Err
				}
				return err
			})
		}
		kmstest.OK(t, write())

		kmstest.OK(t, c.Restart(t.Context(), c.Leader(east))) // the cached node returns as a follower
		kmstest.OK(t, write())

		kmstest.OK(t, c.Kill(t.Context(), c.Leader(east)))
		synctest.Wait() // lets the client notice that its idle connections were closed
		kmstest.OK(t, write())
		if keys := c.KMS(east).Keys(); len(keys) != 3 {
			t.Errorf("three requests created %d keys", len(keys))
		}

		for _, name := range c.File.LocalNodes() {
			kmstest.OK(t, c.Kill(t.Context(), name))
		}
		synctest.Wait()
		if err := write(); err == nil || !strings.Contains(err.Error(), "has no leader") {
			t.Errorf("without nodes: got %v, want an error about the missing leader", err)
		}
	})
}
