package cluster_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/internal/base/testkit"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// This file holds the checks of backupSearch.

func (s *backupSearch) restore(dir string, beforeStep func(string) error, rings []string, backups ...string) {
	s.t.Helper()
	o := cluster.RestoreOptions{Backups: backups, Keys: rings, Nodes: 1}
	o.SetBeforeStep(beforeStep)
	if _, _, err := cluster.Restore(s.t.Context(), dir, o, process.Program{Network: memnet.New().Host()}, s.t.Logf); err != nil {
		s.t.Fatalf("restore %q: %v", backups, err)
	}
}

// restoreOne restores a single backup into a new directory, and requires that the restored node's
// key ring unwraps its keys.
func (s *backupSearch) restoreOne(b *knownBackup) (dir string) {
	dir = filepath.Join(nodetest.TempDir(s.t), "data")
	s.restore(dir, nil, []string{b.rings}, b.file)
	must(s.t, s.checkUnwraps(b, findRings(s.t, dir)))
	return dir
}

// checkRestores restores every guaranteed backup. It starts only the oldest, which has survived the
// most, because starting a cluster is the expensive part.
func (s *backupSearch) checkRestores() {
	started := false
	for _, b := range s.backups {
		if !b.guaranteed() {
			continue
		}
		if dir := s.restoreOne(b); !started {
			started = true
			must(s.t, s.decrypt(bubbletest.New(s.t, bubbletest.Options{Folder: dir}), b.keys()))
		}
	}
}

func (s *backupSearch) decrypt(c *bubbletest.Cluster, keys []regionKey) error {
	for _, key := range keys {
		out, err := c.KMS(key.region).Trying(testkit.ElectionAttempts).Decrypt(s.t.Context(), &kms.DecryptInput{CiphertextBlob: s.ciphertexts[key.id]})
		if err != nil {
			return fmt.Errorf("decrypt with %v: %w", key, err)
		}
		if string(out.Plaintext) != key.id {
			return fmt.Errorf("%v decrypts to %q", key, out.Plaintext)
		}
	}
	return nil
}

func (s *backupSearch) checkLiveKeys() { must(s.t, s.decrypt(s.c, s.live)) }

// checkFiles checks the backups and key ring copies, and notes which backups retention has removed.
func (s *backupSearch) checkFiles() {
	must(s.t, s.fileViolation())
	for _, b := range s.backups {
		b.gone = b.gone || isMissing(b.file)
	}
	s.noteWriters()
	s.foreign = s.foreignFiles()
}

// foreignFiles returns the contents of the backups and key rings of all but the running cluster, by
// path.
func (s *backupSearch) foreignFiles() map[string]string {
	var paths []string
	for _, b := range s.backups {
		if b.from != s.searchCluster && !s.heirOf[b.from] && !isMissing(b.file) {
			paths = append(paths, b.file)
		}
	}
	for _, ring := range findRings(s.t, s.store) {
		if writer := s.writerOf(filepath.Dir(ring.path)); writer != s.searchCluster && !s.adoptedFrom[writer] {
			paths = append(paths, ring.path)
		}
	}
	files := map[string]string{}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(s.t, err)
		files[path] = string(data)
	}
	return files
}

// fileViolation reports a guaranteed backup that has lost its file or its key ring, a key ring copy
// that unwraps destroyed material, or a change to another cluster's file.
func (s *backupSearch) fileViolation() error {
	rings := findRings(s.t, s.store)
	for _, b := range s.backups {
		switch {
		case !b.guaranteed():
		case !isMissing(b.file):
			own := slices.DeleteFunc(slices.Clone(rings), func(r ringCopy) bool {
				return !s.wrote(b.from, r) || !strings.HasPrefix(r.path, b.rings+"/")
			})
			if err := s.checkUnwraps(b, own); err != nil {
				return err
			}
		case b.manual || time.Since(b.made) < searchKeep-time.Second: // file names have whole seconds
			return fmt.Errorf("%s was removed after %s", b.file, time.Since(b.made))
		}
	}
	for _, ring := range rings {
		if s.excused[ring.slot()] {
			continue
		}
		generation := ring.Generation()
		for _, gone := range s.shredded {
			if gone.generation == generation && s.wrote(gone.writer, ring) && ring.unwraps(gone.material) {
				return fmt.Errorf("%s unwraps the destroyed material of %v", ring.path, gone.material.key)
			}
		}
	}
	for path, want := range s.foreign {
		if got, _ := os.ReadFile(path); string(got) != want {
			return fmt.Errorf("cluster %s changed or removed %s, which another cluster wrote", s.c.File.ID, path)
		}
	}
	return nil
}

// checkUnwraps requires that one of the rings unwraps all keys of b that it must recover.
func (s *backupSearch) checkUnwraps(b *knownBackup, rings []ringCopy) error {
	needed := func(key regionKey) bool {
		return !b.lost[key] && (slices.Contains(b.live, key) || slices.Contains(b.pending, key))
	}
	for _, ring := range rings {
		if !slices.ContainsFunc(b.materials, func(m wrappedMaterial) bool { return needed(m.key) && !ring.unwraps(m) }) {
			return nil
		}
	}
	return fmt.Errorf("no key ring unwraps the keys of %s", b.file)
}

// checkRetention requires that a scheduled backup, begun at the given time, has removed the cluster's
// expired backups and the key ring copies that only those needed.
func (s *backupSearch) checkRetention(began time.Time) {
	expired := func(made time.Time) bool { return began.Sub(made) > searchKeep+time.Second }
	for _, b := range s.backups {
		switch {
		case b.unrecorded:
			if !b.gone && isMissing(b.file) {
				s.t.Fatalf("%s was removed without a record of its owner", b.file)
			}
		case b.from == s.searchCluster && !b.manual && expired(b.made) && !isMissing(b.file):
			s.t.Fatalf("%s is still there after %s", b.file, began.Sub(b.made))
		}
	}
	// A twin's backups have the same cluster ID, so they may keep a key ring copy too, as may an unrecorded one.
	inherited := func(b *knownBackup) bool {
		return b.clusterID == s.c.File.ID && (b.from != s.searchCluster || b.unrecorded)
	}
	if slices.ContainsFunc(s.backups, inherited) {
		return
	}
	for _, ring := range findRings(s.t, s.c.File.Backups.Keyring) {
		needed := slices.ContainsFunc(s.ringUses, func(u ringUse) bool {
			return u.generation == ring.Generation() && (u.manual || !expired(u.at))
		})
		if !needed && s.wrote(s.searchCluster, ring) && !s.excused[ring.slot()] {
			s.t.Fatalf("%s is still there although all of its backups have expired", ring.path)
		}
	}
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
