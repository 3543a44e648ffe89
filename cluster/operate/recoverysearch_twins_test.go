package operate_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// This file holds the steps of backupSearch that start an older copy of a data directory, after the
// original has gone on with the same locations.

// trace is what an original leaves behind after it was copied.
type trace string

const (
	savedRing     trace = "saves its key rings"
	visibleBackup trace = "writes only a backup, at the schedule's place"
	unseenBackup  trace = "writes only a backup, out of sight"
)

// replaceWithOlderCopy loses the data directory, and starts a copy that knows that it is one.
func (s *backupSearch) replaceWithOlderCopy() {
	s.startOlderCopy("replace", []trace{savedRing, visibleBackup, unseenBackup, unseenBackup}[s.IntN(4)])
}

// rollBack returns the data directory to a file system snapshot.
func (s *backupSearch) rollBack() {
	s.startOlderCopy("roll back", []trace{savedRing, visibleBackup, unseenBackup}[s.IntN(3)])
}

// cloneIntact starts a disk image with the original's identity and locations. The original stays.
func (s *backupSearch) cloneIntact() {
	s.startOlderCopy("clone", []trace{savedRing, visibleBackup, unseenBackup}[s.IntN(3)])
}

// startOlderCopy copies the data directory while a deletion is pending. The original cancels that, and backs
// up a new key. The copy then completes the deletion, and deletes a new key of its own, which has the same leaf.
func (s *backupSearch) startOlderCopy(kind string, left trace) {
	region := s.randomRegion()
	s.t.Logf("%s, after the original %s (%s)", kind, left, region)
	cancelled := s.createKey(region, false)
	s.manualBackupOf(region) // keeps the key ring from expiring
	s.scheduledBackup()
	s.checkFiles()
	s.scheduleDeletion(cancelled)
	s.stopNodes()
	original, older, dir := s.searchCluster, s.forkModel(), s.copyData()
	if kind != "replace" {
		s.forgeOwnership(dir)
		older.heirOf = maps.Clone(original.heirOf)
		older.heirOf[original] = true
	}

	s.startNodes()
	s.cancelDeletion(cancelled)
	if left == savedRing {
		s.scheduledBackup()
	} else {
		s.backupWithoutRing(region, left == visibleBackup)
	}
	s.checkFiles()
	if kind == "clone" {
		s.suspend()
	} else {
		s.retire(original)
	}

	older.c = s.start(dir, operate.Options{})
	s.run(older)
	s.converge()
	if kind == "replace" && s.IntN(2) == 0 {
		s.adoptIfAdvised()
	}
	s.scheduleDeletion(s.createKey(region, false))
	s.finishDeletions()
	if s.IntN(2) == 0 {
		s.archiveEvents()
	}
	s.scheduledBackup()
	s.checkFiles()
	if kind != "clone" {
		s.adoptIfAdvised()
	}
	s.deleteKey()
	s.manualBackupOf(region)
}

// rollBackNodes returns the nodes' directories to an earlier state, but not the files beside them.
func (s *backupSearch) rollBackNodes() {
	s.scheduledBackup()
	s.t.Log("roll back the nodes")
	s.stopNodes()
	var dirs []string
	for _, name := range s.c.File.LocalNodes() {
		dir, err := filepath.EvalSymlinks(string(s.c.Dir.Node(name)))
		must(s.t, err)
		dirs = append(dirs, dir)
	}
	image, earlier := takeImage(s.t, dirs...), s.forkModel()
	s.startNodes()
	s.scheduledBackup()
	s.stopNodes()
	image.writeBack(s.t)
	must(s.t, os.RemoveAll(s.c.Dir.Watermarks())) // or the nodes would not start
	s.live, s.histories = earlier.live, earlier.histories
	s.startNodes()
	s.scheduleDeletion(s.createKey(s.randomRegion(), false))
	s.finishDeletions()
	s.scheduledBackup()
}

func (s *backupSearch) cancelDeletion(key regionKey) {
	s.t.Logf("cancel the deletion of %v", key)
	must(s.t, second(s.user(key.region).CancelKeyDeletion(s.t.Context(), &kms.CancelKeyDeletionInput{KeyId: &key.id})))
	must(s.t, second(s.user(key.region).EnableKey(s.t.Context(), &kms.EnableKeyInput{KeyId: &key.id})))
	s.pending, s.live = without(s.pending, key), append(s.live, key)
}

// backupWithoutRing makes a manual backup while the key ring directory is read-only, so that the backup
// must restore with a key ring that was saved earlier.
func (s *backupSearch) backupWithoutRing(region string, visible bool) {
	dir := s.dir("manual")
	if visible {
		dir = s.c.File.Backups.To
	}
	s.createKey(region, false)
	s.c.SetBeforeStep(func(step string) error {
		if step == "write manifest" {
			return errors.New("read-only file system")
		}
		return nil
	})
	defer s.c.SetBeforeStep(nil)
	info, err := s.c.Backup(s.t.Context(), region, filepath.Join(dir, fmt.Sprint(len(s.backups), ".backup")))
	must(s.t, err)
	// A restore orders such a file by its modification time, which must be virtual like the names of the others.
	must(s.t, os.Chtimes(info.File, time.Now(), time.Now()))
	b := s.addBackup(info.File)
	b.manual, b.reported = true, true
}

// retire destroys a cluster's data directory. Its backups stay guaranteed.
func (s *backupSearch) retire(c *searchCluster) {
	must(s.t, c.c.Close())
	must(s.t, os.RemoveAll(string(c.c.Dir)))
	s.stopped = slices.DeleteFunc(s.stopped, func(other *searchCluster) bool { return other == c })
}

func (s *backupSearch) statusText() string {
	report := status(s.t, s.c.Cluster.Cluster)
	return report.Text()
}

// adoptIfAdvised first meets the condition of that advice: no other copy of the data directory remains.
func (s *backupSearch) adoptIfAdvised() {
	if !strings.Contains(s.statusText(), "meridian backup adopt") {
		return
	}
	for _, other := range slices.Clone(s.stopped) {
		if other.c.File.ID == s.c.File.ID {
			s.retire(other)
		}
	}
	adopted, err := s.c.AdoptBackups(true)
	must(s.t, err)
	s.t.Logf("adopt: %+v", adopted)
	for _, b := range s.backups {
		if b.clusterID == s.c.File.ID && b.from != s.searchCluster {
			s.heirOf[b.from] = true
		}
	}
	s.foreign = s.foreignFiles()
}

// archiveEvents moves the events until now out of both logs.
func (s *backupSearch) archiveEvents() {
	if s.archive == "" {
		return
	}
	s.t.Log("archive the events")
	for _, region := range s.c.File.Names() {
		node := s.c.Leader(region)
		before, err := s.c.Client().NodeStatus(s.t.Context(), node)
		must(s.t, err)
		key := s.createKey(region, false)
		// Only whole batches of expired records are archived, and only together with a new record.
		padding := strings.Repeat("x", 5<<10)
		in := &kms.UpdateKeyDescriptionInput{KeyId: &key.id, Description: &padding}
		must(s.t, second(s.user(region).UpdateKeyDescription(s.t.Context(), in)))
		must(s.t, s.c.AdvanceClock(s.t.Context(), 48*time.Hour, func(view.DueEvent) error { return nil }))
		for round := 0; ; round++ {
			in.Description = new(fmt.Sprint(round))
			must(s.t, second(s.user(region).UpdateKeyDescription(s.t.Context(), in)))
			now, err := s.c.Client().NodeStatus(s.t.Context(), node)
			must(s.t, err)
			if now.Archived >= before.Seq {
				break
			}
			if round == 100 {
				s.t.Fatalf("%s has archived %d of %d records", region, now.Archived, before.Seq)
			}
			time.Sleep(time.Second)
		}
	}
}
