package operate_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// TestRemoveWithStalledLeaderDisk stalls the leader's disk so that the removal request times out.
// Remove must retry until it learns the outcome.
func TestRemoveWithStalledLeaderDisk(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		added, err := c.Add(t.Context(), east, false)
		must(t, err)
		back := time.Now().Add(15 * time.Second)
		c.Machines.SetDisk(c.Leader(east), func(string) time.Duration { return max(0, time.Until(back)) })
		must(t, second(c.Remove(t.Context(), added.Name, true)))
		if got := members(t, c); got != "1 2 3" {
			t.Errorf("nodes %s", got)
		}
	})
}
