package operate_test

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// This file holds the steps of backupSearch that create, recover and restore clusters.

// run makes next the running cluster.
func (s *backupSearch) run(next *searchCluster) {
	s.searchCluster = next
	s.foreign = s.foreignFiles()
}

// suspend stops the running cluster, if there is one, until switchCluster picks it.
func (s *backupSearch) suspend() {
	if s.searchCluster != nil {
		s.stopNodes()
		s.stopped = append(s.stopped, s.searchCluster)
	}
}

func newSearchCluster(c *bubbletest.Cluster) *searchCluster {
	return &searchCluster{
		c: c, heirOf: map[*searchCluster]bool{}, histories: map[string]history{},
	}
}

// start runs the cluster in dir, or a new one if dir is empty.
func (s *backupSearch) start(dir string, o operate.Options) *bubbletest.Cluster {
	smallBatches := func(c *node.Config) { c.ArchivePace = node.ArchivePace{Bytes: 4 << 10, Every: time.Second} }
	return bubbletest.New(s.t, bubbletest.Options{DataDir: dir, Options: o, Change: smallBatches})
}

// createCluster starts a cluster that is unrelated to the others.
func (s *backupSearch) createCluster() {
	s.t.Log("create a cluster")
	s.suspend()
	o := operate.Options{
		Regions: []string{east, west}, Nodes: 1,
		Schedule: operate.Schedule{BackupTo: s.dir("backups"), BackupEvery: "1m", BackupKeep: searchKeep.String(), BackupKeyring: s.dir("rings")},
	}
	if s.archive != "" {
		o.Retention = operate.Retention{KeepEvents: "1d", Archive: s.archive}
	}
	s.run(newSearchCluster(s.start("", o)))
	s.shared = s.createKey(east, true).id
	s.c.KMS(east).Replicate(s.shared, s.c.KMS(west))
	s.live = append(s.live, regionKey{west, s.shared})
	s.imported = s.addKey(regionKey{east, createImportedKey(s.t, s.c, east)})
	s.scheduledBackup()
}

// switchCluster resumes one of the stopped clusters.
func (s *backupSearch) switchCluster() {
	if len(s.stopped) == 0 {
		return
	}
	i := s.IntN(len(s.stopped))
	next := s.stopped[i]
	s.t.Logf("switch to cluster %s", next.c.File.ID)
	s.stopped = slices.Delete(s.stopped, i, i+1)
	s.suspend()
	s.run(next)
	s.startNodes()
	s.checkLiveKeys()
	s.scheduledBackup()
}

// loseRegion destroys the disk of a Region.
func (s *backupSearch) loseRegion(region string) {
	s.t.Logf("%s loses its disk", region)
	must(s.t, os.RemoveAll(loseDisk(s.t, s.c, layout.NodeName(region, 1))))
	s.epoch++
	s.live = slices.DeleteFunc(s.live, func(key regionKey) bool { return key.region == region })
	s.histories[region] = history{}
}

// inherit adds a backup to the model of the cluster that was restored from it. A key ring from a safe also brings
// back the keys that a prune has removed.
func (s *backupSearch) inherit(b *knownBackup, fromSafe bool) {
	s.histories[b.region] = history{}
	if fromSafe {
		s.live = append(s.live, b.live...)
	} else {
		s.live = append(s.live, b.keys()...)
	}
	s.pending = append(s.pending, b.pending...)
	if replica := (regionKey{west, s.shared}); s.deleted[replica] { // the primary may know of its deletion
		s.live = without(s.live, replica)
	}
	if !fromSafe && b.lost[s.imported] && slices.Contains(b.live, s.imported) {
		importMaterial(s.t, s.c, s.imported.region, s.imported.id)
		s.live = append(s.live, s.imported)
	}
}

// recovered checks a Region after recover-region. from is nil if the Region was recovered empty.
func (s *backupSearch) recovered(region string, from *knownBackup, fromSafe bool) {
	s.converge()
	if from != nil {
		s.inherit(from, fromSafe)
	}
	if len(s.pending) > 0 {
		s.finishDeletions()
	}
	// The other Region sends the multi-Region key again.
	key := regionKey{region, s.shared}
	if !s.deleted[regionKey{west, s.shared}] && !slices.Contains(s.live, key) &&
		slices.ContainsFunc(s.live, func(k regionKey) bool { return k.id == s.shared }) {
		s.live = append(s.live, key)
	}
	enableReturnedKeys(s.t, s.c)
	s.checkLiveKeys()
	if advice := s.advice(region); advice != nil {
		s.t.Fatalf("after its recovery, %s", advice.Text("meridian"))
	}
}

func (s *backupSearch) advice(region string) *view.Advice {
	for _, a := range status(s.t, s.c.Cluster.Cluster).Diagnosis {
		if a.Concerns(region) {
			return &a
		}
	}
	return nil
}

// recoverEmpty ignores the backups, like an operator whose backup storage is unreachable.
func (s *backupSearch) recoverEmpty() {
	region := s.randomRegion()
	s.loseRegion(region)
	s.t.Logf("recover-region %s --empty", region)
	must(s.t, second(s.c.RecoverRegion(s.t.Context(), region, operate.RecoverOptions{Empty: true, Force: true})))
	s.recovered(region, nil, false)
}

// recoverAsAdvised loses a Region and runs the command that `meridian status` advises.
func (s *backupSearch) recoverAsAdvised() {
	region := s.randomRegion()
	s.loseRegion(region)
	advice := s.advice(region)
	if advice == nil {
		s.t.Fatalf("no advice for the lost Region %s", region)
	}
	s.t.Logf("advice: %s", advice.Next)
	args := strings.Fields(advice.Next)
	advised := slices.IndexFunc(s.backups, func(b *knownBackup) bool { return slices.Contains(args, b.file) })
	// A newer backup whose command crashed may be advised too, provided that it works.
	want := s.newest(func(b *knownBackup) bool { return b.region == region && b.from == s.searchCluster })
	if advised < want {
		s.t.Fatalf("the advice is %q, but the newest usable backup is %s", advice.Next, s.backups[want].file)
	}
	if s.IntN(3) == 0 {
		s.crashRecovery(region, advice.Next)
	} else {
		must(s.t, runAdvice(s.t.Context(), s.c, advice.Next))
	}
	if advised < 0 {
		s.recovered(region, nil, false)
		return
	}
	s.recovered(region, s.backups[advised], false)
}

// crashRecovery stops a recover-region command at one of its steps, and follows the advice from
// there. The crash is an injected error because a recovery that finishes starts the nodes.
func (s *backupSearch) crashRecovery(region, command string) {
	const recoverySteps = 3
	errCrash, left := errors.New("injected crash"), s.IntN(recoverySteps)
	s.c.SetBeforeStep(func(step string) error {
		if left--; left >= 0 {
			return nil
		}
		s.t.Logf("crash at step %q", step)
		return errCrash
	})
	err := runAdvice(s.t.Context(), s.c, command)
	s.c.SetBeforeStep(nil)
	if !errors.Is(err, errCrash) {
		s.t.Fatalf("%s: got %v, want the injected crash", command, err)
	}
	time.Sleep(time.Second) // old node directories are named by the time
	var tried []string
	for advice := s.advice(region); advice != nil; advice = s.advice(region) {
		if slices.Contains(tried, advice.Next) {
			s.t.Fatalf("the advice loops: %q after %q", advice.Next, tried)
		}
		tried = append(tried, advice.Next)
		// A command may fail, as long as the advice then moves on.
		s.t.Logf("advice: %s: %v", advice.Next, runAdvice(s.t.Context(), s.c, advice.Next))
	}
}

// anyBackup returns a random guaranteed backup that matches, or nil. It prefers those with a pending
// deletion, which are the most dangerous to restore.
func (s *backupSearch) anyBackup(match func(*knownBackup) bool) *knownBackup {
	var found []*knownBackup
	for _, b := range s.backups {
		if b.guaranteed() && match(b) {
			found = append(found, slices.Repeat([]*knownBackup{b}, 1+10*len(b.pending))...)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[s.IntN(len(found))]
}

// recoverFromAnyBackup loses a Region and recovers it from any backup with its cluster ID, even a twin's.
// The exception is a backup with a key record that only the twin's primary wrote, which the recovery rejects.
func (s *backupSearch) recoverFromAnyBackup() {
	replica := regionKey{west, s.shared}
	b := s.anyBackup(func(b *knownBackup) bool {
		hasReplica := slices.Contains(b.live, replica) || slices.Contains(b.pending, replica)
		mayHaveTwinsRecord := b.region == west && b.from != s.searchCluster && !hasReplica
		return b.clusterID == s.c.File.ID && !mayHaveTwinsRecord
	})
	if b == nil {
		return
	}
	s.loseRegion(b.region)
	rings := cmp.Or(b.safe, b.rings)
	s.t.Logf("recover-region %s --backup %s --keyring %s", b.region, b.file, rings)
	from := operate.RecoverOptions{Backup: b.file, Keys: []string{rings}}
	must(s.t, second(s.c.RecoverRegion(s.t.Context(), b.region, from)))
	s.recovered(b.region, b, b.safe != "")
	s.scheduledBackup()
}

// recoverRepeatedly deletes a key whose key ring is in a safe, and then goes back and forth between backups.
func (s *backupSearch) recoverRepeatedly() {
	s.copyToSafe()
	s.deleteKey()
	s.scheduledBackup()
	for range 2 {
		s.recoverFromAnyBackup()
		s.checkFiles()
	}
}

// restoreAnyBackup restores any cluster's backups into a new cluster. The original still exists.
func (s *backupSearch) restoreAnyBackup() {
	first := s.anyBackup(func(*knownBackup) bool { return true })
	if first == nil {
		return
	}
	other := s.anyBackup(func(b *knownBackup) bool {
		return b.from == first.from && b.epoch == first.epoch && b.region != first.region
	})
	if other == nil {
		return
	}
	s.suspend()
	s.restoreCluster([]string{first.rings, other.rings}, first.file, other.file)
	s.deleteKey()
	s.scheduledBackup()
}

// restoreNewest destroys the cluster and restores it from the backup directory, as the manual
// describes. If the directory has several histories, it takes the first choice, which has the newest backups.
func (s *backupSearch) restoreNewest() {
	want := map[string]int{}
	for _, region := range []string{east, west} {
		want[region] = s.newest(func(b *knownBackup) bool { return !b.manual && b.region == region && b.from == s.searchCluster })
	}
	oldest := min(want[east], want[west])
	if oldest < 0 || slices.ContainsFunc(s.backups[oldest:], func(b *knownBackup) bool { return b.from != s.searchCluster }) {
		return
	}
	must(s.t, s.c.Close())
	rings, names := []string{s.c.File.Backups.Keyring}, []string{s.c.File.Backups.To}
	err := operate.TryRestore(s.t.Context(), operate.RestoreOptions{Backups: names, Keys: rings}, s.t.Logf)
	if ambiguous, ok := errors.AsType[*backup.AmbiguousError](err); ok {
		var choices [][]string
		s.t.Log(ambiguous.Explain(func(files []string) string {
			choices = append(choices, files)
			return strings.Join(files, " ")
		}))
		names = choices[0]
	}
	for _, b := range s.restoreCluster(rings, names...) {
		if slices.Index(s.backups, b) < want[b.region] {
			s.t.Fatalf("restored %s, but the newest usable backup is %s", b.file, s.backups[want[b.region]].file)
		}
	}
}

// restoreCluster restores a cluster and runs it, and returns the backups that it used. The first
// attempt may crash. The new cluster backs up to the same directories.
func (s *backupSearch) restoreCluster(rings []string, names ...string) (used []*knownBackup) {
	s.t.Logf("restore %q", names)
	parent := nodetest.TempDir(s.t)
	dir := filepath.Join(parent, "data")
	restore := func(beforeStep func(string) error) { s.restore(dir, beforeStep, rings, names...) }
	if s.IntN(2) == 0 {
		s.crash(restore, parent)
	}
	restore(nil)
	if rings := findRings(s.t, parent); len(rings) != 2 {
		s.t.Fatalf("the restore left %d key rings, want one per node", len(rings))
	}
	s.run(newSearchCluster(s.start(dir, operate.Options{})))
	if got := s.c.File.Names(); !slices.Equal(got, []string{east, west}) {
		s.t.Fatalf("the restored cluster has the Regions %q", got)
	}
	hadSchedule := func(b *knownBackup) bool {
		return b.clusterID == s.c.File.RestoredFrom[0] && *b.from.c.File.Backups == *s.c.File.Backups
	}
	if s.c.File.Backups == nil || !slices.ContainsFunc(s.backups, hadSchedule) {
		s.t.Fatalf("the restored cluster has the schedule %+v, which its parent had not", s.c.File.Backups)
	}
	s.converge()
	catalog, err := s.c.Client().Backups()
	must(s.t, err)
	for _, region := range s.c.File.Names() {
		b := s.backups[slices.IndexFunc(s.backups, func(b *knownBackup) bool { return b.file == catalog.Earlier[region][0].File })]
		s.shared, s.imported = b.from.shared, b.from.imported
		s.inherit(b, false)
		used = append(used, b)
	}
	s.finishDeletions()
	s.checkLiveKeys()
	return used
}

// prune runs `meridian backup prune --accept-data-loss`. Only what it lists may be lost.
func (s *backupSearch) prune() {
	s.scheduledBackup()
	s.checkFiles()
	s.t.Log("prune")
	must(s.t, s.c.PruneBackups(s.t.Context(), false, func(files []operate.PrunedFile) (bool, error) {
		s.checkFiles() // nothing has changed yet
		for _, f := range files {
			s.pruned(f)
		}
		return true, nil
	}))
	s.foreign = nil
	must(s.t, s.c.PruneBackups(s.t.Context(), false, func(files []operate.PrunedFile) (bool, error) {
		if len(files) > 0 {
			s.t.Fatalf("the prune left %+v", files)
		}
		return false, nil
	}))
}

// pruned checks one change of a prune and applies it to the model.
func (s *backupSearch) pruned(f operate.PrunedFile) {
	s.t.Logf("%+v", f)
	if f.ClusterID != s.c.File.ID && !slices.Contains(s.c.File.RestoredFrom, f.ClusterID) {
		s.t.Fatalf("the prune changes %s of an unrelated cluster", f.Path)
	}
	for _, b := range s.backups {
		if b.file == f.Path {
			if time.Since(b.created) < searchKeep-time.Second && !b.manual {
				s.t.Fatalf("the prune deletes %s after %s", b.file, time.Since(b.created))
			}
			b.gone = true
		}
		if f.Action == "delete backup" {
			continue
		}
		for _, m := range b.materials {
			if slices.Contains(f.Keys, m.key.id) && b.region == f.Region {
				b.lost[m.key] = true
			}
		}
		// Only the cluster that sealed a backup knows that it needs one of the rings, and the prune has warned.
		if f.Incomplete && b.sealedKeys != nil && b.from != s.searchCluster && b.clusterID == f.ClusterID {
			b.gone = true
		}
	}
	for _, id := range f.Keys {
		if key := (regionKey{f.Region, id}); key != s.imported && slices.Contains(s.live, key) {
			s.t.Fatalf("the prune lists the live key %v", key)
		}
	}
}
