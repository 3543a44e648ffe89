package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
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

// backupSearch runs one random history of a cluster with a backup schedule, and compares the files
// with a model after every step. It checks that:
//
//   - a backup that was reported successful, is intact and has not expired restores, and decrypts
//     each of its keys that has not been deleted since;
//   - from the first backup after a key's destruction on, no key ring copy unwraps its material;
//   - a key ring copy is removed when the last backup that needs it has expired;
//   - the advice for a lost Region names the newest usable backup and leads to a working Region.
type backupSearch struct {
	*rand.Rand
	t *testing.T
	c *bubbletest.Cluster // replaced by each full restore

	store string // holds the directories backups, manual and rings, and survives every loss

	ciphertexts map[string][]byte // by key ID, which is also the plaintext
	shared      string            // ID of the multi-Region key, whose primary is in east
	live        []regionKey       // the running cluster must decrypt with these
	deleted     map[regionKey]bool
	backups     []*knownBackup // oldest first
	ringUses    []ringUse

	// toShred is the material, by Region, that was destroyed since the Region's last backup. The
	// next backup moves it to shredded. A Region that is lost before then cannot update the copies.
	toShred  map[string][]wrappedMaterial
	shredded []wrappedMaterial
}

// knownBackup is the model of one backup file.
type knownBackup struct {
	file      string
	region    string
	clusterID string
	made      time.Time
	materials []wrappedMaterial
	manual    bool // not made by the schedule, so it never expires
	reported  bool // false if the command crashed before it reported success
	gone      bool // damaged, removed or expired
}

func (b *knownBackup) guaranteed() bool { return b.reported && !b.gone }

// ringUse records an attempt to back up a Region, which entitles a copy of its key ring to stay.
type ringUse struct {
	clusterID  string
	signingKey []byte
	at         time.Time
	manual     bool
}

// searchBackups runs the history of one seed.
func searchBackups(t *testing.T, r *rand.Rand) {
	synctest.Test(t, func(t *testing.T) {
		s := &backupSearch{
			Rand: r, t: t, store: nodetest.TempDir(t),
			ciphertexts: map[string][]byte{}, deleted: map[regionKey]bool{}, toShred: map[string][]wrappedMaterial{},
		}
		s.start()
		steps := []func(){
			s.scheduledBackup, s.scheduledBackup, s.crashedBackup, s.crashedBackup, s.manualBackup,
			s.deleteKey, s.deleteKey, s.damageBackup, s.damageBackup, s.downtime, s.downtime,
			s.recoverAsAdvised, s.recoverAsAdvised, s.recoverEmpty, s.restoreCluster, s.restoreCluster,
		}
		for range searchSteps {
			steps[s.IntN(len(steps))]()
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

func (s *backupSearch) start() {
	for _, name := range []string{"backups", "manual", "rings"} {
		must(s.t, os.Mkdir(s.dir(name), 0o700))
	}
	must(s.t, os.WriteFile(filepath.Join(s.dir("backups"), "README.txt"), []byte("not a backup\n"), 0o600))
	s.c = bubbletest.New(s.t, bubbletest.Options{Options: cluster.Options{
		Regions: []string{east, west}, Nodes: 1,
		Schedule: cluster.Schedule{BackupTo: s.dir("backups"), BackupEvery: "1m", BackupKeep: searchKeep.String(), BackupKeyring: s.dir("rings")},
	}})
	s.shared = s.createKey(east, true)
	s.c.KMS(east).Replicate(s.shared, s.c.KMS(west))
	s.live = append(s.live, regionKey{west, s.shared})
	s.scheduledBackup()
}

func (s *backupSearch) createKey(region string, multiRegion bool) string {
	user := s.c.KMS(region).Trying(testkit.ElectionAttempts)
	id := user.Make(multiRegion)
	s.ciphertexts[id] = user.Seal(id, id)
	s.live = append(s.live, regionKey{region, id})
	return id
}

// beforeBackup creates a key that no earlier backup contains, and lets a second pass because
// backups are named by the time.
func (s *backupSearch) beforeBackup(manual bool, regions ...string) {
	time.Sleep(time.Second)
	for _, name := range regions {
		s.createKey(name, false)
		region, _ := s.c.File.Region(name)
		s.ringUses = append(s.ringUses, ringUse{s.c.File.ID, region.SigningKey, time.Now(), manual})
	}
}

// report adds a successful backup to the model.
func (s *backupSearch) report(info cluster.BackupInfo, manual bool) {
	meta, materials, err := readBackup(info.File)
	must(s.t, err)
	for _, key := range s.live {
		if key.region == meta.Region && !slices.ContainsFunc(materials, func(m wrappedMaterial) bool { return m.key == key }) {
			s.t.Fatalf("%s lacks the material of %v", info.File, key)
		}
	}
	s.backups = append(s.backups, &knownBackup{
		file: info.File, region: meta.Region, clusterID: meta.ClusterID, made: time.Now(), materials: materials, manual: manual, reported: true,
	})
	s.shredded = append(s.shredded, s.toShred[meta.Region]...)
	delete(s.toShred, meta.Region)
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
	s.checkRetention(began)
}

// manualBackup runs `meridian backup REGION FILE --keyring` with the schedule's key ring directory.
func (s *backupSearch) manualBackup() {
	region := s.randomRegion()
	s.t.Logf("manual backup of %s", region)
	s.beforeBackup(true, region)
	info, err := s.c.Backup(s.t.Context(), region, filepath.Join(s.dir("manual"), fmt.Sprint(len(s.backups), ".backup")))
	must(s.t, err)
	must(s.t, s.c.BackupRing(region, filepath.Join(s.dir("rings"), region)))
	s.report(info, true)
}

// crash runs an operation and checks the files at each of its steps. It then resets the given paths
// to their state at one of those steps, chosen at random.
func (s *backupSearch) crash(operation func(beforeStep func(string) error), paths ...string) {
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
}

// crashedBackup kills a scheduled backup while it copies a key ring, writes a backup or applies retention.
func (s *backupSearch) crashedBackup() {
	s.t.Log("scheduled backup that crashes")
	s.beforeBackup(false, east, west)
	var made []cluster.BackupInfo
	s.crash(func(beforeStep func(string) error) {
		s.c.SetBeforeStep(beforeStep)
		defer s.c.SetBeforeStep(nil)
		var err error
		made, err = s.c.BackUpAll(s.t.Context())
		must(s.t, err)
	}, s.store, s.c.Dir.BackupsFile())
	for _, info := range made {
		if meta, materials, err := readBackup(info.File); err == nil {
			s.backups = append(s.backups, &knownBackup{file: info.File, region: meta.Region, clusterID: meta.ClusterID, made: time.Now(), materials: materials})
		}
	}
	s.checkFiles()
	for _, region := range s.c.File.Names() {
		if i := s.newest(func(b *knownBackup) bool { return b.region == region }); i >= 0 {
			s.restoreOne(s.backups[i])
		}
	}
}

// deleteKey deletes a key and waits until its material is destroyed. It prefers old keys, which
// are in the most backups.
func (s *backupSearch) deleteKey() {
	// A primary cannot be deleted while it has a replica.
	keys := slices.DeleteFunc(slices.Clone(s.live), func(key regionKey) bool { return key == regionKey{east, s.shared} })
	if len(keys) == 0 {
		return
	}
	s.destroy(keys[s.IntN(min(len(keys), 3))])
}

// deleteShreddedKeys deletes once more the keys that an older backup brought back without their
// material. Until then `meridian verify` rightly reports the material as missing.
func (s *backupSearch) deleteShreddedKeys() {
	for key := range s.deleted {
		user := s.c.KMS(key.region)
		if _, err := user.Trying(testkit.ElectionAttempts).Describe(key.id); kmstest.Code(err) == "NotFoundException" {
			continue
		}
		if _, err := user.Decrypt(s.t.Context(), &kms.DecryptInput{CiphertextBlob: s.ciphertexts[key.id]}); err != nil {
			s.destroy(key)
		}
	}
}

func (s *backupSearch) destroy(key regionKey) {
	ctx := s.t.Context()
	s.t.Logf("delete %v", key)
	must(s.t, second(s.c.KMS(key.region).Trying(testkit.ElectionAttempts).ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key.id, PendingWindowInDays: aws.Int32(7)})))
	must(s.t, s.c.AdvanceClock(ctx, 9*24*time.Hour, func(view.DueEvent) error { return nil }))
	kmstest.Eventually(s.t, "the key material is destroyed", func() error {
		node, err := control.Connect(s.c.Program.Network, s.c.Dir, s.c.Leader(key.region))
		if err != nil {
			return err
		}
		for e, err := range node.Events(ctx, control.EventQuery{}) {
			if err != nil || e.Type == "KeyMaterialDestroyed" && e.Key == key.id {
				return err
			}
		}
		return errors.New("no KeyMaterialDestroyed event")
	})
	s.live = slices.DeleteFunc(s.live, func(k regionKey) bool { return k == key })
	s.deleted[key] = true
	for _, b := range s.backups {
		for _, m := range b.materials {
			if m.key == key {
				s.toShred[key.region] = append(s.toShred[key.region], m)
			}
		}
	}
}

// damageBackup truncates, corrupts or removes one of the newest backups.
func (s *backupSearch) damageBackup() {
	intact := slices.DeleteFunc(slices.Clone(s.backups), func(b *knownBackup) bool { return b.gone })
	if len(intact) == 0 {
		return
	}
	b := intact[len(intact)-1-s.IntN(min(len(intact), 3))]
	b.gone = true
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
	must(s.t, s.c.Stop(s.t.Context(), s.c.File.LocalNodes()...))
	time.Sleep(searchDowntime)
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

// loseRegion destroys the disk of a random Region.
func (s *backupSearch) loseRegion() string {
	region := s.randomRegion()
	s.t.Logf("%s loses its disk", region)
	must(s.t, os.RemoveAll(loseDisk(s.t, s.c, layout.NodeName(region, 1))))
	s.forget(region)
	return region
}

func (s *backupSearch) forget(region string) {
	s.live = slices.DeleteFunc(s.live, func(key regionKey) bool { return key.region == region })
	delete(s.toShred, region)
}

// recovered checks a Region after recover-region. from is nil if the Region was recovered empty.
func (s *backupSearch) recovered(region string, from *knownBackup) {
	s.converge()
	if from != nil {
		s.live = append(s.live, s.keysOf(from)...)
	}
	// The other Region sends the multi-Region key again.
	key := regionKey{region, s.shared}
	if !s.deleted[regionKey{west, s.shared}] && !slices.Contains(s.live, key) &&
		slices.ContainsFunc(s.live, func(k regionKey) bool { return k.id == s.shared }) {
		s.live = append(s.live, key)
	}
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
	region := s.loseRegion()
	s.t.Logf("recover-region %s --empty", region)
	must(s.t, second(s.c.RecoverRegion(s.t.Context(), region, cluster.RecoverOptions{Empty: true})))
	s.recovered(region, nil)
}

// recoverAsAdvised loses a Region and runs the command that `meridian status` advises.
func (s *backupSearch) recoverAsAdvised() {
	region := s.loseRegion()
	advice := s.advice(region)
	if advice == nil {
		s.t.Fatalf("no advice for the lost Region %s", region)
	}
	s.t.Logf("advice: %s", advice.Next)
	args := strings.Fields(advice.Next)
	advised := slices.IndexFunc(s.backups, func(b *knownBackup) bool { return slices.Contains(args, b.file) })
	// A newer backup whose command crashed may be advised too, provided that it works.
	if want := s.newest(func(b *knownBackup) bool { return b.region == region && b.clusterID == s.c.File.ID }); advised < want {
		s.t.Fatalf("the advice is %q, but the newest usable backup is %s", advice.Next, s.backups[want].file)
	}
	if s.IntN(3) == 0 {
		s.crashRecovery(region, advice.Next)
	} else {
		must(s.t, runAdvice(s.t.Context(), s.c, advice.Next))
	}
	if advised < 0 {
		s.recovered(region, nil)
		return
	}
	s.recovered(region, s.backups[advised])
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

// newest returns the index of the newest guaranteed backup that matches, or -1.
func (s *backupSearch) newest(match func(*knownBackup) bool) int {
	for i, b := range slices.Backward(s.backups) {
		if b.guaranteed() && match(b) {
			return i
		}
	}
	return -1
}

// keysOf returns the keys of a backup that have not been deleted.
func (s *backupSearch) keysOf(b *knownBackup) (keys []regionKey) {
	for _, m := range b.materials {
		if !s.deleted[m.key] {
			keys = append(keys, m.key)
		}
	}
	return keys
}

// restoreCluster destroys the cluster and restores it from the backup directory, as the manual
// describes. The first attempt may crash. The new cluster backs up to the same directories.
func (s *backupSearch) restoreCluster() {
	want := s.restorable()
	if want == nil {
		return
	}
	s.t.Log("destroy and restore the cluster")
	schedule := s.c.File.Backups
	must(s.t, s.c.Close())
	parent := nodetest.TempDir(s.t)
	dir := filepath.Join(parent, "data")
	restore := func(beforeStep func(string) error) { s.restore(dir, s.dir("backups"), beforeStep) }
	if s.IntN(2) == 0 {
		s.crash(restore, parent)
	}
	restore(nil)
	if rings := findRings(s.t, parent); len(rings) != 2 {
		s.t.Fatalf("the restore left %d key rings, want one per node", len(rings))
	}
	s.c = bubbletest.New(s.t, bubbletest.Options{Folder: dir})
	if got := s.c.File.Names(); !slices.Equal(got, []string{east, west}) {
		s.t.Fatalf("the restored cluster has the Regions %q", got)
	}
	if got := s.c.File.Backups; got == nil || *got != *schedule {
		s.t.Fatalf("the restored cluster has the schedule %+v, want %+v", got, schedule)
	}
	s.converge()
	for _, region := range slices.Sorted(maps.Keys(want)) {
		s.forget(region)
		s.live = append(s.live, s.restoredKeys(region, s.backups[want[region]:])...)
	}
}

// restorable finds the newest cluster that has a guaranteed scheduled backup of both Regions, and
// returns the index of each Region's newest one. It returns nil if there is no such cluster.
func (s *backupSearch) restorable() map[string]int {
	for _, latest := range slices.Backward(s.backups) {
		found := map[string]int{}
		for _, region := range []string{east, west} {
			found[region] = s.newest(func(b *knownBackup) bool { return !b.manual && b.region == region && b.clusterID == latest.clusterID })
		}
		if found[east] >= 0 && found[west] >= 0 {
			return found
		}
	}
	return nil
}

// restoredKeys requires that a Region decrypts with all keys of one of the candidates, and returns
// those keys. Every backup has a key that no earlier one has, so an older backup does not pass.
func (s *backupSearch) restoredKeys(region string, candidates []*knownBackup) []regionKey {
	var err error
	for _, b := range slices.Backward(candidates) {
		if b.region == region && !b.manual && !b.gone {
			if err = s.decrypt(s.c, s.keysOf(b)); err == nil {
				return s.keysOf(b)
			}
		}
	}
	s.t.Fatalf("%s was not restored from %s or a newer backup: %v", region, candidates[0].file, err)
	return nil
}
