package integration_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/node"
)

// TestInspectionAwaitsNewLife reads the logs between a rebuilt Region's first election and its first record. Its log
// then lacks a key record that another Region has accepted, and does not yet say why.
func TestInspectionAwaitsNewLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const east, west = "us-east-1", "eu-west-1"
		slowDisk := func(c *node.Config) {
			c.Machine.OnWrite = func(string) { time.Sleep(50 * time.Millisecond) }
		}
		options := operate.Options{Regions: []string{east, west}, Nodes: 1}
		c := bubbletest.New(t, bubbletest.Options{Options: options, Change: slowDisk})
		ctx := t.Context()
		c.KMS(east).Replicate(c.KMS(east).Make(true), c.KMS(west))
		kmstest.OK(t, c.Kill(ctx, east+"/1"))

		inspection := c.Client().NewInspection()
		recovered := make(chan error, 1)
		go func() {
			_, err := c.RecoverRegion(ctx, east, operate.RecoverOptions{Force: true, Empty: true})
			recovered <- err
		}()
		for len(recovered) == 0 {
			_, _ = inspection.Read(ctx) // fails until the node is up
			time.Sleep(20 * time.Millisecond)
		}
		kmstest.OK(t, <-recovered)
		report, err := inspection.Finish(ctx)
		if err != nil || !report.OK {
			t.Errorf("Finish = %+v, %v; want a report without violations", report, err)
		}
	})
}
