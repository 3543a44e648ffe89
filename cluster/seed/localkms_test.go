package seed_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/control"
)

const rotatedKey = "11111111-2222-4333-8444-555555555555"

// withBackingKeys calls do with a new cluster whose key has the numbered BackingKeys.
func withBackingKeys(t *testing.T, numbers []int, do func(*testing.T, *bubbletest.Cluster)) {
	var backing []string
	for _, n := range numbers {
		backing = append(backing, fmt.Sprintf("%064x", n))
	}
	text := fmt.Appendf(nil, "Keys: [{Metadata: {KeyId: %s}, BackingKeys: [%s]}]", rotatedKey, strings.Join(backing, ", "))
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{Regions: []string{east}, Nodes: 1}})
		f, err := seed.Parse(text, builtin.Set())
		kmstest.OK(t, err)
		kmstest.OK(t, f.AssignRegions([]string{east}))
		_, err = f.Apply(t.Context(), c.Client())
		kmstest.OK(t, err)
		do(t, c)
	})
}

// Each ciphertext comes from an earlier run of the server, with fewer BackingKeys.
func TestEveryBackingKeyDecrypts(t *testing.T) {
	encrypt := func(t *testing.T, c *bubbletest.Cluster) []byte {
		out, err := c.KMS(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: new(rotatedKey), Plaintext: []byte("order")})
		kmstest.OK(t, err)
		return out.CiphertextBlob
	}
	decrypt := func(t *testing.T, c *bubbletest.Cluster, blob []byte) (*kms.DecryptOutput, error) {
		return c.KMS(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
	}
	var first, second, last []byte
	withBackingKeys(t, []int{1}, func(t *testing.T, c *bubbletest.Cluster) { first = encrypt(t, c) })
	withBackingKeys(t, []int{1, 2}, func(t *testing.T, c *bubbletest.Cluster) { second = encrypt(t, c) })

	var many []int
	for n := range keyengine.MaxOnDemandRotations + 2 {
		many = append(many, n+1)
	}
	withBackingKeys(t, many, func(t *testing.T, c *bubbletest.Cluster) {
		last = encrypt(t, c)
		materials := map[string]bool{}
		for _, blob := range [][]byte{first, second, last} {
			out, err := decrypt(t, c, blob)
			kmstest.OK(t, err)
			materials[*out.KeyMaterialId] = true
		}
		if len(materials) != 3 {
			t.Errorf("Decrypt named the materials %v, want three", materials)
		}
		_, err := c.KMS(east).RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: new(rotatedKey)})
		kmstest.OK(t, err)
	})
	withBackingKeys(t, many[len(many)-1:], func(t *testing.T, c *bubbletest.Cluster) {
		_, err := decrypt(t, c, last)
		kmstest.OK(t, err)
		_, err = decrypt(t, c, first)
		kmstest.Refused(t, err, "InvalidCiphertextException")
	})
}

// An interrupted run sends its rotations again.
func TestRepeatedRotationDoesNothing(t *testing.T) {
	withBackingKeys(t, []int{1, 2}, func(t *testing.T, c *bubbletest.Cluster) {
		again := control.SeedKey{Account: seed.DefaultAccount, KeyID: rotatedKey, Material: make([]byte, 32), Rotation: 1}
		kmstest.OK(t, seed.LeaderCache(c.Client())(t.Context(), east, func(leader *control.Client) error {
			_, err := leader.SeedKey(t.Context(), again)
			return err
		}))
		out, err := c.KMS(east).ListKeyRotations(t.Context(), &kms.ListKeyRotationsInput{KeyId: new(rotatedKey)})
		kmstest.OK(t, err)
		if len(out.Rotations) != 1 {
			t.Errorf("the key has %d rotations, want 1", len(out.Rotations))
		}
	})
}
