package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// loseDisk kills a node, whose folder is somewhere else then.
func loseDisk(t *testing.T, c *bubbletest.Cluster, name string) (folder string) {
	t.Helper()
	must(t, c.Kill(t.Context(), name))
	place := string(c.Dir.Node(name))
	folder, err := filepath.EvalSymlinks(place)
	must(t, err)
	must(t, os.Rename(folder, folder+".away"))
	must(t, os.Remove(place))
	return folder + ".away"
}

// TestARegionIsRecoveredFromAMinority: two of three disks are lost for ever. The Region goes on from the third in a new life, agrees with the
// other Regions again, and a node that is found again is not let in.
func TestARegionIsRecoveredFromAMinority(t *testing.T) {
	story(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us, eu := t.Context(), c.KMS(east), c.KMS(west)
		key := us.Make(true)
		us.Replicate(key, eu)
		shared, private := us.Seal(key, "shared"), us.Seal(us.Make(false), "private")
		wants(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{})), nil, "has a leader")

		survivor, found := east+"/2", east+"/3"
		before, _ := c.File.Node(survivor)
		loseDisk(t, c, east+"/1")
		old := loseDisk(t, c, found)
		did, err := c.RecoverRegion(ctx, east, cluster.Rescue{})
		must(t, err)
		if now, _ := c.File.Node(survivor); did.Source != survivor || did.Life < 2 || len(did.Unread) != 2 || now.ID == before.ID {
			t.Errorf("%+v; the survivor was %s and is %s", did, before.ID, now.ID)
		}
		us.Opens(private, "private")
		us.Promote(key, eu) // once it has heard what the others have
		eu.Promote(key, us)
		eu.Opens(shared, "shared")
		us.Replicate(us.Make(true), eu)
		c.Sound()

		must(t, c.Kill(ctx, found))
		must(t, os.Remove(string(c.Dir.Node(found))))
		must(t, os.Rename(old, string(c.Dir.Node(found))))
		wants(t, c.Start(ctx, found), nil, "belongs to node")
	})
}

// TestARegionIsRecoveredFromAMachine that lost its power and is back: with nobody who leads it knows what is in its log, and not which of that is
// committed. The Region goes on with all of it.
func TestARegionIsRecoveredFromAMachine(t *testing.T) {
	onMachines(t, []string{east}, 2, func(t *testing.T, c *bubbletest.Cluster, machines ...*bubbletest.Guest) {
		us := c.KMS(east)
		blob := us.Seal(us.Make(false), "kept by one")
		c.Sound()
		for _, m := range machines {
			m.Off()
		}
		loseDisk(t, c, east+"/1")
		machines[0].On()
		time.Sleep(10 * time.Second)
		did, err := c.RecoverRegion(t.Context(), east, cluster.Rescue{})
		must(t, err)
		if did.Seq == 0 {
			t.Errorf("it goes on from nothing: %+v", did)
		}
		us.Patient().Opens(blob, "kept by one")
		c.Sound()
	})
}

// TestARegionIsRecoveredFromAReadReplica: every voter's disk is lost, and a read replica alone has what the Region knew. The Region goes on
// from it; it is what it was, a member without a vote, and counts in no majority.
func TestARegionIsRecoveredFromAReadReplica(t *testing.T) {
	story(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		replica, err := c.Add(ctx, east, true)
		must(t, err)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		blob := us.Seal(key, "kept by one")
		c.Sound()
		for _, voter := range []string{east + "/1", east + "/2", east + "/3"} {
			loseDisk(t, c, voter)
		}
		did, err := c.RecoverRegion(ctx, east, cluster.Rescue{})
		must(t, err)
		if got := members(t, c); did.Source != replica.Name || got != "1 2 3 (4)" || c.Leader(east) == replica.Name {
			t.Errorf("nodes %s, led by %s, after %+v", got, c.Leader(east), did)
		}
		us.Opens(blob, "kept by one")
		c.Sound() // before it has heard the other Region, it may have given up the role of primary in what it lost
		_, err = us.Patient().RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
		must(t, err)
		others := followers(c.Leader(east))
		must(t, c.Kill(ctx, others[0]))
		wants(t, second(c.Remove(ctx, others[1], false)), nil, "only 1 answer")
		must(t, c.Start(ctx, others[0]))
		c.Sound()
	})
}

// TestAllIsRestoredAfterARegionWasMadeAnew: its key ring is another one since, and the records of its keys tell of both.
func TestAllIsRestoredAfterARegionWasMadeAnew(t *testing.T) {
	story(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us, eu, safe, regions := t.Context(), c.KMS(east), c.KMS(west), t.TempDir(), []string{east, west}
		key := us.Make(true)
		us.Replicate(key, eu)
		blob := us.Seal(key, "before all of it")
		for range 10 {
			us.Make(false)
		}
		time.Sleep(time.Minute) // the other Region notes where this log ends. The next life's log is shorter, and that is no loss of history
		c.Sound()
		for _, name := range c.File.Regions[0].Names() {
			loseDisk(t, c, name)
		}
		must(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{Empty: true})))
		c.Sound()

		o := cluster.RestoreOptions{Keys: []string{filepath.Join(safe, "rings")}, Port: 5000}
		for _, region := range regions {
			o.Backups = append(o.Backups, filepath.Join(safe, region))
			must(t, second(c.Backup(ctx, region, filepath.Join(safe, region))))
			must(t, c.BackupRing(region, filepath.Join(safe, "rings", region)))
		}
		dir := filepath.Join(safe, "restored")
		_, _, err := cluster.Restore(ctx, dir, o, c.Program, t.Logf)
		must(t, err)
		next := bubbletest.New(t, bubbletest.Options{Folder: dir, Options: cluster.Options{Port: 5000}})
		next.KMS(east).Patient().Opens(blob, "before all of it")
		next.Sound()
		next.KMS(east).Promote(key, next.KMS(west))
		next.Sound()
	})
}

// TestARegionIsGone: all disks of a Region are lost. It is made anew in its place while the other one works: empty, when what the other has of
// its keys comes back, and then, lost once more, from a backup, with the keys that only it had.
func TestARegionIsGone(t *testing.T) {
	story(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us, eu := t.Context(), c.KMS(east), c.KMS(west)
		shared, theirs, private := us.Make(true), eu.Make(true), us.Make(false)
		us.Replicate(shared, eu)
		eu.Replicate(theirs, us)
		blobs := map[string][]byte{shared: us.Seal(shared, "shared"), theirs: eu.Seal(theirs, "theirs")}
		alone := us.Seal(private, "alone")
		c.Sound()
		safe := t.TempDir()
		file := filepath.Join(safe, "backup")
		must(t, second(c.Backup(ctx, east, file)))
		must(t, c.BackupRing(east, safe))

		loseAll := func() {
			t.Helper()
			for _, name := range c.File.Regions[0].Names() {
				loseDisk(t, c, name)
			}
		}
		agree := func() {
			t.Helper()
			c.Sound() // the command does not wait for what the other Region tells
			for key, blob := range blobs {
				us.Patient().Opens(blob, map[string]string{shared: "shared", theirs: "theirs"}[key])
			}
			us.Promote(shared, eu)
			eu.Promote(shared, us)
			us.Replicate(us.Make(true), eu)
			c.Sound()
		}
		loseAll()
		wants(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{})), nil, "can be read", "recover-region "+east+" --accept-data-loss --backup "+file)
		must(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{Empty: true})))
		agree()
		_, err := us.Describe(private)
		kmstest.Refused(t, err, "NotFoundException")

		wants(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{Backup: file, Keys: []string{safe}})), nil, "has a leader")
		loseAll()
		must(t, second(c.RecoverRegion(ctx, east, cluster.Rescue{Backup: file, Keys: []string{safe}})))
		us.Opens(alone, "alone")
		agree()
	})
}
