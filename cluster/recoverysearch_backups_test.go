package cluster_test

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

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/internal/base/testkit"
	"github.com/meridian-kms/meridian/region/layout"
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
// data directory, with its cluster ID. The search checks that:
//
//   - a backup that was reported successful, is intact and has not expired restores, and decrypts
//     each of its keys that its own cluster has not deleted since, and that no prune has listed;
//   - except for a prune or after an adoption, no cluster changes another cluster's key rings;
//   - from the first backup after a key's destruction on, the cluster's key ring copies do not unwrap
//     its material, unless `meridian status` reports them and another cluster has given it cause;
//   - a cluster's key ring copy is removed when the last backup that needs it has expired;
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
	ringUses    []ringUse
	shredded    []shredding
	writers     map[string]*searchCluster // see writerOf
	excused     map[string]bool           // by slot: key ring copies that may keep deleted keys
	archive     string                    // of the event logs; empty if the clusters archive no events
	dirs        int                       // number of directories from newDir
	foreign     map[string]string         // see foreignFiles; nil while a step may change those files
}

// searchCluster is the model of one cluster.
type searchCluster struct {
	c        *bubbletest.Cluster
	shared   string      // ID of the multi-Region key, whose primary is in east
	imported regionKey   // is never deleted, but its material is
	live     []regionKey // the cluster must decrypt with these
	pending  []regionKey // scheduled for deletion
	epoch    int         // number of recoveries

	manualRings          string // the --keyring directory of manual backups, besides the schedule's
	avoidsScheduledRings bool   // no manual backup may name the schedule's directory
	hasTwin              bool   // another cluster has the same ID
	wasPruned            bool   // another cluster has pruned one of its key rings
	// exposed has the slots of its key ring copies while it may yet find a reason to give them up.
	exposed     []string
	mayFindTwin bool
	// It may expire the backups of the clusters in heirOf, and shred the key rings of those in adoptedFrom.
	heirOf, adoptedFrom map[*searchCluster]bool
	sawOriginal         bool // its original has written something in its sight since the copy
	// deletedOnPurpose has the keys of its history whose deletion no twin can have cancelled.
	deletedOnPurpose []regionKey
	pendingAtCopy    []regionKey
	// unsure has the generations from before a recovery of a cluster with a twin. The cluster spares
	// them if the backup may be the twin's.
	unsure map[string]bool

	// spared has the generations of the key rings from before a recovery that brought back a pending
	// deletion. The cluster must not shred them.
	spared map[string]bool
	// toShred is what was destroyed, by Region, since the Region's last backup. The next backup moves it
	// to shredded. A Region that is lost before then cannot update the copies.
	toShred map[string][]shredding
}

// shredding requires that no copy of a key ring generation unwraps some material.
type shredding struct {
	writer     *searchCluster
	generation string
	material   wrappedMaterial
}

// knownBackup is the model of one backup file.
type knownBackup struct {
	file        string
	rings       string // the directory that its key ring was saved to
	region      string
	clusterID   string
	generation  string // of the key ring
	from        *searchCluster
	epoch       int
	made        time.Time
	materials   []wrappedMaterial
	live        []regionKey
	pending     []regionKey
	lost        map[regionKey]bool // keys that the backup need not recover any more
	manual      bool               // not made by the schedule, so it never expires
	unrecorded  bool               // written just before a crash, so no record shows whose it is
	withoutRing bool               // it depends on a key ring that was saved before it
	reported    bool               // false if the command crashed before it reported success
	gone        bool               // damaged, removed or expired
}

func (b *knownBackup) guaranteed() bool { return b.reported && !b.gone }

// keys returns the enabled keys that the backup must recover.
func (b *knownBackup) keys() []regionKey {
	return slices.DeleteFunc(slices.Clone(b.live), func(key regionKey) bool { return b.lost[key] })
}

// ringUse records an attempt to back up a Region, which entitles a copy of its key ring to stay.
type ringUse struct {
	generation string
	at         time.Time
	manual     bool
}

// searchBackups runs the history of one seed. Any three consecutive seeds include a copy, a clone or a
// rename, and each kind of return to an older copy. The clusters of odd seeds archive their events.
func searchBackups(t *testing.T, r *rand.Rand, seed int) {
	synctest.Test(t, func(t *testing.T) {
		s := &backupSearch{
			Rand: r, t: t, store: nodetest.TempDir(t), ciphertexts: map[string][]byte{}, deleted: map[regionKey]bool{},
		}
		s.excused = map[string]bool{}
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
			s.replaceWithOlderCopy, s.rollBack, s.cloneIntact, s.archiveEvents, s.followStatus, s.followStatus,
		}
		history := []func(){
			[]func(){s.copyDirectory, s.cloneMachine, s.renameDirectory}[seed%3],
			[]func(){s.cloneIntact, s.replaceWithOlderCopy, s.rollBack}[seed%3],
		}
		for len(history) < searchSteps {
			history = append(history, steps[s.IntN(len(steps))])
		}
		s.Shuffle(len(history), reflect.Swapper(history))
		for _, step := range history {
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

// generation returns that of a Region's current key ring.
func (s *backupSearch) generation(region string) string {
	ring, err := s.c.Dir.Node(layout.NodeName(region, 1)).Ring().Open()
	must(s.t, err)
	return ring.Generation()
}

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
func (s *backupSearch) beforeBackup(manual bool, regions ...string) {
	time.Sleep(time.Second)
	if s.mayFindTwin {
		s.exposed = s.ownSlots()
	}
	for _, name := range regions {
		s.createKey(name, false)
		s.ringUses = append(s.ringUses, ringUse{s.generation(name), time.Now(), manual})
	}
}

// addBackup adds a backup file to the model.
func (s *backupSearch) addBackup(file string) *knownBackup {
	meta, materials, err := readBackup(file)
	must(s.t, err)
	elsewhere := func(key regionKey) bool { return key.region != meta.Region }
	b := &knownBackup{
		rings: s.c.File.Backups.Keyring,
		file:  file, region: meta.Region, clusterID: meta.ClusterID, generation: s.generation(meta.Region),
		from: s.searchCluster, epoch: s.epoch, made: time.Now(), materials: materials, lost: map[regionKey]bool{},
		live:    slices.DeleteFunc(slices.Clone(s.live), elsewhere),
		pending: slices.DeleteFunc(slices.Clone(s.pending), elsewhere),
	}
	for _, key := range slices.Concat(b.live, b.pending) {
		if !slices.ContainsFunc(materials, func(m wrappedMaterial) bool { return m.key == key }) {
			s.t.Fatalf("%s lacks the material of %v", file, key)
		}
	}
	s.backups = append(s.backups, b)
	return b
}

// report adds a successful backup to the model.
func (s *backupSearch) report(info cluster.BackupInfo, manual bool) *knownBackup {
	s.shred() // for the directories that the backup did not write to
	s.excuseInherited()
	b := s.addBackup(info.File)
	b.manual, b.reported = manual, true
	s.shredded = append(s.shredded, s.toShred[b.region]...)
	delete(s.toShred, b.region)
	return b
}

// scheduledBackup runs the supervisor's scheduled backup and checks retention.
func (s *backupSearch) scheduledBackup() {
	s.t.Log("scheduled backup")
	s.beforeBackup(false, east, west)
	began := time.Now()
	made, err := s.c.BackUpAll(s.t.Context())
	if must(s.t, err); len(made) != 2 {
		s.t.Fatalf("BackUpAll made %+v, want one backup per Region", made)
	}
	for _, info := range made {
		s.report(info, false)
	}
	s.mayFindTwin, s.exposed = false, nil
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
	s.beforeBackup(true, region)
	info, err := s.c.Backup(s.t.Context(), region, file)
	must(s.t, err)
	rings := s.c.File.Backups.Keyring
	if s.IntN(2) == 0 || s.avoidsScheduledRings {
		rings = cmp.Or(s.manualRings, s.dir("manual-rings"))
	}
	must(s.t, s.c.BackupRing(region, filepath.Join(rings, region)))
	s.report(info, true).rings = rings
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
	s.beforeBackup(false, east, west)
	var made []cluster.BackupInfo
	step := s.crash(func(beforeStep func(string) error) {
		s.c.SetBeforeStep(beforeStep)
		defer s.c.SetBeforeStep(nil)
		var err error
		made, err = s.c.BackUpAll(s.t.Context())
		must(s.t, err)
	}, s.store, s.c.Dir.BackupsFile(), s.ledger(east), s.ledger(west), s.dataFile("owner.json"),
		s.dataFile("keyrings."+east+".json"), s.dataFile("keyrings."+west+".json"))
	for _, info := range made {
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
