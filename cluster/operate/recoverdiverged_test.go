package operate_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// A clone of the data directory backs up a replica's Region, and the original recovers that Region from the backup.
func TestRecoverFromBackupOfClone(t *testing.T) {
	sizetest.Slow(t)
	nothing := func(*shreddedFamily) {}
	rotate := func(f *shreddedFamily) {
		must(f.t, second(f.user(east).RotateKeyOnDemand(f.t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &f.key})))
		f.converge()
	}
	losePrimary := func(f *shreddedFamily) { must(f.t, f.c.Kill(f.t.Context(), east+"/1")) }
	recoverPrimary := func(f *shreddedFamily) {
		f.recoverRegion(east, operate.RecoverOptions{Empty: true, Force: true})
		f.converge()
	}
	for name, tc := range map[string]struct {
		inClone, inOriginal func(*shreddedFamily)
		wantRejected        bool
	}{
		"the same key record":          {nothing, nothing, false},
		"an older key record":          {nothing, rotate, false},
		"a primary that is down":       {nothing, losePrimary, false},
		"a primary that was recovered": {rotate, recoverPrimary, false},
		"a newer key record":           {rotate, nothing, true},
		"two records of one version":   {rotate, rotate, true},
	} {
		t.Run(name, func(t *testing.T) {
			withFamily(t, []string{east, west}, func(f *shreddedFamily) {
				t := f.t
				f.user(east).Replicate(f.key, f.user(west))
				f.converge()
				file := f.backup(west) // the clone reuses the name
				must(t, os.Remove(file))
				must(t, f.c.Stop(t.Context(), f.c.File.LocalNodes()...))
				original := nodetest.TempDir(t)
				copyTree(t, string(f.c.Dir), original)
				must(t, f.c.Start(t.Context(), f.c.File.LocalNodes()...))
				tc.inClone(f)
				must(t, second(f.c.Backup(t.Context(), west, file)))
				from := operate.RecoverOptions{Backup: file, Keys: []string{f.rings}}
				must(t, f.c.BackupRing(west, filepath.Join(f.rings, west)))
				must(t, f.c.Close())

				f.c = bubbletest.New(t, bubbletest.Options{DataDir: original})
				tc.inOriginal(f)
				loseDisk(t, f.c, west+"/1")
				if tc.wantRejected {
					_, err := f.c.RecoverRegion(t.Context(), west, from)
					wantError(t, err, nil, f.key)
					if !strings.HasSuffix(fmt.Sprint(err), "--force to recover anyway") {
						t.Errorf("the error does not end with its own advice: %v", err)
					}
					from.Force = true
				}
				must(t, second(f.c.RecoverRegion(t.Context(), west, from)))
				f.user(west).Opens(f.blob, "text")
			})
		})
	}
}
