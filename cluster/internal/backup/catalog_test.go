package backup

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// wantUsable requires that status would suggest this backup and key ring, or none if file is empty.
func wantUsable(t *testing.T, m *Manager, file, ringDir string) {
	t.Helper()
	got, err := Catalog{m.Dir}.NewestUsable(t.Context(), clusterOf(t, m), east)
	must(t, err)
	if got == nil {
		got = &layout.Backup{}
	}
	if got.File != file || got.Keyring != ringDir {
		t.Errorf("suggested %q with key ring %q, want %q with %q", got.File, got.Keyring, file, ringDir)
	}
}

// TestNewestUsablePrefersOwnBackups shares the schedule's directories with an ancestor that still runs,
// an unrelated cluster and another Region.
func TestNewestUsablePrefersOwnBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		editCluster(t, m, func(c *layout.Cluster) { c.RestoredFrom = []string{"ancestor"} })
		backUp := func(m *Manager) string {
			time.Sleep(time.Minute)
			return runScheduled(t, m).File
		}
		sharing := func(clusterID, region string) *Manager {
			other, _ := newManagerOf(t, clusterID, region)
			other.Schedule = m.Schedule
			return other
		}
		ancestor, dir := sharing("ancestor", east), m.scheduledRingDir()
		wantUsable(t, m, "", "")
		own := backUp(m)
		backUp(ancestor)
		inherited := backUp(ancestor)
		backUp(sharing("unrelated", east))
		backUp(sharing("cluster", west))
		writeFile(t, filepath.Join(m.Schedule.To, east+".20300101T000000Z"+failedSuffix), readFile(t, own))
		wantUsable(t, m, own, dir)

		must(t, os.Remove(m.Dir.BackupsFile()))
		wantUsable(t, m, own, dir)
		must(t, os.Remove(own))
		wantUsable(t, m, inherited, dir)

		backUp(sharing("cluster", east)) // a copy of the data directory
		wantUsable(t, m, m.Schedule.To, dir)
	})
}

func TestNewestUsableOfManualBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r := newManager(t)
		m.Schedule = nil
		t.Chdir(t.TempDir())
		backUp := func(name string) string {
			time.Sleep(time.Minute)
			_, err := m.Backup(t.Context(), name, "")
			must(t, err)
			path, err := filepath.Abs(name)
			must(t, err)
			return path
		}
		first := backUp("first")
		wantUsable(t, m, first, "") // the operator may know where its key ring is
		dir := t.TempDir()
		must(t, m.CopyRing(t.Context(), dir))
		second := backUp("second")
		wantUsable(t, m, second, dir)
		must(t, os.Remove(second))
		wantUsable(t, m, first, dir)

		// The directory of a later backup serves once the first is gone.
		must(t, os.RemoveAll(dir))
		third := backUp("third")
		dir = t.TempDir()
		must(t, m.CopyRing(t.Context(), dir))
		must(t, os.Remove(third))
		wantUsable(t, m, first, dir)

		// A key ring that needs a secret counts as usable. One of another cluster does not.
		r.lock = unknownLock(t)
		must(t, m.CopyRing(t.Context(), dir))
		wantUsable(t, m, first, dir)
		must(t, os.RemoveAll(dir))
		other, _ := newManagerOf(t, "other", east)
		must(t, other.CopyRing(t.Context(), dir))
		must(t, Catalog{m.Dir}.update(func(f layout.BackupsFile) {
			f.Newest[east] = layout.Backup{File: first, Keyring: dir}
			delete(f.Earlier, east)
		}))
		wantUsable(t, m, "", "")
	})
}

func TestRestoredClusterKnowsItsOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ancestor, r := newManagerOf(t, "ancestor", east)
		origin := runScheduled(t, ancestor)
		r.lock = unknownLock(t)
		packed := exportRing(t, ancestor)
		ring := writeFile(t, filepath.Join(t.TempDir(), "ring"), packed)

		m, _ := newManager(t)
		editCluster(t, m, func(c *layout.Cluster) { c.RestoredFrom = []string{"ancestor"} })
		must(t, Catalog{m.Dir}.AddOrigin(origin, ring))
		got, err := Catalog{m.Dir}.NewestUsable(t.Context(), clusterOf(t, m), east)
		must(t, err)
		if want := (layout.Backup{File: origin.File, Keyring: ring, Time: "2000-01-01T00:00:00Z"}); got == nil || *got != want {
			t.Errorf("suggested %+v, want %+v", got, want)
		}
	})
}

// A key ring of another life needs a trial restore, whose result depends on the ring.
func TestNewestUsableTriesRingOfOtherLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "key")
		file, dir := c.backUp(), c.scheduledRingDir()
		replaceRingDir := func() {
			must(t, os.RemoveAll(dir))
			must(t, c.CopyRing(t.Context(), dir))
		}
		c.recoverFrom(file, dir)
		replaceRingDir()
		wantUsable(t, c.Manager, file, dir)
		c.recoverEmpty()
		replaceRingDir()
		wantUsable(t, c.Manager, "", "")
	})
}

// The console polls the status, so it must not download a backup each time, nor remember an outage.
func TestNewestUsableInBucket(t *testing.T) {
	m, _ := newManager(t)
	dir := m.scheduledRingDir()
	must(t, m.CopyRing(t.Context(), dir))
	const older, newer = east + ".20200101T000000Z", east + ".20200102T000000Z"
	state := emptyState(t, "cluster", east)
	// The third file precedes the newer backup in a listing.
	s3, prefix := newBucket(t, map[string][]byte{older: state, newer: state, east + ".20200102T000000A": nil})
	m.Schedule.To = prefix
	var denied atomic.Bool
	var reads atomic.Int32
	s3.Before = func(r *http.Request) int {
		if r.Method != http.MethodGet || r.URL.Query().Has("list-type") {
			return 0
		}
		if denied.Load() {
			return http.StatusForbidden
		}
		if strings.HasSuffix(r.URL.Path, newer) {
			reads.Add(1)
		}
		return 0
	}
	denied.Store(true)
	wantUsable(t, m, prefix+"/"+newer, dir)
	denied.Store(false)
	wantUsable(t, m, prefix+"/"+newer, dir)
	reads.Store(0)
	wantUsable(t, m, prefix+"/"+newer, dir)
	if n := reads.Load(); n > 0 {
		t.Errorf("read the backup %d more times", n)
	}
	s3.Corrupt("meridian/"+newer, func(b []byte) []byte { return b[:40] })
	wantUsable(t, m, prefix+"/"+older, dir)
}

// Shredding must reach a ring directory even after the catalog has forgotten its backups.
func TestCatalogKeepsEveryRingDirectory(t *testing.T) {
	m, _ := newManager(t)
	catalog := Catalog{m.Dir}
	must(t, catalog.AddOrigin(Info{File: "/origin", Region: east}, "/inherited"))
	must(t, m.addToCatalog(Info{File: "/first", Keyring: "/former"}))
	for range maxEarlier + 1 {
		must(t, m.addToCatalog(Info{File: "/later", Keyring: "/current"}))
	}
	f, err := catalog.Read()
	must(t, err)
	want := []string{"/inherited", "/former", "/current"}
	if !slices.Equal(f.Keyrings[east], want) || len(f.Earlier[east]) != maxEarlier {
		t.Errorf("the catalog has %d earlier backups and the directories %q", len(f.Earlier[east]), f.Keyrings[east])
	}
}
