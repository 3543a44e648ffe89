package operate_test

import (
	"context"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// Each command is killed at each of its progress messages. No supervisor admits nodes in the background.
func TestAdviceFinishesMembershipChange(t *testing.T) {
	for name, change := range map[string]func(context.Context, *bubbletest.Cluster) error{
		"replace": func(ctx context.Context, c *bubbletest.Cluster) error { return second(c.Replace(ctx, node2, true)) },
		"remove":  func(ctx context.Context, c *bubbletest.Cluster) error { return second(c.Remove(ctx, node2, false)) },
	} {
		withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
			for step := 1; ; step++ {
				message := interruptAt(t, c, step, true, func(ctx context.Context) error { return change(ctx, c) })
				if message == "" {
					return
				}
				(&disaster{t: t, c: c}).followAdvice()
				if got := members(t, c); got != "1 2 3" {
					t.Fatalf("%s was killed at %q, and the advice left the nodes %s", name, message, got)
				}
			}
		})
	}
}

func TestInterruptedRootKeyChangeIsFinished(t *testing.T) {
	nodetest.CheapPassphrases(t)
	t.Setenv(rootlock.PassphraseVariable, rightPassphrase)
	dir := t.TempDir()
	c := prepareOnly(t, dir, operate.Options{Regions: []string{east}, Nodes: 3})
	for _, provider := range []string{"passphrase", operate.RootInFile} {
		wantLocked := provider != operate.RootInFile
		stored := *c.File // as the command leaves it if it is killed before it converts a key
		stored.RootKey = map[bool]string{true: provider}[wantLocked]
		must(t, layout.WriteCluster(c.Dir, &stored))
		want := "up --detach --root-key " + provider
		if next := status(t, c).Diagnosis[0].Next; next != want {
			t.Errorf("the next step is %q, want %q", next, want)
		}

		c = prepareOnly(t, dir, operate.Options{RootKey: provider})
		for _, name := range c.File.Nodes() {
			note, err := c.Dir.Node(name).Ring().Note()
			must(t, err)
			if locked := note != ""; locked != wantLocked {
				t.Errorf("after the change to %s, the root key of %s is locked: %t", provider, name, locked)
			}
		}
	}
}

func TestClockWaitsForRegionOnOtherMachine(t *testing.T) {
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		const day = 24 * time.Hour
		ctx, us := t.Context(), c.KMS(east)
		key := us.Make(false)
		must(t, second(us.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key})))
		wantOffset := func(want time.Duration) {
			t.Helper()
			reload(t, c)
			if got := time.Duration(c.File.ClockOffsetSeconds) * time.Second; got != want {
				t.Errorf("the clock is %v ahead, want %v", got, want)
			}
		}
		reload(t, c)
		c.File.Regions[1].Nodes[0].Remote = true
		must(t, layout.WriteCluster(c.Dir, c.File))

		other := us.Make(false)
		in := &kms.ScheduleKeyDeletionInput{KeyId: &other, PendingWindowInDays: aws.Int32(7)}
		must(t, second(us.ScheduleKeyDeletion(ctx, in)))
		err := c.AdvanceClock(ctx, 40*day, func(view.DueEvent) error { return c.EndNode(ctx, west+"/1", true) })
		wantError(t, err, operate.ErrUnknown, "`meridian start "+west+"`, and then `meridian clock advance ")
		reload(t, c)
		reached := time.Duration(c.File.ClockOffsetSeconds) * time.Second
		if reached >= 40*day {
			t.Errorf("the advance went on to %v without %s", reached, west)
		}

		wantError(t, c.AdvanceClock(ctx, day, ignoreDueEvent), operate.ErrNotAdvanced, "fence "+west)
		wantOffset(reached)

		// The fence counts although east misses it, which could be lost too.
		must(t, c.EndNode(ctx, east+"/1", true))
		wantError(t, second(c.FenceLost(ctx, west, operate.FenceOptions{})), operate.ErrUnknown, east)
		must(t, c.Start(ctx, east+"/1"))
		wantError(t, c.AdvanceClock(ctx, day, ignoreDueEvent), operate.ErrRegionUnreachable)
		wantOffset(reached + day)
	})
}
