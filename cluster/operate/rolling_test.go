package operate_test

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
)

// TestRollingRestart checks that clients with default SDK retries see no errors during a rolling
// restart, even if nodes start slowly.
func TestRollingRestart(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{
			Options: operate.Options{Regions: []string{east}, Nodes: 3},
			Change:  func(*node.Config) { time.Sleep(5 * time.Second) },
		})
		ctx, us := t.Context(), c.KMS(east)
		blob := us.Seal(us.Make(false), "all the while")
		started := func() map[string]int64 {
			at := map[string]int64{}
			for name, s := range c.Client().Statuses(ctx, &c.File.Regions[0]) {
				at[name] = s.StartedAt
			}
			return at
		}
		before := started()
		w := testkit.Write(us, 2)
		over, read := make(chan struct{}), make(chan int)
		go func() {
			for calls := 0; ; calls++ {
				select {
				case <-over:
					read <- calls
					return
				case <-time.After(50 * time.Millisecond):
				}
				if _, err := us.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob}); err != nil {
					t.Errorf("Decrypt fails in spite of the SDK's retries: %v", err)
				}
			}
		}()
		must(t, c.RollingRestart(ctx, c.File.Names()...))
		close(over)
		t.Logf("%d calls of Decrypt, none failed: %t", <-read, !t.Failed())
		w.Check()
		now := started()
		maps.DeleteFunc(now, func(name string, at int64) bool { return at > before[name] })
		if len(before) != 3 || len(now) > 0 {
			t.Errorf("not restarted: %v of %v", now, before)
		}
		c.Verify()
	})
}
