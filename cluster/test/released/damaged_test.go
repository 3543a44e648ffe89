package released

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// damaged.sh has written the data of these tests. Each key there has started a rotation without key material:
//
//	single      is a single-Region key
//	replicated  has a replica in eu-west-1, like all that follow
//	automatic   has since started an automatic rotation, which the replica rejects too
//	updating    is being moved to eu-west-1 (not yet in the backup)
//	demoted     has been replaced as the primary by force-promote (not yet in the backup)
const damagedRelease = "testdata/91b3d54d"

type damagedKey struct {
	id         string
	ciphertext []byte // of "hi", from before the damage
}

// withDamagedKeys unpacks the data, and runs test a day after it was written.
func withDamagedKeys(t *testing.T, test func(t *testing.T, root string, keys map[string]damagedKey)) {
	sizetest.Slow(t)
	root := unpackAndMove(t, filepath.Join(damagedRelease, "damaged.tar.gz"), "/tmp/meridian-damaged")
	keys := map[string]damagedKey{}
	for _, name := range []string{"single", "replicated", "automatic", "updating", "demoted"} {
		id, err := os.ReadFile(filepath.Join(root, name+".key"))
		kmstest.OK(t, err)
		encoded, err := os.ReadFile(filepath.Join(root, name+".ciphertext"))
		kmstest.OK(t, err)
		ciphertext, err := base64.StdEncoding.DecodeString(string(encoded))
		kmstest.OK(t, err)
		keys[name] = damagedKey{string(id), ciphertext}
	}
	runAt(t, recordedAt(t, damagedRelease).AddDate(0, 0, 1), func(t *testing.T) { test(t, root, keys) })
}

func TestRotationRepairsKeyWithoutMaterial(t *testing.T) {
	withDamagedKeys(t, func(t *testing.T, root string, keys map[string]damagedKey) {
		c := bubbletest.New(t, bubbletest.Options{DataDir: filepath.Join(root, "data"), Options: operate.Options{Port: 21000}})
		time.Sleep(time.Minute) // for the handoff to time out

		v, err := c.Client().Verify(t.Context())
		kmstest.OK(t, err)
		text := v.Text()
		if v.OK || !strings.Contains(text, "rotate-key-on-demand") {
			t.Errorf("verify does not advise a rotation:\n%s", text)
		}
		for _, name := range []string{"single", "replicated", "automatic"} {
			if !strings.Contains(text, keys[name].id) {
				t.Errorf("verify does not name the key %s:\n%s", name, text)
			}
		}
		if strings.Contains(text, keys["updating"].id) {
			t.Errorf("the end of the handoff did not repair its key:\n%s", text)
		}

		primary, replica := c.KMS(east).Trying(testkit.ElectionAttempts), c.KMS("eu-west-1").Trying(testkit.ElectionAttempts)
		rotateAndUse(t, keys["single"], primary, primary)
		rotateAndUse(t, keys["replicated"], primary, replica)
		rotateAndUse(t, keys["automatic"], primary, replica)
		rotateAndUse(t, keys["updating"], primary, replica)
		rotateAndUse(t, keys["demoted"], replica, primary)

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		_, err = c.Client().AwaitConverged(ctx)
		kmstest.OK(t, err)
		v, err = c.Client().Verify(ctx)
		if err != nil || !v.OK {
			t.Errorf("verify after the repair: %v\n%s", err, v.Text())
		}
		// The invalid key records stay in the event log, but the repair must break no other invariant.
		report, err := c.Client().NewInspection().Finish(ctx)
		kmstest.OK(t, err)
		for _, finding := range report.Findings {
			if finding.Invariant != "RecordIsValid" {
				t.Errorf("verify --invariants: %+v", finding)
			}
		}
	})
}

func TestRotationRepairsRestoredKeyWithoutMaterial(t *testing.T) {
	withDamagedKeys(t, func(t *testing.T, root string, keys map[string]damagedKey) {
		dir, lostKeys := restore(t, filepath.Join(root, "us.backup"), filepath.Join(root, "rings"))
		if len(lostKeys) > 0 {
			t.Errorf("restore reports lost key material of %q", lostKeys)
		}
		c := bubbletest.New(t, bubbletest.Options{DataDir: dir})
		user := c.KMS(east).Trying(testkit.ElectionAttempts)
		rotateAndUse(t, keys["single"], user, user)

		v, err := c.Client().Verify(t.Context())
		kmstest.OK(t, err)
		if slices.Contains(v.Nodes[0].Findings[0].Keys, keys["single"].id) {
			t.Errorf("verify still names the repaired key:\n%s", v.Text())
		}
	})
}

// rotateAndUse rotates a key at its primary, and requires that other decrypts its old and new ciphertexts.
func rotateAndUse(t *testing.T, key damagedKey, primary, other kmstest.User) {
	t.Helper()
	before, err := primary.Describe(key.id)
	kmstest.OK(t, err)
	_, err = primary.RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key.id})
	kmstest.OK(t, err)
	time.Sleep(time.Minute)

	for _, user := range []kmstest.User{primary, other} {
		after, err := user.Describe(key.id)
		kmstest.OK(t, err)
		if *after.CurrentKeyMaterialId == *before.CurrentKeyMaterialId {
			t.Errorf("key %s has not rotated in %s", key.id, user.Options().Region)
		}
	}
	other.Opens(key.ciphertext, "hi")
	other.Opens(primary.Seal(key.id, "new"), "new")
}
