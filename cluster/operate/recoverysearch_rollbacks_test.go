package operate_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// rollbackSearch changes multi-Region keys, puts back older copies of Regions, and restores only some Regions. After
// each loss it follows the manual and `status`. At the end, every surviving key must decrypt everywhere, and allow
// rotation, replication and a move of its primary.
//
// Clients do not write between the start of an older copy and its repair, which would void the guarantees; see
// "An older copy is put back" in docs/region-loss.md.
type rollbackSearch struct {
	*rand.Rand
	t           *testing.T
	c           *bubbletest.Cluster
	regions     []string // of the original cluster
	ciphertexts []keyCiphertext
}

// keyCiphertext is the encryption of a key's ID under that key.
type keyCiphertext struct {
	key  string
	blob []byte
}

func searchRollbacks(t *testing.T, r *rand.Rand, _ int) {
	synctest.Test(t, func(t *testing.T) {
		s := &rollbackSearch{Rand: r, t: t, regions: []string{east, west, "ap-southeast-2"}}
		o := operate.Options{Regions: s.regions, Nodes: 1}
		if s.IntN(8) == 0 {
			o.Nodes = 3
		}
		s.c = bubbletest.New(t, bubbletest.Options{Options: o})

		for range 2 {
			s.changeKeys()
			if s.IntN(2) == 0 {
				s.putBackCopy()
			} else {
				s.restoreSomeRegions()
			}
		}
		s.checkKeys()
	})
}

func (s *rollbackSearch) user(region string) kmstest.User {
	return s.c.KMS(region).Trying(testkit.ElectionAttempts)
}

func (s *rollbackSearch) pick(names []string) string { return names[s.IntN(len(names))] }

// keys returns the surviving keys, oldest first.
func (s *rollbackSearch) keys() (keys []string) {
	for _, c := range s.ciphertexts {
		if !slices.Contains(keys, c.key) {
			keys = append(keys, c.key)
		}
	}
	return keys
}

// locate sorts the cluster's Regions by the role that key has in each.
func (s *rollbackSearch) locate(key string) (primary string, replicas, others []string) {
	for _, region := range s.c.File.Names() {
		m, err := s.user(region).Describe(key)
		switch {
		case kmstest.Code(err) == "NotFoundException":
			others = append(others, region)
		case err != nil:
			s.t.Fatalf("describe %s in %s: %v", key, region, err)
		case *m.MultiRegionConfiguration.PrimaryKey.Region == region:
			primary = region
		default:
			replicas = append(replicas, region)
		}
	}
	if primary == "" {
		s.t.Fatalf("%s has replicas in %q, but no primary", key, replicas)
	}
	return primary, replicas, others
}

func (s *rollbackSearch) changeKeys() {
	changes := []func(key string){s.rotate, s.replicate, s.move}
	for range 1 + s.IntN(5) {
		if len(s.ciphertexts) == 0 || s.IntN(5) == 0 {
			s.create()
		}
		changes[s.IntN(len(changes))](s.pick(s.keys()))
	}
}

// create adds a key with a replica, so that it survives the rollback of either Region.
func (s *rollbackSearch) create() {
	region := s.pick(s.c.File.Names())
	key := s.user(region).Make(true)
	s.t.Logf("create %s in %s", key, region)
	s.ciphertexts = append(s.ciphertexts, keyCiphertext{key, s.user(region).Seal(key, key)})
	s.replicate(key)
}

func (s *rollbackSearch) rotate(key string) {
	primary, _, _ := s.locate(key)
	s.t.Logf("rotate %s in %s", key, primary)
	rotateKey(s.t, s.user(primary), key)
	s.ciphertexts = append(s.ciphertexts, keyCiphertext{key, s.user(primary).Seal(key, key)})
	must(s.t, awaitConverged(s.t, s.c))
}

func (s *rollbackSearch) replicate(key string) {
	if primary, _, others := s.locate(key); len(others) > 0 {
		to := s.pick(others)
		s.t.Logf("replicate %s from %s to %s", key, primary, to)
		s.user(primary).Replicate(key, s.user(to))
		must(s.t, awaitConverged(s.t, s.c))
	}
}

func (s *rollbackSearch) move(key string) {
	if primary, replicas, _ := s.locate(key); len(replicas) > 0 {
		to := s.pick(replicas)
		s.t.Logf("move %s from %s to %s", key, primary, to)
		s.user(primary).Promote(key, s.user(to))
		must(s.t, awaitConverged(s.t, s.c))
	}
}

// putBackCopy rolls a Region back. The operator recovers it before its start, or starts it and follows `status`.
func (s *rollbackSearch) putBackCopy() {
	region := s.pick(s.regions)
	s.t.Logf("copy %s", region)
	putBack := copyRegion(s.t, s.c, region)
	s.changeKeys()
	putBack()

	command := s.pick([]string{"start " + region, "start " + region, "recover-region " + region + " --force"})
	s.t.Logf("put the copy back, and %s", command)
	must(s.t, runAdvice(s.t.Context(), s.c, command))
	s.t.Logf("wait: %v", awaitConverged(s.t, s.c)) // fails if a key is halted
	(&disaster{t: s.t, c: s.c}).followAdvice()
	must(s.t, awaitConverged(s.t, s.c))
	enableReturnedKeys(s.t, s.c)
}

// restoreSomeRegions restores one or two Regions from backups of different ages, takes over from the others, and
// finally adds those again.
func (s *rollbackSearch) restoreSomeRegions() {
	regions := slices.Clone(s.regions)
	s.Shuffle(len(regions), func(i, j int) { regions[i], regions[j] = regions[j], regions[i] })
	count := min(1+s.IntN(3), 2)
	kept, omitted := regions[:count], regions[count:]

	o := s.backUp(kept)
	must(s.t, s.c.Close())
	s.t.Logf("restore without %q", omitted)
	dir := filepath.Join(nodetest.TempDir(s.t), "data")
	_, _, err := operate.Restore(s.t.Context(), dir, o, process.Program{Network: memnet.New().Host()}, s.t.Logf)
	must(s.t, err)
	s.c = bubbletest.New(s.t, bubbletest.Options{DataDir: dir})
	s.takeOver(omitted)
	enableReturnedKeys(s.t, s.c)
	for _, key := range s.keys() {
		s.rotate(key)
		s.replicate(key)
	}

	s.t.Logf("add %q again", omitted)
	all := slices.Concat(s.c.File.Names(), omitted)
	must(s.t, s.c.Close())
	copied := nodetest.TempDir(s.t) // new simulated machines cannot use the links of the old ones
	copyTree(s.t, dir, copied)
	s.c = bubbletest.New(s.t, bubbletest.Options{DataDir: copied, Options: operate.Options{Regions: all}})
	must(s.t, awaitConverged(s.t, s.c))
	for _, key := range s.keys() {
		s.replicate(key)
	}
}

// backUp backs up the Regions, with changes in between, and forgets the ciphertexts that no backup can decrypt.
func (s *rollbackSearch) backUp(regions []string) operate.RestoreOptions {
	o := operate.RestoreOptions{Nodes: 1}
	var saved [][]byte
	for i, region := range regions {
		if i > 0 {
			s.changeKeys()
		}
		s.t.Logf("back up %s", region)
		file, rings := filepath.Join(s.t.TempDir(), "backup"), s.t.TempDir()
		must(s.t, second(s.c.Backup(s.t.Context(), region, file)))
		must(s.t, s.c.BackupRing(region, rings))
		o.Backups = append(o.Backups, file)
		o.Keys = append(o.Keys, rings)

		for _, c := range s.ciphertexts {
			if _, _, others := s.locate(c.key); !slices.Contains(others, region) {
				saved = append(saved, c.blob)
			}
		}
	}
	s.ciphertexts = slices.DeleteFunc(s.ciphertexts, func(c keyCiphertext) bool {
		return !slices.ContainsFunc(saved, func(blob []byte) bool { return bytes.Equal(blob, c.blob) })
	})
	return o
}

// takeOver fences each lost Region once, and promotes one replica of each key that a fence lists.
func (s *rollbackSearch) takeOver(lost []string) {
	var headless []string
	for _, region := range lost {
		fencing, err := s.c.FenceLost(s.t.Context(), region, operate.FenceOptions{AcceptDataLoss: true})
		must(s.t, err)
		s.t.Logf("fence: %+v", fencing)
		headless = append(headless, fencing.Orphans...)
	}
	for _, key := range s.keys() {
		isOther := func(arn string) bool { return !strings.HasSuffix(arn, key) }
		replicas := slices.DeleteFunc(slices.Clone(headless), isOther)
		if len(replicas) > 0 {
			s.promote(key, replicas)
		}
	}
	must(s.t, awaitConverged(s.t, s.c))
}

// promote force-promotes one of the replicas, given by ARN, that is not Creating.
func (s *rollbackSearch) promote(key string, replicas []string) {
	first := s.IntN(len(replicas))
	for _, arn := range slices.Concat(replicas[first:], replicas[:first]) {
		region := strings.Split(arn, ":")[3]
		m, err := s.user(region).Describe(key)
		must(s.t, err)
		if m.KeyState != "Creating" {
			s.t.Logf("promote %s in %s", key, region)
			must(s.t, second(s.c.ForcePromote(s.t.Context(), client.KeyName{ID: key}, region, false)))
			return
		}
	}
	s.t.Fatalf("all of %q are Creating, want one that can be promoted", replicas)
}

func (s *rollbackSearch) checkKeys() {
	for _, key := range s.keys() {
		s.replicate(key) // to the third Region
	}
	s.checkDecrypts() // before a rotation can deliver what is missing
	for _, key := range s.keys() {
		s.rotate(key)
		s.move(key)
	}
	s.checkDecrypts()
}

func (s *rollbackSearch) checkDecrypts() {
	for _, region := range s.regions {
		for _, c := range s.ciphertexts {
			s.user(region).Opens(c.blob, c.key)
		}
	}
}

func awaitConverged(t *testing.T, c *bubbletest.Cluster) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return second(c.Client().AwaitConverged(ctx))
}

// rotateKey rotates a key, and waits until the new material is current.
func rotateKey(t *testing.T, primary kmstest.User, key string) {
	t.Helper()
	before, err := primary.Describe(key)
	must(t, err)
	must(t, second(primary.RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key})))
	kmstest.Eventually(t, key+" is rotated", func() error {
		now, err := primary.Describe(key)
		if err == nil && *now.CurrentKeyMaterialId == *before.CurrentKeyMaterialId {
			return errors.New("the old material is still current")
		}
		return err
	})
}

// copyRegion copies a Region's node directories during a restart. putBack stops the Region and installs the copies.
func copyRegion(t *testing.T, c *bubbletest.Cluster, region string) (putBack func()) {
	r, _ := c.File.Region(region)
	copies := map[string]string{}
	must(t, c.Stop(t.Context(), r.Names()...))
	for _, name := range r.Names() {
		copies[name] = nodetest.TempDir(t)
		copyTree(t, string(c.Dir.Node(name)), copies[name])
	}
	must(t, c.Start(t.Context(), r.Names()...))
	must(t, awaitConverged(t, c))

	return func() {
		must(t, c.Stop(t.Context(), r.Names()...))
		must(t, os.RemoveAll(c.Dir.Watermarks())) // as on a machine whose whole directory goes back
		for name, copied := range copies {
			dir, err := filepath.EvalSymlinks(string(c.Dir.Node(name)))
			must(t, err)
			must(t, os.RemoveAll(dir))
			must(t, os.Mkdir(dir, 0o700))
			copyTree(t, copied, dir)
		}
	}
}
