package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// The last release takes a backup while a Region is fenced. That Region then rejoins and receives a change, which the
// recovery must get back although its life starts at the backup's feature level.
func TestUpgradeRecoversFromFencedRegion(t *testing.T) {
	skipIfShort(t)
	needPreviousBinary(t)
	c := newCluster(t, 2, 1)
	c.binary = previousBinary()
	c.up([]string{east, west}, 1)
	ctx, us := t.Context(), c.retryingClient(east)
	key := us.Make(true)
	us.Replicate(key, c.retryingClient(west))

	backup, rings := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "rings")
	c.do(t, "stop", west)
	c.do(t, "fence", west, "--lost")
	c.do(t, "backup", east, backup, "--keyring", rings)
	c.do(t, "start", west)
	c.do(t, "lag", "--wait-converged")
	_, err := us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key})
	ok(t, err)
	c.do(t, "lag", "--wait-converged")
	c.do(t, "down")

	c.binary = ""
	ok(t, os.RemoveAll(filepath.Join(c.data, east, "1")))
	c.do(t, "recover-region", east, "--accept-data-loss", "--backup", backup, "--keyring", rings)
	c.do(t, "up", "--detach")
	c.do(t, "lag", "--wait-converged")
	for _, region := range []string{east, west} {
		status, err := c.retryingClient(region).GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: &key})
		ok(t, err)
		if !status.KeyRotationEnabled {
			t.Errorf("%s has lost the change that followed the backup", region)
		}
	}
	c.verify(t)
}
