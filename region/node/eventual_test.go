package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestStaleNodeDecryptsAfterRotation checks that, under eventual consistency, a node that has not
// applied a rotation does not report a ciphertext made with the new material as invalid. Callers
// would conclude that their data is corrupt.
func TestStaleNodeDecryptsAfterRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewWith(t, func(c *node.Config) { c.Consistency = region.Consistency{Level: region.Eventual} }, 3, "us-east-1")
		c.Ready()
		leader := c.Leader("us-east-1")
		behind := c.File.Regions[0].Nodes[0].Name
		if behind == leader {
			behind = c.File.Regions[0].Nodes[1].Name
		}
		c.AwaitFeatureLevel()
		created, err := c.Client(leader).CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			t.Fatal(err)
		}
		c.Eventually("every node knows the key", func() bool {
			_, err := c.Client(behind).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: created.KeyMetadata.KeyId})
			return err == nil
		})
		c.SetDisk(behind, func(op string) time.Duration {
			if op == "apply" {
				return 300 * time.Millisecond
			}
			return 0
		})
		if _, err := c.Client(leader).RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: created.KeyMetadata.KeyId}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // the leader completes the rotation well within this time
		sealed, err := c.Client(leader).Encrypt(t.Context(), &kms.EncryptInput{KeyId: created.KeyMetadata.KeyId, Plaintext: []byte("good")})
		if err != nil {
			t.Fatal(err)
		}
		decrypted, err := c.Client(behind).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob})
		if err != nil || string(decrypted.Plaintext) != "good" {
			t.Errorf("decrypted %v, %v", decrypted, err)
		}
	})
}
