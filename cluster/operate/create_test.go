package operate_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestKillDuringInstall kills a restore before each rename into the data directory. Both Prepare and
// Restore must then succeed there, and Prepare must keep files that are not leftovers.
func TestKillDuringInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		b, err := c.Backup(t.Context(), east, filepath.Join(t.TempDir(), "backup"))
		must(t, err)
		dir, p := t.TempDir(), process.Program{Network: memnet.New().Host()}
		restore := func(beforeStep func(string) error) error {
			o := operate.RestoreOptions{Backups: []string{b.File}, Keys: []string{string(c.Dir)}}
			o.SetBeforeStep(beforeStep)
			_, _, err := operate.Restore(t.Context(), dir, o, p, t.Logf)
			return err
		}
		create := func() error {
			return second(operate.Prepare(dir, operate.Options{Regions: []string{west}, Nodes: 1}, p, t.Logf))
		}
		var images []*diskImage
		must(t, restore(func(step string) error {
			if strings.HasPrefix(step, "install ") {
				images = append(images, takeImage(t, dir))
			}
			return nil
		}))
		if len(images) < 3 {
			t.Fatalf("the restore had %d install steps, want at least 3", len(images))
		}
		for i, image := range images {
			for region, retry := range map[string]func() error{west: create, east: func() error { return restore(nil) }} {
				image.writeBack(t)
				must(t, retry())
				if rings := findRings(t, dir); len(rings) != 1 || rings[0].Region() != region {
					t.Errorf("after a kill at step %d: found %d key rings, want only that of %s", i, len(rings), region)
				}
			}
		}

		images[len(images)-1].writeBack(t)
		notes := filepath.Join(dir, "notes.txt")
		must(t, os.WriteFile(notes, nil, 0o600))
		wantError(t, create(), operate.ErrUsage, "not empty")
		must(t, second(os.Stat(notes)))

		// A kill just after the commit leaves the undo log behind. If cluster.json is lost later, the
		// rest of the cluster must not be rolled back.
		images[len(images)-1].writeBack(t)
		staged, err := filepath.Glob(filepath.Join(dir, ".meridian-new-*", "cluster", "cluster.json"))
		must(t, err)
		must(t, os.Remove(staged[0]))
		wantError(t, create(), operate.ErrUsage, "not empty")
		if rings := findRings(t, dir); len(rings) != 1 {
			t.Errorf("found %d key rings of the committed cluster, want 1", len(rings))
		}
	})
}
