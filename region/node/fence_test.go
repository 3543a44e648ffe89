package node_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestSplitBrainMerges has two Regions declare each other lost, rotate the same key and encrypt.
// After they reconnect, the force-promoted key must be the primary, the other its replica, and both
// must decrypt all ciphertexts.
func TestSplitBrainMerges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		ctx, id := t.Context(), replicated(c, kms.CreateKeyInput{})
		first := encryptOn(c, eastNode, id)
		rotate := func(name string) { // must not wait for the fenced Region
			t.Helper()
			before := *describeKey(c, name, id).CurrentKeyMaterialId
			must(c.Client(name).RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
			time.Sleep(time.Second)
			if *describeKey(c, name, id).CurrentKeyMaterialId == before {
				t.Errorf("%s has not rotated the key", name)
			}
		}

		c.Stop(westNode)
		fenced, err := must(c.Connect(eastNode))(t).FenceLost(ctx, adminapi.Fence{Lost: "eu-west-1"})
		if err != nil {
			t.Fatalf("FenceLost: %v", err)
		}
		if len(fenced.Keys) != 1 {
			t.Fatalf("fenced keys = %+v, want exactly 1", fenced.Keys)
		}
		if !strings.HasSuffix(fenced.Keys[0].Key, *id) {
			t.Fatalf("fenced key %s, want %s", fenced.Keys[0].Key, *id)
		}
		if fenced.Keys[0].Before == fenced.Keys[0].After {
			t.Fatalf("the fence left the key record at version %s, want a new version", fenced.Keys[0].After)
		}
		if again, err := must(c.Connect(eastNode))(t).FenceLost(ctx, adminapi.Fence{Lost: "eu-west-1"}); err != nil || len(again.Keys) != 0 {
			t.Fatalf("fenced again %+v, %v", again, err)
		}
		rotate(eastNode)
		fromEast := encryptOn(c, eastNode, id)
		c.Stop(eastNode)

		c.Start(westNode)
		c.Ready()
		lost, err := must(c.Connect(westNode))(t).FenceLost(ctx, adminapi.Fence{Lost: "us-east-1"})
		if err != nil || len(lost.Keys) != 0 || len(lost.Orphans) != 1 {
			t.Fatalf("headless %+v, %v", lost, err)
		}
		promoted, err := must(c.Connect(westNode))(t).ForcePromote(ctx, "000000000000", *id)
		if err != nil {
			t.Fatalf("ForcePromote: %v", err)
		}
		if promoted.Err != nil {
			t.Fatalf("ForcePromote was rejected: %v", promoted.Err)
		}
		if promoted.Before == promoted.After {
			t.Fatalf("ForcePromote left the key record at version %s, want a new version", promoted.After)
		}
		if len(promoted.Dropped) != 0 {
			t.Fatalf("Dropped = %+v, want none", promoted.Dropped)
		}
		rotate(westNode)
		fromWest := encryptOn(c, westNode, id)
		if decrypts(c, westNode, id, fromEast) {
			t.Fatal("eu-west-1 decrypted without the key material")
		}

		c.Start(eastNode)
		c.Ready()
		time.Sleep(time.Minute)
		for name, events := range map[string][]string{westNode: {"PrimaryForced", "MaterialSalvaged"}, eastNode: {"MemberFenced", "Returned"}} {
			if regions := regionsOf(c, name, id); !slices.Equal(regions, []string{"eu-west-1", "us-east-1"}) {
				t.Errorf("%s lists Regions %v", name, regions)
			}
			for i, blob := range [][]byte{first, fromEast, fromWest} {
				if !decrypts(c, name, id, blob) {
					t.Errorf("%s does not decrypt ciphertext %d", name, i+1)
				}
			}
			var seen []string
			for e, err := range must(c.Connect(name))(t).Events(ctx, adminapi.EventQuery{Key: *id}) {
				ok(t, err)
				seen = append(seen, e.Type)
			}
			for _, want := range events {
				if !slices.Contains(seen, want) {
					t.Errorf("%s has no event %s: %v", name, want, seen)
				}
			}
		}
	})
}

// regionsOf returns the Regions of a multi-Region key as seen by a node, primary first. It returns
// nil unless the key is enabled.
func regionsOf(c *nodetest.Cluster, name string, id *string) (regions []string) {
	m := describeKey(c, name, id)
	if m.KeyState != types.KeyStateEnabled {
		return nil
	}
	for _, r := range append([]types.MultiRegionKey{*m.MultiRegionConfiguration.PrimaryKey}, m.MultiRegionConfiguration.ReplicaKeys...) {
		regions = append(regions, *r.Region)
	}
	return regions
}

// encryptOn returns a ciphertext of a fixed plaintext, encrypted on the named node.
func encryptOn(c *nodetest.Cluster, name string, id *string) []byte {
	c.T.Helper()
	return must(c.Client(name).Encrypt(c.T.Context(), &kms.EncryptInput{KeyId: id, Plaintext: []byte("over the sea")}))(c.T).CiphertextBlob
}

func decrypts(c *nodetest.Cluster, name string, id *string, blob []byte) bool {
	out, err := c.Client(name).Decrypt(c.T.Context(), &kms.DecryptInput{KeyId: id, CiphertextBlob: blob})
	return err == nil && string(out.Plaintext) == "over the sea"
}

// TestInvalidFenceAndPromote checks that invalid fence and force-promote requests fail without
// effect, and that UpdatePrimaryRegion on a replica suggests force-promote only if the primary is
// unreachable.
func TestInvalidFenceAndPromote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		ctx, id := t.Context(), replicated(c, kms.CreateKeyInput{})
		for _, lost := range []string{"us-east-1", "nowhere", ""} {
			if f, err := must(c.Connect(eastNode))(t).FenceLost(ctx, adminapi.Fence{Lost: lost}); err != nil || f.Err == nil {
				t.Errorf("fence %q: %+v, %v", lost, f, err)
			}
		}
		for _, query := range []struct{ node, account, key string }{
			{eastNode, "000000000000", *id}, // already the primary
			{westNode, "000000000000", "mrk-00000000000000000000000000000009"},
			{westNode, "111111111111", *id},
			{westNode, "", ""},
		} {
			if p, err := must(c.Connect(query.node))(t).ForcePromote(ctx, query.account, query.key); err != nil || p.Err == nil {
				t.Errorf("promote %+v: %+v, %v", query, p, err)
			}
		}
		if regions := regionsOf(c, westNode, id); !slices.Equal(regions, []string{"us-east-1", "eu-west-1"}) {
			t.Errorf("eu-west-1 lists Regions %v", regions)
		}
		if err := movePrimaryToWest(t, c.Client(westNode), id); err == nil || strings.Contains(err.Error(), "force-promote") {
			t.Errorf("UpdatePrimaryRegion on a replica with a reachable primary: %v", err)
		}
		c.Stop(eastNode)
		time.Sleep(time.Minute)
		if err := movePrimaryToWest(t, c.Client(westNode), id); err == nil || !strings.Contains(err.Error(), "`meridian force-promote "+*id+" --region eu-west-1 --accept-data-loss`") {
			t.Errorf("UpdatePrimaryRegion on a replica with a lost primary: %v", err)
		}
	})
}
