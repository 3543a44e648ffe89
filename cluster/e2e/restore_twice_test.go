package e2e

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestRestoreTwice creates, replicates and fails over a key, and then destroys and restores the
// cluster twice. Each restored cluster backs up to the same directories as the original, which must
// leave the first backup usable.
func TestRestoreTwice(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	backups, rings := filepath.Join(store, "backups"), filepath.Join(store, "rings")
	c := start(t, []string{east, west}, 1, "--backup-to", backups, "--backup-keyring", rings)
	var lastBackup time.Time
	backUp := func() (files []string) {
		t.Helper()
		// Backups are named by the second, and an existing file is never overwritten.
		kmstest.Eventually(t, "the last backup's second has passed", func() error {
			if time.Now().Unix() <= lastBackup.Unix() {
				return errors.New("not yet")
			}
			return nil
		})
		var made []struct{ File string }
		parse(t, c.do(t, "backup", "-o", "json"), &made)
		lastBackup = time.Now()
		for _, b := range made {
			files = append(files, b.File)
		}
		if len(files) != 2 {
			t.Fatalf("backup wrote %q, want one file per Region", files)
		}
		return files
	}
	destroyAndRestore := func(from ...string) {
		t.Helper()
		ok(t, c.purge())
		c.do(t, append([]string{"restore", "--keyring", rings}, from...)...)
		c.do(t, "up", "--detach") // without flags: the restored cluster has the ports and the schedule
	}

	key := c.patient(east).Make(true)
	ciphertext := c.patient(east).Seal(key, "first")
	c.patient(east).Replicate(key, c.patient(west))
	c.patient(east).Promote(key, c.patient(west))
	c.verify(t)
	first := backUp()

	later := map[string][]byte{} // ciphertexts of keys that the first backup lacks, by plaintext
	for _, plaintext := range []string{"before the first restore", "before the second restore"} {
		later[plaintext] = c.patient(east).Seal(c.patient(east).Make(false), plaintext)
		backUp()
		destroyAndRestore(backups)
		c.patient(west).Opens(ciphertext, "first")
		for plaintext, ciphertext := range later {
			c.patient(east).Opens(ciphertext, plaintext)
		}
	}
	backUp()

	destroyAndRestore(first...)
	c.patient(east).Opens(ciphertext, "first")
	c.patient(west).Opens(ciphertext, "first")
	c.patient(west).Promote(key, c.patient(east))
	c.verify(t)
}
