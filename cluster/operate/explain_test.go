package operate_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A Region without a quorum is a state of the cluster, which the control API must not report as its own
// failure.
func TestExplainWithoutQuorum(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		must(t, c.Kill(t.Context(), east+"/1", east+"/2"))
		time.Sleep(10 * time.Second)
		synctest.Wait()
		_, err := c.Client().Explain(t.Context(), east, adminapi.Question{Principal: "arn:aws:iam::000000000000:root", Action: "kms:CreateKey"})
		if !errors.Is(err, errkind.Conflict) {
			t.Errorf("got %v, want a conflict", err)
		}
	})
}
