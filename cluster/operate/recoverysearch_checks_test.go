package operate_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// This file holds the checks of backupSearch.

func (s *backupSearch) restore(dir string, beforeStep func(string) error, rings []string, backups ...string) {
	s.t.Helper()
	o := operate.RestoreOptions{Backups: backups, Keys: rings, Nodes: 1}
	o.SetBeforeStep(beforeStep)
	if _, _, err := operate.Restore(s.t.Context(), dir, o, process.Program{Network: memnet.New().Host()}, s.t.Logf); err != nil {
		s.t.Fatalf("restore %q: %v", backups, err)
	}
}

// restoreOne restores a single backup into a new directory, and requires that the restored node's
// key ring unwraps its keys.
func (s *backupSearch) restoreOne(b *knownBackup) (dir string) {
	dir = filepath.Join(nodetest.TempDir(s.t), "data")
	s.restore(dir, nil, []string{b.rings}, b.file)
	must(s.t, checkUnwraps(b, findRings(s.t, dir), b.lost))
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
		if b.safe != "" {
			must(s.t, checkUnwraps(b, unsealed(b, findRings(s.t, b.safe)), nil))
		}
		if dir := s.restoreOne(b); !started {
			started = true
			must(s.t, s.decrypt(bubbletest.New(s.t, bubbletest.Options{DataDir: dir}), b.keys()))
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
	s.foreign = s.foreignFiles()
}

// foreignFiles returns the contents of the other clusters' backups, and of the key rings with another cluster ID,
// by path.
func (s *backupSearch) foreignFiles() map[string]string {
	var paths []string
	for _, b := range s.backups {
		if b.from != s.searchCluster && !s.heirOf[b.from] && !isMissing(b.file) {
			paths = append(paths, b.file)
		}
	}
	for _, ring := range findRings(s.t, s.store) {
		// The top level has only links, which follow the last backup.
		if ring.ClusterID() != s.c.File.ID && strings.Contains(ring.path, "/generations/") {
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

// fileViolation reports a guaranteed backup that has lost its file or one of its keys, or a change to another
// cluster's file.
func (s *backupSearch) fileViolation() error {
	rings := findRings(s.t, s.store)
	for _, b := range s.backups {
		switch {
		case !b.guaranteed():
		case !isMissing(b.file):
			elsewhere := func(r ringCopy) bool { return !strings.HasPrefix(r.path, b.rings+"/") }
			if err := checkUnwraps(b, unsealed(b, slices.DeleteFunc(slices.Clone(rings), elsewhere)), b.lost); err != nil {
				return err
			}
		case b.manual || time.Since(b.created) < searchKeep-time.Second: // file names have whole seconds
			return fmt.Errorf("%s was removed after %s", b.file, time.Since(b.created))
		}
	}
	for path, want := range s.foreign {
		if got, _ := os.ReadFile(path); string(got) != want {
			return fmt.Errorf("cluster %s changed or removed %s, which another cluster wrote", s.c.File.ID, path)
		}
	}
	return nil
}

// unsealed returns the key rings that a restore of b can use, given the saved ones.
func unsealed(b *knownBackup, saved []ringCopy) (rings []ringCopy) {
	for _, r := range saved {
		if b.sealedKeys == nil && r.ClusterID() == b.clusterID {
			rings = append(rings, r)
		} else if ring, err := r.OpenLeaves(b.sealedKeys); err == nil {
			rings = append(rings, ringCopy{ring, r.path})
		}
	}
	return rings
}

// checkUnwraps requires that the rings of one generation unwrap all keys of b that are not excused.
func checkUnwraps(b *knownBackup, rings []ringCopy, excused map[regionKey]bool) error {
	generations := map[string][]ringCopy{}
	for _, r := range rings {
		generations[r.Generation()] = append(generations[r.Generation()], r)
	}
	for _, copies := range generations {
		missing := func(m wrappedMaterial) bool {
			needed := !excused[m.key] && (slices.Contains(b.live, m.key) || slices.Contains(b.pending, m.key))
			return needed && !slices.ContainsFunc(copies, func(r ringCopy) bool { return r.unwraps(m) })
		}
		if !slices.ContainsFunc(b.materials, missing) {
			return nil
		}
	}
	return fmt.Errorf("no key ring unwraps the keys of %s", b.file)
}

// checkRetention requires that a scheduled backup, begun at the given time, has removed the cluster's
// expired backups.
func (s *backupSearch) checkRetention(began time.Time) {
	expired := func(created time.Time) bool { return began.Sub(created) > searchKeep+time.Second }
	for _, b := range s.backups {
		switch {
		case b.unrecorded:
			if !b.gone && isMissing(b.file) {
				s.t.Fatalf("%s was removed without a record of its owner", b.file)
			}
		case b.from == s.searchCluster && !b.manual && expired(b.created) && !isMissing(b.file):
			s.t.Fatalf("%s is still there after %s", b.file, began.Sub(b.created))
		}
	}
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
