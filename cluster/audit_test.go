package cluster_test

import (
	"maps"
	"os"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/audit"
)

// TestAuditLogSurvivesNodeRemoval checks that audit queries still return the records of nodes that
// were removed or replaced.
func TestAuditLogSurvivesNodeRemoval(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		want := map[string]int{}
		call := func(numbers ...string) {
			t.Helper()
			for _, n := range numbers {
				_, err := c.At(east+"/"+n).ListKeys(ctx, &kms.ListKeysInput{})
				must(t, err)
				want[east+"/"+n]++
			}
		}
		call("1", "2", "3")
		must(t, second(c.Add(ctx, east+"/4", false)))
		call("4")
		must(t, second(c.Remove(ctx, east+"/3", true)))
		must(t, second(c.Remove(ctx, east+"/4", false)))
		must(t, second(c.Add(ctx, east+"/3", false)))
		must(t, second(c.Replace(ctx, east+"/2", true)))
		call("2", "3")
		time.Sleep(time.Minute) // wait for the periodic audit log flush
		told := map[string]int{}
		must(t, c.Client().Audit(ctx, client.AuditQuery{}, func(r *audit.Record) error {
			told[r.Event.Meridian.Node]++
			return nil
		}))
		if !maps.Equal(told, want) {
			t.Errorf("calls by node: %v, want %v", told, want)
		}
		if folders, err := os.ReadDir(c.Dir.KeptAudit(east)); err != nil || len(folders) != 3 {
			t.Errorf("kept: %v, %v", folders, err)
		}
	})
}
