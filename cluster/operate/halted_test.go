package operate_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func withSingleNodes(t *testing.T, regions []string, test func(*testing.T, *bubbletest.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 1}}))
	})
}

func wantInStatus(t *testing.T, c *bubbletest.Cluster, want string) {
	t.Helper()
	s := status(t, c.Cluster.Cluster)
	if text := s.Text(); !strings.Contains(text, want) {
		t.Errorf("status lacks %q:\n%s", want, text)
	}
}

func TestHaltedKey(t *testing.T) {
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		us, eu := c.KMS(east), c.KMS(west)
		key, other := us.Make(true), us.Make(true)
		us.Replicate(key, eu)
		us.Replicate(other, eu)
		must(t, second(eu.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key})))
		putBack := copyRegion(t, c, west)

		must(t, second(eu.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: &key})))
		must(t, second(eu.EnableKey(ctx, &kms.EnableKeyInput{KeyId: &key})))
		us.Promote(key, eu)
		rotateKey(t, eu, key)
		newer := eu.Seal(key, "newer")
		putBack()
		must(t, runAdvice(ctx, c, "start "+west))

		wantError(t, awaitConverged(t, c), operate.ErrUnknown, key+" in "+west, "recover-region")
		wantError(t, second(c.Client().AwaitKeyConverged(ctx, client.KeyName{ID: key})), operate.ErrUnknown, "halted")
		must(t, second(c.Client().AwaitKeyConverged(ctx, client.KeyName{ID: other})))
		must(t, c.AdvanceClock(ctx, 40*24*time.Hour, func(view.DueEvent) error { return nil }))
		wantInStatus(t, c, "halted: arn:aws:kms:eu-west-1:000000000000:key/"+key)
		if halted := c.Client().HaltedKeys(ctx); len(halted[west]) != 1 {
			t.Errorf("HaltedKeys = %v, want one in %s", halted, west)
		}

		local := eu.Seal(eu.Make(false), "local")
		(&disaster{t: t, c: c}).followAdvice()
		must(t, awaitConverged(t, c))
		must(t, second(eu.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: &key})))
		must(t, second(eu.EnableKey(ctx, &kms.EnableKeyInput{KeyId: &key})))
		eu.Opens(newer, "newer")
		eu.Opens(local, "local")
	})
}

func TestRunningNodeRepairsKeyRing(t *testing.T) {
	const node = east + "/1"
	withSingleNodes(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		blob := c.KMS(east).Seal(c.KMS(east).Make(false), "kept")
		time.Sleep(time.Second) // the node saves its key ring after the first key

		corrupt(t, c.Dir.Node(node).Keystore())
		wantInStatus(t, c, "key ring: "+node+" must keep running")
		wantInStatus(t, c, "next: meridian verify")
		c.Verify()
		if advice := status(t, c.Cluster.Cluster).Diagnosis; len(advice) > 0 {
			t.Errorf("the advice after the repair is %+v, want none", advice)
		}

		corrupt(t, c.Dir.Node(node).Keystore())
		must(t, c.Restart(t.Context(), node))
		c.KMS(east).Opens(blob, "kept")
	})
}

// A recovery that discards the Region's keys must not be the next step while a better source may exist.
func TestAdviceWaitsForFiles(t *testing.T) {
	const node = east + "/1"
	for want, damage := range map[string]func(*testing.T, *bubbletest.Cluster){
		"--keyring COPY": func(t *testing.T, c *bubbletest.Cluster) {
			corrupt(t, c.Dir.Node(node).Keystore())
			wantError(t, c.Start(t.Context(), node), nil, "key ring")
		},
		"the list of backups cannot be read": func(t *testing.T, c *bubbletest.Cluster) {
			must(t, os.WriteFile(c.Dir.BackupsFile(), []byte("damaged"), 0o600))
			must(t, os.RemoveAll(string(c.Dir.Node(node))))
		},
	} {
		withSingleNodes(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
			c.KMS(east).Make(false)
			must(t, c.Stop(t.Context(), node))
			damage(t, c)

			wantInStatus(t, c, want)
			if next := status(t, c.Cluster.Cluster).Diagnosis[0].Next; next != "" {
				t.Errorf("beside %q, the next step is %q, want none", want, next)
			}
		})
	}
}
