package operate_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

const (
	// searchSteps is the number of random steps in one history.
	searchSteps = 10
	// searchKeep is the retention period. A backup outlives one searchDowntime, but not two.
	searchKeep     = 3 * time.Minute
	searchDowntime = 100 * time.Second
)

// backupSearch runs one random history of several clusters that share their backup and key ring
// directories, and compares the files with a model after every step. The clusters take turns. Some
// are unrelated, some are restored from any earlier backup, and some are copies or clones of another's
// data directory, with its cluster ID. The model knows only what each backup held, and nothing
// about who may change a key ring. The search checks that:
//
//   - a backup that was reported successful, is intact and has not expired restores, and decrypts each of its
//     keys, unless a prune has listed the key by its ID;
//   - a copy of the key ring directory in a safe restores the later backups of its history;
//   - a restore from a directory takes the cluster's newest backups, or offers them;
//   - backups expire in time, and only their own cluster removes them;
//   - the advice for a lost Region names the newest usable backup and leads to a working Region.
type backupSearch struct {
	*rand.Rand
	*searchCluster // the one that runs
	t              *testing.T
	stopped        []*searchCluster

	store string // holds the directories backups, manual and rings, and survives every loss

	ciphertexts map[string][]byte  // by key ID, which is also the plaintext
	deleted     map[regionKey]bool // by any cluster
	backups     []*knownBackup     // oldest first
	archive     string             // of the event logs; empty if the clusters archive no events
	dirs        int                // number of directories from newDir
	foreign     map[string]string  // see foreignFiles; nil while a step may change those files
}

// searchCluster is the model of one cluster.
type searchCluster struct {
	c        *bubbletest.Cluster
	shared   string      // ID of the multi-Region key, whose primary is in east
	imported regionKey   // is never deleted, but its material is
	live     []regionKey // the cluster must decrypt with these
	pending  []regionKey // scheduled for deletion
	epoch    int         // number of recoveries

	manualRings string                  // the --keyring directory of manual backups, besides the schedule's
	heirOf      map[*searchCluster]bool // it may expire their backups
	histories   map[string]history      // by Region
}

// history is the model of one Region's log.
type history struct {
	safe string // a copy of the key ring directory from this generation, or ""
}

// updateHistories applies change to the history of each Region.
func (c *searchCluster) updateHistories(change func(*history)) {
	for region, h := range c.histories {
		change(&h)
		c.histories[region] = h
	}
}

// knownBackup is the model of one backup file.
type knownBackup struct {
	file       string
	rings      string // the directory that its key ring was saved to
	region     string
	clusterID  string
	safe       string // see history
	sealedKeys []byte
	from       *searchCluster
	epoch      int
	created    time.Time
	materials  []wrappedMaterial
	live       []regionKey
	pending    []regionKey
	lost       map[regionKey]bool // keys that a prune has listed
	manual     bool               // not made by the schedule, so it never expires
	unrecorded bool               // written just before a crash, so no record shows whose it is
	reported   bool               // false if the command crashed before it reported success
	gone       bool               // damaged, removed or expired
}

func (b *knownBackup) guaranteed() bool { return b.reported && !b.gone }

// keys returns the enabled keys that the backup must recover.
func (b *knownBackup) keys() []regionKey {
	return slices.DeleteFunc(slices.Clone(b.live), func(key regionKey) bool { return b.lost[key] })
}

// searchBackups runs the history of one seed. Any three consecutive seeds include a copy, a clone or a
// rename, and each kind of return to an older copy. The clusters of odd seeds archive their events.
func searchBackups(t *testing.T, r *rand.Rand, seed int) {
	synctest.Test(t, func(t *testing.T) {
		s := &backupSearch{
			Rand: r, t: t, store: nodetest.TempDir(t), ciphertexts: map[string][]byte{}, deleted: map[regionKey]bool{},
		}
		if seed%2 == 1 {
			s.archive = nodetest.TempDir(t)
		}
		for _, name := range []string{"backups", "manual", "rings"} {
			must(t, os.Mkdir(s.dir(name), 0o700))
		}
		must(t, os.WriteFile(filepath.Join(s.dir("backups"), "README.txt"), []byte("not a backup\n"), 0o600))
		s.createCluster()
		steps := []func(){
			s.scheduledBackup, s.scheduledBackup, s.crashedBackup, s.crashedBackup, s.manualBackup, s.damageBackup,
			s.deleteKey, s.deleteKey, s.cancelledDeletion, s.cancelledDeletion, s.reimport, s.downtime, s.downtime,
			s.recoverAsAdvised, s.recoverAsAdvised, s.recoverEmpty, s.recoverFromAnyBackup, s.recoverFromAnyBackup,
			s.restoreNewest, s.restoreAnyBackup, s.restoreAnyBackup, s.createCluster, s.switchCluster, s.switchCluster,
			s.prune, s.copyDirectory, s.copyToNewLocations, s.cloneMachine, s.renameDirectory, s.moveDirectory,
			s.replaceWithOlderCopy, s.rollBack, s.cloneIntact, s.archiveEvents, s.adoptIfAdvised, s.prune,
			s.recoverRepeatedly, s.recoverRepeatedly, s.toggleImport, s.toggleImport, s.offlineRings, s.copyToSafe,
			s.copyToSafe, s.rollBackNodes,
		}
		script := []func(){
			[]func(){s.copyDirectory, s.cloneMachine, s.renameDirectory}[seed%3],
			[]func(){s.cloneIntact, s.replaceWithOlderCopy, s.rollBack}[seed%3],
			[]func(){s.rollBackNodes, s.offlineRings, s.recoverRepeatedly}[seed%3],
		}
		for len(script) < searchSteps {
			script = append(script, steps[s.IntN(len(steps))])
		}
		s.Shuffle(len(script), reflect.Swapper(script))
		for _, step := range script {
			step()
			s.checkFiles()
		}
		s.scheduledBackup()
		s.checkFiles()
		s.checkLiveKeys()
		s.deleteShreddedKeys()
		s.c.Verify()
		must(t, s.c.Close())
		s.checkRestores()
	})
}

func (s *backupSearch) dir(name string) string { return filepath.Join(s.store, name) }

func (s *backupSearch) randomRegion() string { return s.c.File.Names()[s.IntN(2)] }

func (s *backupSearch) createKey(region string, multiRegion bool) regionKey {
	return s.addKey(regionKey{region, s.c.KMS(region).Trying(testkit.ElectionAttempts).Make(multiRegion)})
}

func (s *backupSearch) addKey(key regionKey) regionKey {
	s.ciphertexts[key.id] = s.c.KMS(key.region).Trying(testkit.ElectionAttempts).Seal(key.id, key.id)
	s.live = append(s.live, key)
	return key
}

// beforeBackup creates a key that no earlier backup contains, and lets a second pass because
// backups are named by the time.
func (s *backupSearch) beforeBackup(regions ...string) {
	time.Sleep(time.Second)
	for _, name := range regions {
		s.createKey(name, false)
	}
}

// addBackup adds a backup file to the model.
func (s *backupSearch) addBackup(file string) *knownBackup {
	meta, materials, err := readBackup(file)
	must(s.t, err)
	h := s.histories[meta.Region]
	elsewhere := func(key regionKey) bool { return key.region != meta.Region }
	b := &knownBackup{
		rings: s.c.File.Backups.Keyring,
		file:  file, region: meta.Region, clusterID: meta.ClusterID, safe: h.safe, sealedKeys: readSealedKeys(s.t, file),
		from: s.searchCluster, epoch: s.epoch, created: time.Now(), materials: materials, lost: map[regionKey]bool{},
		live:    slices.DeleteFunc(slices.Clone(s.live), elsewhere),
		pending: slices.DeleteFunc(slices.Clone(s.pending), elsewhere),
	}
	for _, key := range slices.Concat(b.live, b.pending) {
		if !slices.ContainsFunc(materials, func(m wrappedMaterial) bool { return m.key == key }) {
			s.t.Fatalf("%s lacks the material of %v", file, key)
		}
	}
	s.histories[b.region] = h
	s.backups = append(s.backups, b)
	return b
}

// report adds a successful backup to the model.
func (s *backupSearch) report(info operate.BackupInfo, manual bool) *knownBackup {
	b := s.addBackup(info.File)
	b.manual, b.reported = manual, true
	if info.Sealed {
		s.t.Fatalf("%s is sealed, although its key ring directory is online", info.File)
	}
	return b
}

// scheduledBackup runs the supervisor's scheduled backup and checks retention.
func (s *backupSearch) scheduledBackup() {
	s.t.Log("scheduled backup")
	s.beforeBackup(east, west)
	began := time.Now()
	infos, err := s.c.BackUpAll(s.t.Context())
	if must(s.t, err); len(infos) != 2 {
		s.t.Fatalf("BackUpAll made %+v, want one backup per Region", infos)
	}
	for _, info := range infos {
		s.report(info, false)
	}
	s.checkRetention(began)
}

// manualBackup runs `meridian backup REGION FILE --keyring` with one of two key ring directories.
// The file may look like a scheduled backup that has long expired.
func (s *backupSearch) manualBackup() { s.manualBackupOf(s.randomRegion()) }

func (s *backupSearch) manualBackupOf(region string) {
	file := filepath.Join(s.dir("manual"), fmt.Sprint(len(s.backups), ".backup"))
	if s.IntN(2) == 0 {
		file = filepath.Join(s.c.File.Backups.To, fmt.Sprintf("%s.%d0101T000000Z", region, 1800+len(s.backups)))
	}
	s.t.Logf("manual backup to %s", file)
	s.beforeBackup(region)
	rings := s.c.File.Backups.Keyring
	if s.IntN(2) == 0 {
		rings = cmp.Or(s.manualRings, s.dir("manual-rings"))
	}
	o := operate.BackupOptions{Region: region, To: file, Keyring: filepath.Join(rings, region)}
	infos, err := s.c.BackupWith(s.t.Context(), o)
	must(s.t, err)
	s.report(infos[0], true).rings = rings
}

// offlineRings deletes a key and makes a backup while the schedule's key ring directory is not mounted.
func (s *backupSearch) offlineRings() {
	s.scheduledBackup()
	s.t.Log("the key ring directory goes offline")
	dir, disk := s.c.File.Backups.Keyring, filepath.Join(nodetest.TempDir(s.t), "disk")
	must(s.t, os.Rename(dir, disk))
	must(s.t, os.WriteFile(dir, nil, 0o600)) // nothing can be created below it
	s.deleteKey()
	s.backupWithoutRing(s.randomRegion(), false)
	if infos, err := s.c.BackUpAll(s.t.Context()); err == nil || len(infos) > 0 {
		s.t.Fatalf("the schedule made %+v without its key ring directory", infos)
	}
	must(s.t, os.Remove(dir))
	must(s.t, os.Rename(disk, dir))
}

// copyToSafe copies the schedule's key ring directory to a place that no cluster knows.
func (s *backupSearch) copyToSafe() {
	s.scheduledBackup()
	s.t.Log("copy the key ring directory to a safe")
	safe := nodetest.TempDir(s.t)
	copyTree(s.t, s.c.File.Backups.Keyring, safe)
	s.updateHistories(func(h *history) { h.safe = safe })
	for _, b := range s.backups[len(s.backups)-2:] {
		b.safe = safe
	}
}

// crash runs an operation and checks the files at each of its steps. It then resets the given paths
// to their state at one of those steps, chosen at random, and returns that step's name.
func (s *backupSearch) crash(operation func(beforeStep func(string) error), paths ...string) string {
	var (
		image *diskImage
		at    string
		steps int
	)
	// A generator of its own keeps the rest of the history independent of the number of steps.
	r := rand.New(rand.NewPCG(s.Uint64(), 0))
	operation(func(step string) error {
		if err := s.fileViolation(); err != nil {
			s.t.Errorf("after a crash at step %q: %v", step, err)
		}
		if steps++; r.IntN(steps) == 0 { // reservoir sampling
			image, at = takeImage(s.t, paths...), step
		}
		return nil
	})
	if image == nil {
		s.t.Fatal("the operation has no step to crash at")
	}
	s.t.Logf("crash at step %q", at)
	image.writeBack(s.t)
	return at
}

// crashedBackup kills a scheduled backup while it copies a key ring, writes a backup or applies retention.
func (s *backupSearch) crashedBackup() {
	s.t.Log("scheduled backup that crashes")
	s.beforeBackup(east, west)
	var infos []operate.BackupInfo
	step := s.crash(func(beforeStep func(string) error) {
		s.c.SetBeforeStep(beforeStep)
		defer s.c.SetBeforeStep(nil)
		var err error
		infos, err = s.c.BackUpAll(s.t.Context())
		must(s.t, err)
	}, s.store, s.c.Dir.BackupsFile(), s.ledger(east), s.ledger(west), s.dataFile("owner.json"),
		s.dataFile("keyrings."+east+".json"), s.dataFile("keyrings."+west+".json"))
	for _, info := range infos {
		if !isMissing(info.File) {
			s.addBackup(info.File)
		}
	}
	if step == "mark backup as scheduled" {
		s.backups[len(s.backups)-1].unrecorded = true
	}
	s.checkFiles()
	for _, region := range s.c.File.Names() {
		if i := s.newest(func(b *knownBackup) bool { return b.region == region }); i >= 0 {
			s.restoreOne(s.backups[i])
		}
	}
}

func (s *backupSearch) dataFile(name string) string { return filepath.Join(string(s.c.Dir), name) }

func (s *backupSearch) ledger(region string) string { return s.dataFile("backups." + region + ".json") }

// damageBackup truncates, corrupts or removes one of the newest backups.
func (s *backupSearch) damageBackup() {
	intact := slices.DeleteFunc(slices.Clone(s.backups), func(b *knownBackup) bool { return b.gone })
	if len(intact) == 0 {
		return
	}
	b := intact[len(intact)-1-s.IntN(min(len(intact), 3))]
	b.gone = true
	s.foreign = nil
	data, err := os.ReadFile(b.file)
	must(s.t, err)
	at := int(s.Float64() * float64(len(data)))
	switch s.IntN(3) {
	case 0:
		s.t.Logf("truncate %s to %d bytes", b.file, at)
		must(s.t, os.Truncate(b.file, int64(at)))
	case 1:
		s.t.Logf("corrupt byte %d of %s", at, b.file)
		data[at] ^= 0xff
		must(s.t, os.WriteFile(b.file, data, 0o600))
	case 2:
		s.t.Logf("remove %s", b.file)
		must(s.t, os.Remove(b.file))
	}
}

// downtime ages the backups. The nodes are stopped meanwhile because running ones cost CPU time.
func (s *backupSearch) downtime() {
	s.t.Logf("%s of downtime", searchDowntime)
	s.stopNodes()
	time.Sleep(searchDowntime)
	s.startNodes()
}

func (s *backupSearch) stopNodes() { must(s.t, s.c.Stop(s.t.Context(), s.c.File.LocalNodes()...)) }

func (s *backupSearch) startNodes() {
	must(s.t, s.c.Start(s.t.Context(), s.c.File.LocalNodes()...))
	s.converge()
}

func (s *backupSearch) converge() {
	for _, region := range s.c.File.Names() {
		s.c.Leader(region)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	must(s.t, second(s.c.Client().AwaitConverged(ctx)))
}

// newest returns the index of the newest guaranteed backup that matches, or -1.
func (s *backupSearch) newest(match func(*knownBackup) bool) int {
	for i, b := range slices.Backward(s.backups) {
		if b.guaranteed() && match(b) {
			return i
		}
	}
	return -1
}
