package integration_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// keyToDelete creates a key and returns a function that deletes it, and leaves the nodes time to shred it.
func (c *realCluster) keyToDelete() (deleteKey func()) {
	key := c.KMS(east).Make(false)
	in := &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: new(int32(7))}
	_, err := c.KMS(east).ScheduleKeyDeletion(c.t.Context(), in)
	kmstest.OK(c.t, err)
	return func() {
		kmstest.OK(c.t, c.AdvanceClock(c.t.Context(), 9*24*time.Hour, func(view.DueEvent) error { return nil }))
		time.Sleep(10 * time.Second)
	}
}

// wantShredding checks which nodes the leader waits for, and that it has logged KeyMaterialDestroyed only
// if there are none.
func (c *realCluster) wantShredding(waitsFor ...string) {
	c.t.Helper()
	leader, err := adminapi.Connect(c.Program.Network, c.Dir, c.Leader(east))
	kmstest.OK(c.t, err)
	status, err := leader.Status(c.t.Context())
	kmstest.OK(c.t, err)
	var got []string
	if status.ShredBacklog != nil {
		got = status.ShredBacklog.Nodes
	}
	logged := false
	for e, err := range leader.Events(c.t.Context(), adminapi.EventQuery{}) {
		kmstest.OK(c.t, err)
		logged = logged || e.Type == "KeyMaterialDestroyed"
	}
	if !slices.Equal(got, waitsFor) || logged != (len(waitsFor) == 0) {
		c.t.Errorf("the leader waits for %q, want %q; it has logged KeyMaterialDestroyed: %t", got, waitsFor, logged)
	}
}

// interruptAt returns a context that is canceled when a command prints a note with the given text.
func (c *realCluster) interruptAt(text string) context.Context {
	ctx, cancel := context.WithCancel(c.t.Context())
	c.t.Cleanup(cancel)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onNote = func(note string) {
		if strings.Contains(note, text) {
			cancel()
		}
	}
	return ctx
}

func TestShreddingWaitsForJoiningNode(t *testing.T) {
	withNodes(t, 1, func(t *testing.T, c *realCluster) {
		deleteKey := c.keyToDelete()
		const name = east + "/2"
		if _, err := c.Add(c.interruptAt("has ID"), name, false); err == nil {
			t.Fatal("the addition was not interrupted")
		}
		kmstest.OK(t, c.Stop(t.Context(), name))
		deleteKey()
		c.wantShredding(name)

		_, err := c.Add(t.Context(), name, false)
		kmstest.OK(t, err)
		time.Sleep(10 * time.Second)
		c.wantShredding()
	})
}

func TestShreddingWaitsForLeavingNode(t *testing.T) {
	withNodes(t, 3, func(t *testing.T, c *realCluster) {
		deleteKey := c.keyToDelete()
		name := c.followers()[0]
		kmstest.OK(t, c.Kill(t.Context(), name))
		if _, err := c.Remove(c.interruptAt("removed member"), name, false); err == nil {
			t.Fatal("the removal was not interrupted")
		}
		deleteKey()
		c.wantShredding(name)

		_, err := c.Remove(t.Context(), name, false)
		kmstest.OK(t, err)
		time.Sleep(10 * time.Second)
		c.wantShredding()
	})
}
