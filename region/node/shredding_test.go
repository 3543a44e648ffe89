package node_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAttackDeletedKeysInOldFiles tests crypto-shredding. The attacker has a backup and every
// node's files from before and after some keys are deleted. With the current key rings, the
// attacker can decrypt only under live keys. As a control, a key ring from before the deletion
// decrypts everything.
func TestAttackDeletedKeysInOldFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		ctx, client := t.Context(), c.Client(eastNode)
		blobs := map[string][]byte{}
		use := func(name string, id *string) {
			t.Helper()
			blobs[name] = must(client.Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("encrypted under " + name)}))(t).CiphertextBlob
		}
		key := func(origin types.OriginType) *string { return create(c, kms.CreateKeyInput{Origin: origin}).KeyId }
		alive, deleted, rotated := key(""), key(""), key("")
		imported, expiring, returned := key(types.OriginTypeExternal), key(types.OriginTypeExternal), key(types.OriginTypeExternal)
		material := bytes.Repeat([]byte("imported"), 4)
		ok(t, importMaterial(t, client, kms.ImportKeyMaterialInput{KeyId: imported}, material))
		ok(t, importMaterial(t, client, kms.ImportKeyMaterialInput{KeyId: returned}, material))
		ok(t, importMaterial(t, client, kms.ImportKeyMaterialInput{KeyId: expiring, ValidTo: new(time.Now().Add(24 * time.Hour))}, material))
		use("the first material of a key that is deleted", rotated)
		must(client.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: rotated}))(t)
		use("a key that lives", alive)
		use("a key that is deleted", deleted)
		use("imported material that is deleted", imported)
		use("imported material that expires", expiring)
		use("imported material that is deleted and imported again", returned)
		shredded := []string{
			"the first material of a key that is deleted", "a key that is deleted", "imported material that is deleted", "imported material that expires",
		}

		before := t.TempDir()
		ok(t, os.CopyFS(filepath.Join(before, "nodes"), os.DirFS(string(c.Dir))))
		state := must(must(c.Connect("us-east-1/2"))(t).Backup(ctx))(t)
		ok(t, os.WriteFile(filepath.Join(before, "backup"), must(io.ReadAll(state))(t), 0o600))
		ok(t, state.Close())

		for _, id := range []*string{deleted, rotated} {
			must(client.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}))(t)
		}
		for _, id := range []*string{imported, returned} {
			must(client.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: id}))(t)
		}
		ok(t, importMaterial(t, client, kms.ImportKeyMaterialInput{KeyId: returned}, material))
		leader := c.Leader("us-east-1")
		advance(c, 8, leader)
		c.Eventually("every node has shredded the deleted key material", func() bool {
			keys := destroyed(c, leader)
			return !slices.ContainsFunc([]*string{deleted, rotated, imported, expiring}, func(id *string) bool { return !slices.Contains(keys, *id) })
		})
		for name := range c.Nodes {
			c.Stop(name)
		}

		var thief nodetest.Thief
		ok(t, errors.Join(thief.ScanFiles(before), thief.ScanFiles(string(c.Dir))))
		for _, name := range c.File.Regions[0].Names() {
			ok(t, thief.AddRing(c.Dir.Node(name)))
		}
		for name, blob := range blobs {
			plaintext, err := thief.Open(blob)
			switch {
			case slices.Contains(shredded, name):
				if !errors.Is(err, nodetest.ErrCannotDecrypt) {
					t.Errorf("%s: still decryptable from files: %q, %v", name, plaintext, err)
				}
			case err != nil || string(plaintext) != "encrypted under "+name:
				t.Errorf("%s: want decryptable from files, got %q, %v", name, plaintext, err)
			}
		}
		earlier := layout.Dir(filepath.Join(before, "nodes")).Node(eastNode)
		ok(t, errors.Join(os.Chmod(earlier.Ring().Root, 0o600), os.Chmod(earlier.Keystore(), 0o600))) // restore the original modes
		ok(t, thief.AddRing(earlier))
		for name, blob := range blobs {
			if plaintext, err := thief.Open(blob); err != nil || string(plaintext) != "encrypted under "+name {
				t.Errorf("%s: want decryptable with the old key ring, got %q, %v", name, plaintext, err)
			}
		}
	})
}

// TestShreddingWaitsForStoppedNode deletes a key while a node is stopped. The leader must report
// that node as still able to decrypt the key material until the node returns and catches up.
func TestShreddingWaitsForStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		leader := c.Leader("us-east-1")
		stopped := c.File.Regions[0].Names()[0]
		if leader == stopped {
			stopped = "us-east-1/2"
		}
		id := create(c, kms.CreateKeyInput{}).KeyId
		c.Stop(stopped)
		must(c.Client(leader).ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}))(t)
		advance(c, 8, leader)
		time.Sleep(time.Minute)
		if u := c.Nodes[leader].Status().ShredBacklog; u == nil || u.Materials != 1 || !slices.Equal(u.Nodes, []string{stopped}) {
			t.Errorf("leader reports Undestroyed = %+v, want the stopped node", u)
		}
		if slices.Contains(destroyed(c, leader), *id) {
			t.Error("key material is reported destroyed while a node is stopped")
		}
		c.Start(stopped)
		c.Eventually("every node has destroyed it", func() bool {
			return slices.Contains(destroyed(c, leader), *id) && c.Nodes[leader].Status().ShredBacklog == nil
		})
	})
}

// destroyed returns the IDs of the keys with a KeyMaterialDestroyed event in the named node's log.
func destroyed(c *nodetest.Cluster, name string) (keys []string) {
	c.T.Helper()
	for e, err := range must(c.Connect(name))(c.T).Events(c.T.Context(), adminapi.EventQuery{}) {
		ok(c.T, err)
		if e.Type == "KeyMaterialDestroyed" {
			keys = append(keys, e.Key)
		}
	}
	return keys
}
