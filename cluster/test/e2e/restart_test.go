package e2e

import (
	"context"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/chaos/leak"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRestart stops and restarts a whole cluster. All data must survive, each log must replay to
// the stored state, and no file may contain a plaintext secret.
func TestRestart(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, regions(), nodes)
	us, eu := c.client(east), c.client(west)
	key := us.Make(true)
	us.Replicate(key, eu)
	blob := us.Seal(key, "over night")
	alias := "alias/restart"
	_, err := eu.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: &alias, TargetKeyId: &key})
	ok(t, err)
	secret, err := us.GenerateDataKey(t.Context(), &kms.GenerateDataKeyInput{KeyId: &key, KeySpec: types.DataKeySpecAes256})
	ok(t, err)
	canary := c.seedCanary(t)
	c.verify(t)
	c.do(t, "down")
	for _, r := range regions() {
		if _, err := c.client(r).Describe(key); err == nil {
			t.Errorf("%s still responds after meridian down", r)
		}
	}
	if files, found, err := canary.Search(c.data); err != nil || len(found) > 0 || files < 50 {
		t.Errorf("of %d files these hold a secret: %q, %v", files, found, err)
	}
	if found := c.filesWith(t, secret.Plaintext); len(found) > 0 {
		t.Errorf("a data key is in %q", found)
	}
	for range 2 { // the second `meridian up` must be a no-op
		c.up(regions(), nodes)
	}
	m, err := eu.Describe(alias)
	ok(t, err)
	if *m.KeyId != key || m.MultiRegionConfiguration.MultiRegionKeyType != types.MultiRegionKeyTypeReplica {
		t.Errorf("after the restart %s leads to %+v", alias, m)
	}
	eu.Opens(blob, "over night")
	us.Make(false) // writes must still work after the restart
	c.verify(t)
}

// seedCanary gives the cluster canary secrets, which must never appear in its files.
func (c *cluster) seedCanary(t *testing.T) leak.Canary {
	t.Helper()
	to, err := client.Open(c.data, t.Logf)
	ok(t, err)
	canary := leak.New()
	ok(t, canary.Seed(context.Background(), to))
	return canary
}
