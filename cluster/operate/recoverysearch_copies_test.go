package operate_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// This file holds the steps of backupSearch that copy, clone and move data directories.

// copyDirectory starts a copy of the data directory that keeps the original's locations, so that only
// the detection of copies protects the original's files.
func (s *backupSearch) copyDirectory() {
	s.startTwin("copy", operate.Schedule{}, func(string) {})
}

// copyToNewLocations follows the manual, which leaves the earlier manual --keyring directory known to both.
func (s *backupSearch) copyToNewLocations() {
	s.startTwin("copy", operate.Schedule{BackupTo: s.newDir("backups"), BackupKeyring: s.newDir("rings")}, func(string) {})
}

// cloneMachine starts a copy that cannot tell that it is one, so that only its new locations protect
// the original's files. It may keep the key ring directory.
func (s *backupSearch) cloneMachine() {
	schedule := operate.Schedule{BackupTo: s.newDir("backups")}
	if s.IntN(3) > 0 {
		schedule.BackupKeyring = s.newDir("rings")
	}
	s.startTwin("clone", schedule, s.forgeOwnership)
}

// forgeOwnership gives a copy what a cloned machine has: a record of ownership that matches its path and inode.
func (s *backupSearch) forgeOwnership(dir string) {
	path := filepath.Join(dir, "owner.json")
	read := func() (fields map[string]json.RawMessage) {
		must(s.t, layout.ReadFile(path, &fields))
		return fields
	}
	record := read()
	must(s.t, os.Remove(path))
	must(s.t, backup.Claim(layout.Dir(dir), s.t.Logf))
	here := read()
	record["path"], record["mark"] = here["path"], here["mark"]
	must(s.t, layout.WriteFile(path, record, 0o644))
}

func (s *backupSearch) newDir(kind string) string {
	s.dirs++
	dir := s.dir(fmt.Sprint(kind, "-", s.dirs))
	must(s.t, os.Mkdir(dir, 0o700))
	return dir
}

// startTwin copies the running cluster's data directory and deletes a key in the copy. In half of the
// cases the original runs meanwhile, and then deletes one too.
func (s *backupSearch) startTwin(kind string, schedule operate.Schedule, prepare func(dir string)) {
	s.manualBackup()
	s.scheduledBackup()
	s.checkFiles()
	original, originalRuns := s.searchCluster, s.IntN(2) == 0
	s.t.Logf("%s with %+v, the original runs: %t", kind, schedule, originalRuns)
	s.stopNodes()
	dir := s.copyData()
	prepare(dir)
	if originalRuns {
		s.startNodes()
	}

	twin := s.forkModel()
	twin.c = s.start(dir, operate.Options{Schedule: schedule})
	s.run(twin)
	s.converge()
	s.deleteKey()
	s.scheduledBackup()
	s.checkFiles()

	if originalRuns {
		s.run(original)
		s.deleteKey()
		s.scheduledBackup()
		s.checkFiles()
		s.stopNodes()
		s.run(twin)
	}
	s.stopped = append(s.stopped, original)
}

// forkModel returns the model of a copy of the running cluster, without its processes.
func (s *backupSearch) forkModel() *searchCluster {
	twin := newSearchCluster(nil)
	twin.shared, twin.imported = s.shared, s.imported
	twin.live, twin.pending = slices.Clone(s.live), slices.Clone(s.pending)
	twin.manualRings = s.manualRings
	twin.histories = maps.Clone(s.histories)
	return twin
}

// copyData copies the data directory of the running cluster, whose nodes must be stopped.
func (s *backupSearch) copyData() (dir string) {
	dir = filepath.Join(nodetest.TempDir(s.t), "data")
	must(s.t, os.Mkdir(dir, 0o700))
	copyTree(s.t, string(s.c.Dir), dir)
	return dir
}

func copyTree(t *testing.T, from, to string) {
	entries, err := os.ReadDir(from)
	must(t, err)
	for _, e := range entries {
		// The simulated machines keep the node directories behind links. The files that name this
		// process would make the copy appear to run in it.
		skip := strings.HasPrefix(e.Name(), ".machine-") || e.Name() == "supervisor.json" || e.Name() == "front.pid"
		if skip {
			continue
		}
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		info, err := os.Stat(source)
		must(t, err)
		if info.IsDir() {
			must(t, os.Mkdir(target, 0o700))
			copyTree(t, source, target)
		} else if info.Mode().IsRegular() {
			data, err := os.ReadFile(source)
			must(t, err)
			must(t, os.WriteFile(target, data, info.Mode().Perm()))
		}
	}
}

// renameDirectory renames the data directory, which must stay the owner: its earlier backups expire.
func (s *backupSearch) renameDirectory() {
	s.t.Log("rename the data directory")
	must(s.t, s.c.Close())
	links, err := filepath.Glob(filepath.Join(string(s.c.Dir), "*", "*"))
	must(s.t, err)
	for _, link := range links { // the simulated machines' links are absolute
		if target, err := os.Readlink(link); err == nil {
			must(s.t, os.Remove(link))
			must(s.t, os.Rename(filepath.Join(string(s.c.Dir), filepath.Base(target)), link))
		}
	}
	dir := filepath.Join(nodetest.TempDir(s.t), "renamed")
	must(s.t, os.Rename(string(s.c.Dir), dir))
	s.c = s.start(dir, operate.Options{})
	s.converge()
	s.deleteKey()
	s.scheduledBackup()
}

// moveDirectory moves the data directory as mv does between file systems, and follows the advice of
// `meridian status`.
func (s *backupSearch) moveDirectory() {
	isTwin := func(b *knownBackup) bool { return b.clusterID == s.c.File.ID && b.from != s.searchCluster }
	if slices.ContainsFunc(s.backups, isTwin) { // an adoption would be a mistake
		return
	}
	s.t.Log("move the data directory and adopt its files")
	s.scheduledBackup()
	must(s.t, s.c.Close())
	dir := s.copyData()
	must(s.t, os.RemoveAll(string(s.c.Dir)))
	s.c = s.start(dir, operate.Options{})
	s.converge()
	report := status(s.t, s.c.Cluster.Cluster)
	if text := report.Text(); !strings.Contains(text, "meridian backup adopt") {
		s.t.Fatalf("status does not name the command that adopts the files:\n%s", text)
	}
	must(s.t, second(s.c.AdoptBackups(false)))
	s.deleteKey()
	s.scheduledBackup()
}
