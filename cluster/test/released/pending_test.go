package released

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// A cluster that was killed with work pending must finish that work after an upgrade. pending.sh has written the data.
func TestReleasedPendingWorkFinishes(t *testing.T) {
	root := unpackAndMove(t, "testdata/61d121b0/pending.tar.gz", "/tmp/meridian-pending")
	recorded := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		kmstest.OK(t, err)
		return string(text)
	}
	killedAt, err := time.Parse(time.RFC3339, recorded("killed.time"))
	kmstest.OK(t, err)

	// At a later start, the timeout of the handoff could roll it back first.
	runAt(t, killedAt.Add(2*time.Second), func(t *testing.T) {
		options := bubbletest.Options{DataDir: filepath.Join(root, "data"), Options: operate.Options{Port: 21000}}
		c := bubbletest.New(t, options)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		_, err := c.Client().AwaitConverged(ctx)
		kmstest.OK(t, err)

		for _, region := range []string{east, west} {
			user := c.KMS(region).Trying(testkit.ElectionAttempts)
			keys := map[string]*types.KeyMetadata{}
			for _, name := range []string{"replica", "handoff", "rotation"} {
				keys[name], err = user.Describe(recorded(name + ".key"))
				kmstest.OK(t, err)
				if state := keys[name].KeyState; state != types.KeyStateEnabled {
					t.Errorf("the key %q is %s in %s, want Enabled", name, state, region)
				}
				ciphertext, err := base64.StdEncoding.DecodeString(recorded(name + ".ciphertext"))
				kmstest.OK(t, err)
				user.Opens(ciphertext, "hi")
			}

			if primary := *keys["handoff"].MultiRegionConfiguration.PrimaryKey.Region; primary != west {
				t.Errorf("%s names the primary in %s, want %s", region, primary, west)
			}
			if *keys["rotation"].CurrentKeyMaterialId == recorded("rotation.material") {
				t.Errorf("the key has not rotated in %s", region)
			}
		}
		c.KMS(west).Opens(c.KMS(east).Seal(recorded("rotation.key"), "new"), "new")
		c.Verify() // compares the lagging follower with its leader
	})
}
