package integration_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/lease"
)

// Node 3 sleeps while the Region grows, and so takes nodes 1 and 3 for a majority. The empty replacement of node 1
// has that node's address, but must not vote in its name.
func TestReplacementDoesNotVoteForPredecessor(t *testing.T) {
	sizetest.Slow(t)
	withNodes(t, 3, func(t *testing.T, c *realCluster) {
		const replaced, sleeper = east + "/1", east + "/3"
		kmstest.OK(t, c.Stop(t.Context(), sleeper))
		for range 2 {
			_, err := c.Add(t.Context(), east, false)
			kmstest.OK(t, err)
		}
		for _, a := range []string{replaced, sleeper} {
			for _, b := range []string{east + "/2", east + "/4", east + "/5"} {
				kmstest.OK(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: a, B: b}))
			}
		}
		kmstest.OK(t, c.Stop(t.Context(), replaced))
		time.Sleep(5 * time.Second)

		ctx, cancel := context.WithCancel(t.Context())
		var commands sync.WaitGroup
		defer commands.Wait()
		defer cancel()
		predecessor := c.node(replaced)
		commands.Go(func() { _, _ = c.Replace(ctx, replaced, false) }) // neither node can become ready
		time.Sleep(5 * time.Second)
		commands.Go(func() { _ = c.Start(ctx, sleeper) })
		time.Sleep(10 * time.Second)

		empty, err := c.Client().NodeStatus(ctx, replaced)
		kmstest.OK(t, err)
		if empty.ID == predecessor.ID {
			t.Fatal("the node was not replaced")
		}
		stale, err := c.Client().NodeStatus(ctx, sleeper)
		kmstest.OK(t, err)
		if stale.Role == adminapi.Leader {
			t.Error("a node with an old configuration was elected by the replacement")
		}
	})
}

// A removal that is only in the leader's log can still be overwritten, so the node must keep its data.
func TestUncommittedRemovalKeepsNode(t *testing.T) {
	withNodes(t, 3, func(t *testing.T, c *realCluster) {
		time.Sleep(5 * time.Second)
		removed, slow := c.node(c.followers()[0]), c.followers()[1]
		time.AfterFunc(100*time.Millisecond, func() { // while the leader waits for the node's read lease to end
			c.Machines.SetDisk(slow, func(op string) time.Duration {
				if op == "write entries" {
					return 25 * time.Second
				}
				return 0
			})
		})
		defer c.Machines.SetDisk(slow, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		_, err := c.Remove(ctx, removed.Name, true)
		c.wantError(err, true, "may still be a member")
		c.wantKept(removed)
	})
}

func TestMembershipChangesAreOneLeaseApart(t *testing.T) {
	withNodes(t, 1, func(t *testing.T, c *realCluster) {
		var changes []time.Time
		c.onNote = func(note string) {
			if strings.Contains(note, "joined the Raft group") || strings.Contains(note, "is now a voter") {
				changes = append(changes, time.Now())
			}
		}
		for range 3 {
			_, err := c.Add(t.Context(), east, false)
			kmstest.OK(t, err)
		}
		if len(changes) != 6 {
			t.Fatalf("saw %d changes, want 6", len(changes))
		}
		for i := 1; i < len(changes); i++ {
			if gap := changes[i].Sub(changes[i-1]); gap < lease.Length {
				t.Errorf("change %d came %v of virtual time after the previous one", i+1, gap)
			}
		}
	})
}
