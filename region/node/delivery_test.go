package node_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// withLag starts two Regions with the given lag profile.
func withLag(t *testing.T, lag lagprofile.Profile) *nodetest.Cluster {
	c := nodetest.NewCrashable(t, func(config *node.Config) {
		ok(t, config.Replication.Set(replication.Settings{Format: replication.SettingsFormat, Version: 1, Lag: lag}))
	}, 1, "us-east-1", "eu-west-1")
	c.AwaitFeatureLevel()
	return c
}

// slowLog returns the delays of a disk that takes d to append to the Raft log.
func slowLog(d time.Duration) func(string) time.Duration {
	return func(op string) time.Duration {
		if op == "write entries" {
			return d / 2 // before and after the write
		}
		return 0
	}
}

func TestReplicateKeyWaitsForReplica(t *testing.T) {
	sizetest.Slow(t)
	const ms = time.Millisecond
	lagOf := func(class lagprofile.Class) lagprofile.Profile {
		return lagprofile.Profile{Classes: map[lagprofile.Class]lagprofile.Dist{class: lagprofile.Fixed(500 * ms)}}
	}
	slowLink := fault.Rule{Kind: fault.Delay, A: "us-east-1", B: "eu-west-1", Latency: 100 * ms}
	for _, tt := range []struct {
		name   string
		lag    lagprofile.Profile
		faults []fault.Rule
		write  time.Duration // of the log in the replica's Region
		want   types.KeyState
		took   time.Duration // in virtual time
	}{
		{name: "default", write: 50 * ms, want: types.KeyStateEnabled, took: 100 * ms},
		{name: "status lag", lag: lagOf(lagprofile.Status), write: 50 * ms, want: types.KeyStateEnabled, took: 100 * ms},
		{name: "aws-like", lag: must(lagprofile.Preset("aws-like"))(t), write: 50 * ms, want: types.KeyStateCreating, took: 50 * ms},
		{name: "appearance lag", lag: lagOf(lagprofile.Appearance), want: gone},
		{name: "slow link", faults: []fault.Rule{slowLink}, want: gone, took: 200 * ms}, // the precheck
		{name: "time limit", write: 2 * time.Second, took: time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := withLag(t, tt.lag)
				id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
				c.Faults(tt.faults...)
				c.SetDisk(westNode, slowLog(tt.write))
				began := time.Now()
				ok(t, replicateToWest(t, c.Client(eastNode), id))
				if took := time.Since(began); took < tt.took || took > tt.took+40*ms {
					t.Errorf("ReplicateKey took %v, want %v", took, tt.took)
				}
				if got := describeKey(c, westNode, id).KeyState; tt.want != "" && got != tt.want {
					t.Errorf("the replica is %s, want %s", got, tt.want)
				}
			})
		})
	}
}

// A client that polls the new primary until it is Enabled must not see it as it was before the request.
func TestUpdatePrimaryRegionWaitsForTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withLag(t, lagprofile.Profile{})
		id := replicated(c, kms.CreateKeyInput{})
		c.SetDisk(westNode, slowLog(50*time.Millisecond))
		began := time.Now()
		ok(t, movePrimaryToWest(t, c.Client(eastNode), id))
		if took := time.Since(began); took < 50*time.Millisecond || took >= time.Second {
			t.Errorf("UpdatePrimaryRegion took %v, want the time of the target's write", took)
		}
		role := describeKey(c, westNode, id).MultiRegionConfiguration.MultiRegionKeyType
		if role != types.MultiRegionKeyTypePrimary {
			t.Errorf("the target is still the %s", role)
		}
	})
}

// The first attempt commits, but its client gives up before the target has the change.
func TestRetryWaitsForTarget(t *testing.T) {
	const write = 200 * time.Millisecond // in virtual time
	sameInvocation := func(o *kms.Options) {
		header := smithyhttp.SetHeaderValue("Amz-Sdk-Invocation-Id", "aa32cd1e-2f4e-4a4c-8a4f-0a6b4b3b9f7d")
		o.APIOptions = append(o.APIOptions, header)
	}
	retry := func(t *testing.T, c *nodetest.Cluster, send func(context.Context) error) {
		c.SetDisk(westNode, slowLog(write))
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), write/4)
		defer cancel()
		if err := send(ctx); err == nil {
			t.Fatal("the first attempt did not time out")
		}
		ok(t, send(t.Context()))
		if took := time.Since(began); took < write || took >= time.Second {
			t.Errorf("the retry returned after %v, but a write in the target takes %v", took, write)
		}
	}
	t.Run("ReplicateKey", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := withLag(t, lagprofile.Profile{})
			id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
			retry(t, c, func(ctx context.Context) error {
				in := &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: new("eu-west-1")}
				_, err := c.Client(eastNode).ReplicateKey(ctx, in, sameInvocation)
				return err
			})
		})
	})
	t.Run("UpdatePrimaryRegion", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := withLag(t, lagprofile.Profile{})
			id := replicated(c, kms.CreateKeyInput{})
			retry(t, c, func(ctx context.Context) error {
				in := &kms.UpdatePrimaryRegionInput{KeyId: id, PrimaryRegion: new("eu-west-1")}
				_, err := c.Client(eastNode).UpdatePrimaryRegion(ctx, in, sameInvocation)
				return err
			})
		})
	})
}
