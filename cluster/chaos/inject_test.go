package chaos_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/view"
)

// TestRequestAndKeyFaults checks that rules and lag are active during their faults and gone afterwards,
// that primaries move, and that the checkers accept all of it.
func TestRequestAndKeyFaults(t *testing.T) {
	t.Parallel()
	schedule, err := chaos.ParseSchedule(`
0s move-primary eu-west-1
1s outage us-east-1 mode refuse for 2s
1s throttle eu-west-1 p 0.5 for 1h
1s lag by 1s for 2s
4s rotate
`)
	kmstest.OK(t, err)
	synctest.Test(t, func(t *testing.T) {
		regions := []string{"us-east-1", "eu-west-1"}
		c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{Regions: regions, Nodes: 1}})
		api, err := controlapi.ForCluster(c.Client())
		kmstest.OK(t, err)
		active := func() (text string) {
			faults, err := api.Faults(t.Context())
			if err != nil {
				t.Error(err)
			}
			for _, f := range faults {
				text += f.Text + "\n"
			}
			return text
		}
		observe := func(ctx context.Context, _ *cluster.Cluster) clients.Verdict {
			time.Sleep(2 * time.Second)
			wanted := []string{"outage (refuse) on every operation in us-east-1", "probability 0.5", "up to 1s"}
			for _, want := range wanted {
				if got := active(); !strings.Contains(got, want) {
					t.Errorf("%q is not among the active faults:\n%s", want, got)
				}
			}
			held, silent := c.Client().EveryKey(ctx, 0)
			for _, key := range view.KeysOf(regions, silent, held.States).Rows {
				replicated := key.Members[0] != nil && key.Members[1] != nil
				movable := replicated && key.Members[0].State == "Enabled" && key.Members[1].State == "Enabled"
				if movable && key.Primary != "eu-west-1" {
					t.Errorf("the primary of %s is in %s", key.Key, key.Primary)
				}
			}
			return clients.Verdict{}
		}
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{
			For: 5 * time.Second, Clients: 1, Pace: time.Hour, Schedule: schedule, Auditors: []chaos.Auditor{observe},
		})
		kmstest.OK(t, err)
		if report.Violated() || report.Worked != len(schedule) || active() != "" {
			t.Errorf("%s%+v\nstill active: %s", report, report.Faults, active())
		}
		for _, op := range report.ByOp {
			if op.Name == "RotateKeyOnDemand" && op.OK >= 5 {
				return
			}
		}
		t.Errorf("too few keys were rotated: %+v", report.ByOp)
	})
}
