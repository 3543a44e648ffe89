package backup

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestNewestUsableRereadsOnlyChangedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		file := runScheduled(t, m).File
		cluster, err := layout.ReadCluster(m.Dir)
		must(t, err)
		intact, err := os.ReadFile(file)
		must(t, err)
		check := func(when string, content []byte, mtime int64, want bool) {
			t.Helper()
			must(t, os.WriteFile(file, content, 0o600))
			must(t, os.Chtimes(file, time.Time{}, time.Unix(mtime, 0)))
			b, err := Catalog{m.Dir}.NewestUsable(t.Context(), cluster, east)
			if must(t, err); (b != nil) != want {
				t.Errorf("%s: usable is %t, want %t", when, b != nil, want)
			}
		}
		zeroed := make([]byte, len(intact))
		check("first call", intact, 1, true)
		check("same size and time, so not read", zeroed, 1, true)
		check("other size", zeroed[1:], 1, false)
		check("other time", zeroed, 2, false)
		check("damage is cached too", intact, 2, false)
		check("repaired", intact, 3, true)
		time.Sleep(10 * time.Minute)
		check("cached result expired", zeroed, 3, false)
	})
}
