package e2e

import (
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRestoreTwice creates, replicates and fails over a key, and then destroys and restores the
// cluster twice. Each restored cluster backs up to the same directories as the original, which must
// leave the first backup usable.
func TestRestoreTwice(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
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
		var created []struct{ File string }
		parse(t, c.do(t, "backup", "-o", "json"), &created)
		lastBackup = time.Now()
		for _, b := range created {
			files = append(files, b.File)
		}
		if len(files) != 2 {
			t.Fatalf("backup wrote %q, want one file per Region", files)
		}
		return files
	}
	rejections := 0
	destroyAndRestore := func(from ...string) {
		t.Helper()
		ok(t, c.purge())
		restore := append([]string{"restore", "--keyring", rings}, from...)
		if _, err := c.run(restore...); err != nil { // it offers a command for each cluster, the newest first
			commands := regexp.MustCompile(`(?m)^ +\S*meridian (restore .*)$`).FindAllStringSubmatch(err.Error(), -1)
			if len(commands) != 2 {
				t.Fatal(err)
			}
			rejections++
			c.do(t, strings.Fields(commands[0][1])...)
		}
		c.do(t, "up", "--detach") // no flags needed: the backup restores the ports and the backup schedule
	}

	key := c.retryingClient(east).Make(true)
	ciphertext := c.retryingClient(east).Seal(key, "first")
	c.retryingClient(east).Replicate(key, c.retryingClient(west))
	c.retryingClient(east).Promote(key, c.retryingClient(west))
	c.verify(t)
	first := backUp()

	later := map[string][]byte{} // ciphertexts of keys that the first backup lacks, by plaintext
	for _, plaintext := range []string{"before the first restore", "before the second restore"} {
		later[plaintext] = c.retryingClient(east).Seal(c.retryingClient(east).Make(false), plaintext)
		backUp()
		destroyAndRestore(backups)
		c.retryingClient(west).Opens(ciphertext, "first")
		for plaintext, ciphertext := range later {
			c.retryingClient(east).Opens(ciphertext, plaintext)
		}
	}
	if rejections != 1 {
		t.Errorf("%d restores asked for file names, want only the second", rejections)
	}
	backUp()

	destroyAndRestore(first...)
	c.retryingClient(east).Opens(ciphertext, "first")
	c.retryingClient(west).Opens(ciphertext, "first")
	c.retryingClient(west).Promote(key, c.retryingClient(east))
	c.verify(t)
}
