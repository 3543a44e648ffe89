package integration_test

import (
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestWaitForReplicas(t *testing.T) {
	sizetest.Slow(t)
	for _, tc := range []struct {
		name   string
		args   []string
		usable bool
	}{
		{"without the flag", []string{"--lag", "aws-like"}, false},
		{"no lag", []string{"--wait-for-replicas"}, true},
		{"longer lag than the wait", []string{"--lag", "slow-replicas", "--wait-for-replicas"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := bubbletest.Serve(t, bubbletest.Options{}, tc.args...)
			primary := c.KMS("us-east-1")
			created, err := primary.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
			kmstest.OK(t, err)
			id := created.KeyMetadata.KeyId
			for _, region := range []string{"eu-west-1", "us-west-2"} { // the second starts on demand
				_, err = primary.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: &region})
				kmstest.OK(t, err)
				_, err = c.KMS(region).Encrypt(t.Context(), &kms.EncryptInput{KeyId: id, Plaintext: []byte("order")})
				if (err == nil) != tc.usable {
					t.Errorf("%s: Encrypt in %s: %v", tc.name, region, err)
				}
			}
		})
	}
}
