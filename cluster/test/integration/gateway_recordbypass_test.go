package integration_test

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// recordBlock returns what the gateway records while block runs.
func recordBlock(t *testing.T, c *bubbletest.Cluster, block func()) *history.History {
	t.Helper()
	file := filepath.Join(t.TempDir(), "run.jsonl")
	_, err := recorder.Start(t.Context(), c.Client(), file, recorder.DefaultMaxBytes)
	kmstest.OK(t, err)
	block()
	_, err = recorder.Stop(t.Context(), c.Client())
	kmstest.OK(t, err)
	h, err := recording.Load(file)
	kmstest.OK(t, err)
	return h
}

func TestVerdictCountsDirectRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const node = firstRegion + "/1"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{firstRegion}, Nodes: 1}})
		key := c.At(node).Make(false) // before the recording

		h := recordBlock(t, c, func() {
			c.At(node).Seal(key, "first")
			c.At(node).Seal(key, "second")
			time.Sleep(time.Second) // for the gateway to poll the node
			kmstest.OK(t, c.Restart(t.Context(), node))
			c.KMS(firstRegion).Seal(key, "recorded")
			c.At(node).Seal(key, "third")
		})

		const want = "\n3 requests bypassed the recording"
		if got := clients.Summary(clients.CheckAll(h, clients.Options{})); !strings.Contains(got, want) {
			t.Errorf("the summary is %q, want it to contain %q", got, want)
		}
	})
}
