package backup

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

const right, wrong = "the right passphrase", "a wrong passphrase"

// typePassphrase sets the passphrase of the following commands. The node's own key ring stays as it is.
func (c *testCluster) typePassphrase(text string) {
	nodetest.CheapPassphrases(c.t)
	c.t.Setenv(rootlock.PassphraseVariable, text)
	editCluster(c.t, c.Manager, func(cluster *layout.Cluster) { cluster.RootKey = passphraseProvider })
	var err error
	c.fake.lock, err = rootlock.New(c.t.Context(), passphraseProvider, rootlock.SecretsFromEnv())
	must(c.t, err)
}

func TestUnconfirmedPassphraseReplacesOnlyItsOwnRing(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	dir := c.copyRing()
	for i, passphrase := range []string{right, wrong} {
		before := storedIn(t, filepath.Join(dir, generationsDir))
		c.typePassphrase(passphrase)
		c.manual(dir)
		c.manual(dir)
		wantUnchanged(t, before)
		if rings, _ := savedRings(dir); len(rings) != i+2 {
			t.Errorf("%d key rings are left, want %d", len(rings), i+2)
		}
	}
	prune(t, c, false, "delete key ring of cluster") // the one without a lock
	c.typePassphrase(right)
	wantLost(t, c.dump(), dir)
}

func TestNodeConfirmsOrRejectsPassphrase(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	dir := c.copyRing()
	c.typePassphrase(right)
	saveRing(t, c.nodeDir(), c.fake.ring, c.fake.lock)
	must(t, c.CopyRing(t.Context(), dir))
	if !locked(onlyCopy(t, dir)) {
		t.Error("the saved key ring is not locked")
	}
	before := storedIn(t, dir)
	c.typePassphrase(wrong)
	wantError(t, c.CopyRing(t.Context(), dir), "incorrect passphrase")
	wantError(t, c.ExportRing(t.Context(), io.Discard), "incorrect passphrase")
	wantUnchanged(t, before)
}

// An older key ring that opens must not make the newest backup look useless.
func TestRingThatDoesNotOpenIsNotTakenForLost(t *testing.T) {
	for cause, lockOut := range map[string]func(c *testCluster){
		"incorrect passphrase": func(c *testCluster) { c.typePassphrase(wrong) },
		"mode 0600": func(c *testCluster) {
			must(c.t, os.Chmod(filepath.Join(c.scheduledRingDir(), rootFile), 0o644))
		},
	} {
		t.Run(cause, func(t *testing.T) {
			c := newCluster(t, "cluster", "first")
			c.recoverFrom(c.manual("").File, c.Schedule.Keyring)
			c.create("second")
			c.typePassphrase(right)
			newest := c.backUp()
			lockOut(c)
			wantUsable(t, c.Manager, newest, c.scheduledRingDir())
			_, _, err := tryRestore(t, newest, NewRings(t.Context(), []string{c.Schedule.Keyring}), "drill")
			wantError(t, err, cause)
		})
	}
}
