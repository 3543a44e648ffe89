package node_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestKeyUsageReachesEveryNode checks that GetKeyLastUsage on every node eventually reflects a use
// on any node, leader or follower.
func TestKeyUsageReachesEveryNode(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		ctx, id, names := t.Context(), create(c, kms.CreateKeyInput{}).KeyId, c.File.Regions[0].Names()
		last := func(name string) *types.KeyLastUsageData {
			return must(c.Client(name).GetKeyLastUsage(ctx, &kms.GetKeyLastUsageInput{KeyId: id}))(t).KeyLastUsage
		}
		if u := last(eastNode); u == nil || u.Operation != "" || u.Timestamp != nil {
			t.Errorf("last usage of an unused key: %+v", u)
		}
		var blob []byte
		for i, use := range []struct {
			operation types.KeyLastUsageTrackingOperation
			call      func(*kms.Client)
		}{
			{types.KeyLastUsageTrackingOperationEncrypt, func(client *kms.Client) {
				blob = must(client.Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("x")}))(t).CiphertextBlob
			}},
			{types.KeyLastUsageTrackingOperationDecrypt, func(client *kms.Client) {
				must(client.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob}))(t)
			}},
			{types.KeyLastUsageTrackingOperationGenerateDataKey, func(client *kms.Client) {
				must(client.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: id, KeySpec: types.DataKeySpecAes256}))(t)
			}},
		} {
			use.call(c.Client(names[i]))
			time.Sleep(time.Minute)
			for _, other := range names {
				if u := last(other); u.Operation != use.operation || u.KmsRequestId == nil || u.CloudTrailEventId == nil {
					t.Errorf("after %s on %s, %s reports %+v", use.operation, names[i], other, u)
				}
			}
		}
	})
}

// TestKeyUsageSurvivesRestart ends every node of a Region while each has an unreported use.
func TestKeyUsageSurvivesRestart(t *testing.T) {
	sizetest.Slow(t)
	// stop leaves no node a quorum for its final report, like a shutdown of the whole cluster.
	stop := func(c *nodetest.Cluster, names []string) {
		c.Kill(names[0])
		c.Kill(names[1])
		time.Sleep(time.Second)
		c.Stop(names[2])
	}
	kill := func(c *nodetest.Cluster, names []string) {
		for _, name := range names {
			c.Kill(name)
		}
	}
	for name, end := range map[string]func(*nodetest.Cluster, []string){
		"crash": kill,
		"shutdown after the audit log has lost the use": func(c *nodetest.Cluster, names []string) {
			stop(c, names)
			if err := os.Truncate(filepath.Join(c.Dir.Node(names[2]).Audit(), "00000001.jsonl"), 0); err != nil {
				c.T.Fatal(err)
			}
		},
		"shutdown with a damaged usage file": func(c *nodetest.Cluster, names []string) {
			stop(c, names)
			if err := os.Truncate(filepath.Join(c.Dir.Node(names[2]).Audit(), "unreported-usage.json"), 9); err != nil {
				c.T.Fatal(err)
			}
		},
		"crash, then a run without a quorum": func(c *nodetest.Cluster, names []string) {
			kill(c, names)
			c.Start(names[0])
			c.Stop(names[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.NewCrashable(t, func(*node.Config) {}, 3, "us-east-1")
				c.Ready()
				ctx, names := t.Context(), c.File.Regions[0].Names()
				keys := map[string]*string{} // each node serves one key
				for _, name := range names {
					keys[name] = create(c, kms.CreateKeyInput{}).KeyId
				}
				lastUse := func(name string) types.KeyLastUsageTrackingOperation {
					out := must(c.Client(name).GetKeyLastUsage(ctx, &kms.GetKeyLastUsageInput{KeyId: keys[name]}))(t)
					return out.KeyLastUsage.Operation
				}
				for range 20 { // make the nodes report less often
					for _, name := range names {
						must(c.Client(name).Encrypt(ctx, &kms.EncryptInput{KeyId: keys[name], Plaintext: []byte("x")}))(t)
					}
					time.Sleep(2 * time.Second)
				}
				for _, name := range names {
					in := &kms.GenerateDataKeyInput{KeyId: keys[name], KeySpec: types.DataKeySpecAes256}
					must(c.Client(name).GenerateDataKey(ctx, in))(t)
					time.Sleep(10 * time.Millisecond)
					// Neither a failure nor a management request is a use.
					if _, err := c.Client(name).Decrypt(ctx, &kms.DecryptInput{KeyId: keys[name], CiphertextBlob: []byte("x")}); err == nil {
						t.Fatal("decrypted an invalid ciphertext")
					}
				}
				time.Sleep(3 * time.Second)
				for _, name := range names {
					if got := lastUse(name); got != types.KeyLastUsageTrackingOperationEncrypt {
						t.Fatalf("%s has reported %s too early for this test", name, got)
					}
				}
				time.Sleep(100 * time.Millisecond)

				end(c, names)
				for _, name := range names {
					c.Start(name)
				}
				c.Ready()
				time.Sleep(5 * time.Second)
				for _, name := range names {
					if got := lastUse(name); got != types.KeyLastUsageTrackingOperationGenerateDataKey {
						t.Errorf("the last use of the key of %s is %s, want GenerateDataKey", name, got)
					}
				}
			})
		})
	}
}
