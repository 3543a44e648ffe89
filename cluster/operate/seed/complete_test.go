package seed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// A later run sends KMS requests only about the keys that lack something.
func TestApplyChecksKeysInBulk(t *testing.T) {
	const (
		intact     = "mrk-00000000000000000000000000000001"
		lostAlias  = "mrk-00000000000000000000000000000002"
		lostAtWest = "mrk-00000000000000000000000000000003"
		newReplica = "mrk-00000000000000000000000000000004"
		oneRegion  = "00000000-0000-4000-8000-000000000005"
		unchanged  = `keys:
  - {keyId: ` + intact + `, aliases: [alias/a], replicas: [{region: eu-west-1, aliases: [alias/a]}]}
  - {keyId: ` + lostAlias + `, aliases: [alias/b]}
  - {keyId: ` + lostAtWest + `, replicas: [{region: eu-west-1, aliases: [alias/c]}]}
  - {keyId: ` + oneRegion + `, aliases: [alias/d]}
`
	)
	synctest.Test(t, func(t *testing.T) {
		c, ctx := twoRegions(t, layout.Fixed{}), t.Context()
		apply := func(file string, want seed.Summary) {
			t.Helper()
			f, err := seed.Parse([]byte(file), builtin.Set())
			kmstest.OK(t, err)
			kmstest.OK(t, f.AssignRegions([]string{east, west}))
			if got, err := f.Apply(ctx, c.Client()); err != nil || got != want {
				t.Fatalf("got %+v, %v; want %+v", got, err, want)
			}
		}
		requestsAbout := func(key string) (n int) {
			time.Sleep(time.Minute) // until the audit log is written
			kmstest.OK(t, c.Client().Audit(ctx, client.AuditQuery{Key: key}, func(*audit.Record) error {
				n++
				return nil
			}))
			return n
		}
		apply(unchanged+"  - {keyId: "+newReplica+"}\n", seed.Summary{Created: 5})
		for region, alias := range map[string]string{east: "alias/b", west: "alias/c"} {
			_, err := c.KMS(region).DeleteAlias(ctx, &kms.DeleteAliasInput{AliasName: &alias})
			kmstest.OK(t, err)
		}
		before := map[string]int{intact: requestsAbout(intact), oneRegion: requestsAbout(oneRegion)}

		apply(unchanged+"  - {keyId: "+newReplica+", replicas: [{region: eu-west-1}]}\n", seed.Summary{Skipped: 5})
		for key, n := range before {
			if after := requestsAbout(key); n == 0 || after != n {
				t.Errorf("the audit log had %d requests about %s and has %d, want some and no more", n, key, after)
			}
		}
		for _, added := range []struct{ region, name string }{{east, "alias/b"}, {west, "alias/c"}, {west, newReplica}} {
			if _, err := c.KMS(added.region).Describe(added.name); err != nil {
				t.Errorf("%s in %s: %v", added.name, added.region, err)
			}
		}
	})
}
