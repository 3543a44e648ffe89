package region_test

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/peer/lease"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// newLeasedFixture returns a fixture whose first node leads, and whose nodes all hold read leases. It needs a synctest
// bubble.
func newLeasedFixture(t *testing.T, edits ...func(*region.Config)) *fixture {
	host := memnet.New().Host()
	members := []lease.Member{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
	addrs := map[string]string{}
	addLeases := func(i int, c *region.Config) {
		for _, edit := range edits {
			edit(c)
		}
		listener, err := host.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addrs[members[i].ID] = listener.Addr().String()
		c.Leases = &region.Leases{
			ID:       members[i].ID,
			Members:  func() ([]lease.Member, bool) { return members, true },
			Listener: listener,
			Dial: func(ctx context.Context, id string) (net.Conn, error) {
				return host.DialContext(ctx, "tcp", addrs[id])
			},
			RespondingVoters: noVoters,
		}
	}
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		configure:      addLeases,
	})
	fx.lead(0)
	fx.nodes[0].RaiseLevel(t.Context())
	until(t.Context(), func() bool { return !fx.nodes[1].Degraded() && !fx.nodes[2].Degraded() })
	return fx
}

// The leader announces a new key like any other change. Otherwise a follower that lags would not wait for it, and
// would report that it does not exist.
func TestLeaseHolderWaitsForNewKey(t *testing.T) {
	for name, creation := range map[string]string{"single-Region": `{}`, "multi-Region": `{"MultiRegion":true}`} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const follower = 2
				fx := newLeasedFixture(t)
				var older, created kmsapi.CreateKeyResponse
				fx.do(0, "CreateKey", creation, &older)
				fx.group.PauseApply(follower)
				fx.do(0, "CreateKey", creation, &created)

				// This read shows that the follower relies on the announcements: ReadIndex would wait for the new key.
				// It would also wait if the two random IDs shared a stripe.
				if !region.ShareStripe(fx.subjectOf(older), fx.subjectOf(created)) {
					fx.do(follower, "DescribeKey", input("KeyId", *older.KeyMetadata.KeyId), nil)
				}

				time.AfterFunc(lease.Renew/2, func() { fx.group.ResumeApply(follower) })
				fx.do(follower, "DescribeKey", input("KeyId", *created.KeyMetadata.KeyId), nil)
			})
		})
	}
}

func (fx *fixture) subjectOf(key kmsapi.CreateKeyResponse) keyengine.Subject {
	op, _ := kmsapi.Lookup("DescribeKey")
	subjects, _ := fx.nodes[0].Subjects(op, new(kmsapi.Call), &kmsapi.DescribeKeyRequest{KeyId: key.KeyMetadata.Arn})
	return subjects[0]
}
