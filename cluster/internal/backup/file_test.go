package backup

import (
	"bytes"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/objectstore/storagetest"
)

// fromLaterRelease returns a snapshot with a later format version, which follows the magic string.
func fromLaterRelease(state []byte) []byte {
	state = bytes.Clone(state)
	state[len("MRDSTATE")] = 0xff
	return state
}

func TestInspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "key")
		c.recoverFrom(c.dump(), c.nodeDir())
		file, meta := c.dump(), c.raft.store.Meta()
		got, err := Inspect(t.Context(), file)
		must(t, err)
		want := Info{
			File: file, ClusterID: "cluster", Region: east, Life: 2, Seq: meta.Seq, Time: "2000-01-01T00:00:01Z",
			Digest: meta.Digest.String(), Chain: got.Chain, Bytes: int64(len(c.fake.state)),
			firstAt: c.raft.store.CreatedAt(), retainedAt: c.raft.store.CreatedAt(), lastAt: meta.At,
		}
		if got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}

		_, err = Inspect(t.Context(), writeFile(t, file, fromLaterRelease(c.fake.state)))
		wantError(t, err, "the version of meridian that wrote it")
		_, err = Inspect(t.Context(), writeFile(t, file, c.fake.state[1:]))
		wantError(t, err, file+" is damaged")
	})
}

func TestSelect(t *testing.T) {
	c := newCluster(t, "cluster", "first")
	short := c.fake.state
	c.create("second", "third", "fourth", "fifth")
	long, rings := c.fake.state, c.copyRing()
	c.recoverFrom(writeFile(t, filepath.Join(t.TempDir(), "short"), short), rings)
	recovered := c.fake.state
	for _, of := range [][2]string{{"cluster", west}, {"other", east}, {"rejected", east}} {
		m, _ := newManagerOf(t, of[0], of[1])
		must(t, m.CopyRing(t.Context(), rings))
	}
	contents := map[string][]byte{
		"short": short, "long": long, "recovered": recovered, "damaged": long[:40], "later": fromLaterRelease(long),
		"west": emptyState(t, "cluster", west), "other": emptyState(t, "other", east),
		"rejected": emptyState(t, "rejected", east), "ringless": emptyState(t, "ringless", east),
	}
	accept := func(info Info) error {
		if info.ClusterID == "rejected" {
			return errors.New("not accepted")
		}
		return nil
	}
	// Files are listed oldest first, as NAME=CONTENTS. E1 is a scheduled backup of east, W1 one of west.
	names := strings.NewReplacer("E", east+".20200101T00000", "W", west+".20200101T00000", "=", "Z=")
	for _, tc := range []struct {
		files, only string
		chosen      string
		warnings    int
		skipped     []string
		err         string
	}{
		{files: "E1=damaged E2=short W3=west", chosen: "west short", warnings: 1},
		{files: "E1=short E2=damaged E3=ringless E4=rejected", chosen: "short", warnings: 3},
		{files: "a=long b=short", chosen: "long"},
		{files: "a=short b=long", chosen: "long"},
		{files: "a=recovered b=long", err: "several clusters or histories"},
		{files: "a=long b=other", err: "several clusters or histories"},
		{files: "a=west b=other", err: "several clusters or histories"},
		{files: "a=short b=west W1=damaged", only: east, chosen: "short"},
		{files: "E1=short W2=west", only: west, chosen: "west"},
		{files: "E1=short W2=damaged a=damaged", chosen: "short", warnings: 2, skipped: []string{west}},
		{files: "E1=damaged E2=rejected", warnings: 2, err: "has no usable backup of us-east-1: not accepted"},
		{files: "a=damaged", warnings: 1, err: "has no usable backup"},
		{files: "E1=short E2=later", err: "the version of meridian that wrote it"},
		{err: "there is no file in"},
	} {
		t.Run(tc.files+" "+tc.only, func(t *testing.T) {
			dir, labels := t.TempDir(), map[string]string{}
			for i, file := range strings.Fields(names.Replace(tc.files)) {
				name, label, _ := strings.Cut(file, "=")
				path := writeFile(t, filepath.Join(dir, name), contents[label])
				must(t, os.Chtimes(path, time.Time{}, time.Unix(int64(i+1), 0)))
				labels[path] = label
			}
			var log messages
			infos, skipped, err := NewRings(t.Context(), []string{rings}).Select(dir, Selection{Region: tc.only, Accept: accept, Logf: log.logf})
			log.want(t, slices.Repeat([]string{"warning: skipping " + dir}, tc.warnings)...)
			if tc.err != "" {
				wantError(t, err, tc.err)
				return
			}
			must(t, err)
			var chosen []string
			for _, b := range infos {
				chosen = append(chosen, labels[b.File])
			}
			if strings.Join(chosen, " ") != tc.chosen || len(skipped) != len(tc.skipped) {
				t.Errorf("chose %q and skipped %v, want %q and %q", chosen, skipped, tc.chosen, tc.skipped)
			}
		})
	}
}

// A file that the operator names is used as it is, or reported.
func TestNamedFileIsNeverSkipped(t *testing.T) {
	t.Chdir(t.TempDir())
	state := emptyState(t, "cluster", east)
	for name, content := range map[string][]byte{
		"good": state, "good.failed": state, "damaged": state[:40],
		"failed/good.failed": state, "later/good": state, "later/new": fromLaterRelease(state),
	} {
		writeFile(t, name, content)
	}
	if chosen, _, err := NewRings(t.Context(), nil).Select("good", Selection{}); err != nil || chosen[0].File != "good" {
		t.Errorf("selected %+v, %v", chosen, err)
	}
	if infos, err := Check(t.Context(), []string{"good", "good.failed"}, t.Logf); err != nil || len(infos) != 2 {
		t.Errorf("checked %+v, %v", infos, err)
	}
	for name, want := range map[string]string{
		"damaged": "damaged is damaged",
		"missing": "no such file",
		"failed":  "failed has no usable backup",
		"later":   format.ErrNewer.Error(),
	} {
		_, err := Check(t.Context(), []string{"good", name}, t.Logf)
		wantError(t, err, want)
	}
}

// newBucket starts a fake S3 server with the given files, and returns their prefix.
func newBucket(t *testing.T, files map[string][]byte) (*storagetest.Server, string) {
	s3, prefix := storagetest.S3(t), "s3://"+storagetest.Bucket+"/meridian"
	place, err := objectstore.Open(t.Context(), prefix)
	must(t, err)
	for name, content := range files {
		must(t, place.Put(t.Context(), name, bytes.NewReader(content)))
	}
	return s3, prefix
}

// denyReads makes the bucket reject reads of the objects whose names end with suffix.
func denyReads(s3 *storagetest.Server, suffix string) {
	s3.Before = func(r *http.Request) int {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, suffix) {
			return http.StatusForbidden
		}
		return 0
	}
}

// A storage failure must not make a restore fall back to an older backup.
func TestUnreadableObjectIsNotSkipped(t *testing.T) {
	m, _ := newManager(t)
	must(t, m.CopyRing(t.Context(), m.scheduledRingDir()))
	const older, newer = east + ".20200101T000000Z", east + ".20200102T000000Z"
	state := emptyState(t, "cluster", east)
	s3, prefix := newBucket(t, map[string][]byte{older: state, newer: state})
	for _, name := range []string{prefix, prefix + "/", prefix + "/" + newer} {
		if got := selectOne(t, m, name); got != prefix+"/"+newer {
			t.Errorf("selected %s from %s", got, name)
		}
	}
	denyReads(s3, newer)
	for _, name := range []string{prefix, prefix + "/" + newer} {
		_, _, err := NewRings(t.Context(), []string{m.Schedule.Keyring}).Select(name, Selection{Logf: t.Logf})
		if !errors.As(err, new(*fs.PathError)) || unusable(err) {
			t.Errorf("selecting from %s: got %v, want a storage error", name, err)
		}
	}
	_, err := Files(t.Context(), prefix+"/"+newer)
	wantError(t, err, newer)
}
