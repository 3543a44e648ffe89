package node_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestKeysSurviveCrashes stops, kills or cuts power to each node in turn and then to all three, and
// checks that no acknowledged key is lost.
func TestKeysSurviveCrashes(t *testing.T) {
	sizetest.Slow(t)
	const stopped, killed = -2, -1
	for what, kept := range map[string]int{"stopped": stopped, "killed": killed, "without power": 0, "without power, and half of the blocks kept": 50} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(1, 1))
				c := nodetest.NewCrashable(t, func(*node.Config) {}, 3, "us-east-1")
				c.Ready()
				all := c.File.Regions[0].Names()
				var keys []string
				for _, victims := range [][]string{all[:1], all[1:2], all[2:], all} {
					for _, name := range all {
						keys = append(keys, *must(c.Client(name).CreateKey(t.Context(), &kms.CreateKeyInput{}))(t).KeyMetadata.KeyId)
					}
					for _, name := range victims {
						switch kept {
						case stopped:
							c.Stop(name)
						case killed:
							c.Kill(name)
						default:
							c.CutPower(name, kept, random)
						}
					}
					time.Sleep(3 * time.Second)
					for _, name := range victims {
						c.Start(name)
					}
					c.Ready()
					for _, name := range all {
						for _, id := range keys {
							if _, err := c.Client(name).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: &id}); err != nil {
								t.Errorf("%s: %v", name, err)
							}
						}
					}
				}
			})
		})
	}
}

// TestReconnectAfterPowerLoss checks that replication resumes soon after a Region regains power,
// although the peer's earlier connection attempts got no reply.
func TestReconnectAfterPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCrashable(t, func(*node.Config) {}, 1, "us-east-1", "eu-west-1")
		c.Ready()
		c.CutPower(westNode, 100, rand.New(rand.NewPCG(1, 1)))
		c.Stop(eastNode) // drop its open connections
		c.Start(eastNode)
		time.Sleep(20 * time.Second)
		c.Start(westNode)
		c.Ready()
		back := time.Now()
		replicated(c, kms.CreateKeyInput{})
		if took := time.Since(back); took > 10*time.Second {
			t.Errorf("the first replica took %v", took)
		}
	})
}
