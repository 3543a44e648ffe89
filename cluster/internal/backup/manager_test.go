package backup

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/objectstore/storagetest"
)

// hasGeneration reports whether a restore would find that generation of the ring.
func hasGeneration(t *testing.T, m *Manager, generation string) bool {
	return slices.ContainsFunc(NewRings(t.Context(), []string{m.Schedule.Keyring}).load(east), func(s source) bool {
		return s.ring.Generation() == generation
	})
}

func TestFailedTrialIsSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r := newManager(t)
		good := runScheduled(t, m)
		time.Sleep(2 * time.Hour)
		r.replaceRing(t, "eu-west-1")
		if _, err := m.RunScheduled(t.Context(), ""); !errors.Is(err, rebirth.ErrWrongRing) {
			t.Fatalf("backup with a wrong ring: %v", err)
		}
		catalog, err := Catalog{m.Dir}.Read()
		must(t, err)
		if got := catalog.Newest[east].File; got != good.File {
			t.Errorf("the newest backup is %s, want %s", got, good.File)
		}
		files, err := Files(t.Context(), m.Schedule.To)
		must(t, err)
		if len(files) != 2 || files[0] != good.File || !strings.HasSuffix(files[1], failedSuffix) {
			t.Errorf("files: %q", files)
		}
		if got := selectOne(t, m, m.Schedule.To); got != good.File {
			t.Errorf("selected %s, want %s", got, good.File)
		}
	})
}

func selectOne(t *testing.T, m *Manager, name string) string {
	t.Helper()
	rings := NewRings(t.Context(), []string{m.Schedule.Keyring})
	chosen, _, err := rings.Select(name, Selection{Logf: m.Logf})
	if must(t, err); len(chosen) != 1 {
		t.Fatalf("selected %+v", chosen)
	}
	return chosen[0].File
}

func TestDamagedAndForeignFilesAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		var files []string
		for range 4 {
			files = append(files, runScheduled(t, m).File)
			time.Sleep(time.Minute)
		}
		must(t, os.Remove(files[3]))
		must(t, os.Truncate(files[2], 20))
		must(t, os.WriteFile(filepath.Join(m.Schedule.To, "README.txt"), []byte("backups"), 0o600))
		for _, name := range []string{m.Schedule.To, m.Schedule.To + "/"} {
			warnings := 0
			m.Logf = func(string, ...any) { warnings++ }
			if got := selectOne(t, m, name); got != files[1] || warnings != 2 {
				t.Errorf("selected %s with %d warnings, want %s with 2", got, warnings, files[1])
			}
			if infos, err := Check(t.Context(), []string{name}, t.Logf); err != nil || len(infos) != 2 {
				t.Errorf("Check: %+v, %v", infos, err)
			}
		}
		cluster, err := layout.ReadCluster(m.Dir)
		must(t, err)
		b, err := Catalog{m.Dir}.NewestUsable(t.Context(), cluster, east)
		if err != nil {
			t.Fatalf("NewestUsable: %v", err)
		}
		if b == nil {
			t.Fatal("NewestUsable found no backup")
		}
		if b.File != files[1] {
			t.Errorf("newest usable backup = %q, want %q", b.File, files[1])
		}
		if b.Keyring != m.scheduledRingDir() {
			t.Errorf("its key ring directory = %q, want %q", b.Keyring, m.scheduledRingDir())
		}
	})
}

// TestDocumentedS3Permissions runs the schedule against a bucket that allows only the actions that
// the manual lists.
func TestDocumentedS3Permissions(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/backup.md")
	must(t, err)
	s3 := storagetest.S3(t)
	s3.Before = func(r *http.Request) int {
		action := "s3:PutObject"
		switch query := r.URL.Query(); {
		case r.Method == http.MethodDelete && query.Has("uploadId"):
			action = "s3:AbortMultipartUpload"
		case r.Method == http.MethodDelete:
			action = "s3:DeleteObject"
		case query.Has("list-type"):
			action = "s3:ListBucket"
		case r.Method == http.MethodGet || r.Method == http.MethodHead:
			action = "s3:GetObject"
		}
		if !bytes.Contains(manual, []byte(action)) {
			return http.StatusForbidden
		}
		return 0
	}
	m, _ := newManager(t)
	m.Schedule.To = "s3://" + storagetest.Bucket + "/meridian"
	place, err := objectstore.Open(t.Context(), m.Schedule.To)
	must(t, err)
	expired := east + ".20200101T000000Z"
	must(t, place.Put(t.Context(), expired, strings.NewReader("expired")))
	must(t, m.updateLedger(func(files map[string]ledgerEntry) {
		files[objectstore.Join(place, expired)] = ledgerEntry{origin: origin{ClusterID: "cluster", Scheduled: true}}
	}))
	info := runScheduled(t, m)
	if catalog, err := (Catalog{m.Dir}).Read(); err != nil || catalog.Newest[east].File != info.File {
		t.Errorf("the catalog has %+v (%v), want %s", catalog.Newest, err, info.File)
	}
	if got := selectOne(t, m, m.Schedule.To); got != info.File || len(s3.Files()) != 1 {
		t.Errorf("selected %s of %q", got, s3.Files())
	}
}
