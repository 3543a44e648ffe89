package chaos_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestScheduleWithAList(t *testing.T) {
	t.Parallel()
	schedule, err := chaos.ParseSchedule("0s partition us-east-1/majority us-east-1 --for 1s")
	kmstest.OK(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 3}})
		majority, err := c.Client().Resolve(t.Context(), "us-east-1/majority")
		kmstest.OK(t, err)
		var applied chaos.Applied
		during := make(chan fault.Table, 1)
		drive := func(ctx context.Context, inject func(context.Context, chaos.Fault) chaos.Applied) {
			time.AfterFunc(500*time.Millisecond, func() {
				table, _ := fault.Load(c.Dir.FaultsFile()) // empty after an error
				during <- table
			})
			applied = inject(ctx, schedule[0])
		}
		_, err = chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{Schedule: schedule, Drive: drive})
		kmstest.OK(t, err)

		if want := append(majority, "us-east-1"); !slices.Equal(applied.Nodes, want) {
			t.Errorf("the fault resolved to %q (error %q), want %q", applied.Nodes, applied.Error, want)
		}
		if table := <-during; len(table.Rules) != 2 {
			t.Errorf("during the fault, the rules are %v, want two", table.Rules)
		}
		after, err := fault.Load(c.Dir.FaultsFile())
		kmstest.OK(t, err)
		if len(after.Rules) > 0 {
			t.Errorf("the fault left the rules %v", after.Rules)
		}
	})
}

func TestBadListFailsBeforeTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		regions := []string{"us-east-1", "eu-west-1"}
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 1}})
		for ends, want := range map[string]string{
			"us-east-1 eu-west-1/1,eu-west-1/2": "no node eu-west-1/2",
			"us-east-1 us-east-1/1,us-east-1/1": "covers no link",
			"us-east-1/1 us-east-1,eu-west-1":   "in the test of a program",
		} {
			schedule, err := chaos.ParseSchedule("1s partition " + ends + " --for 1s")
			kmstest.OK(t, err)
			drive := func(context.Context, func(context.Context, chaos.Fault) chaos.Applied) {}
			_, err = chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{Schedule: schedule, Drive: drive})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", ends, err, want)
			}
		}
	})
}

func TestMajorityOmitsReadReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		_, err := c.Add(t.Context(), "us-east-1", true)
		kmstest.OK(t, err)
		majority, err := c.Client().Resolve(t.Context(), "us-east-1/majority")
		kmstest.OK(t, err)
		if want := []string{"us-east-1/1"}; !slices.Equal(majority, want) {
			t.Errorf("the majority is %q, want %q", majority, want)
		}
	})
}
