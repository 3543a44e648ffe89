package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node"
)

func TestFollowersLagOnlyAtStaleLevels(t *testing.T) {
	sizetest.Slow(t)
	for level, wantStale := range map[string]bool{"eventual": true, "flapping": true, "default": false, "session": false} {
		t.Run(level, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				consistency := must(region.ParseConsistency(level))(t)
				c := withCallers(t, func(config *node.Config) { config.Consistency = consistency }, 3, "us-east-1")
				c.AwaitFeatureLevel()
				time.Sleep(5 * time.Second) // lets the Region become idle

				createKey := func() *string {
					leader := c.Client(c.Leader("us-east-1"))
					return must(leader.CreateKey(t.Context(), &kms.CreateKeyInput{}))(t).KeyMetadata.KeyId
				}
				anyNodeMisses := func(key *string, readLevel string) bool {
					header := kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Consistency", readLevel))
					for name := range c.Nodes {
						_, err := c.Client(name).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: key}, header)
						if err != nil {
							wantCode(t, "a stale read", err, "NotFoundException")
							return true
						}
					}
					return false
				}

				key := createKey()
				time.Sleep(20 * time.Millisecond)
				if got := anyNodeMisses(key, "eventual"); got != wantStale {
					t.Errorf("after 20 ms, a node misses the key: %t, want %t", got, wantStale)
				}
				time.Sleep(200 * time.Millisecond)
				if anyNodeMisses(key, "eventual") {
					t.Error("after 220 ms, a node still misses the key")
				}
				if anyNodeMisses(createKey(), "default") {
					t.Error("a linearizable read missed the write before it")
				}
			})
		})
	}
}
