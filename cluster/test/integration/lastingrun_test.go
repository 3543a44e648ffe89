package integration_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lastingRun is the cluster of one lastingCase, with the changes that its clients have made.
type lastingRun struct {
	lastingCase
	server
	onStart    func(*node.Config)
	longestLag time.Duration

	// The steady writer changes the record of one key in its primary, and the status of another in its replica.
	recordKey        string
	primary, replica string // of recordKey
	period           int32  // of recordKey's rotation, in days; it only grows
	statusKey        string // its primary is in west
	statusDisabled   bool
	westRecovered    bool
	restoredKey      string   // created after a restore, in east, with replicas in west and south
	backlogKeys      []string // their primary is in east, and every other one has a replica in west

	mu        sync.Mutex
	changes   []change // oldest first
	confirmed int      // how many of them a successful wait for convergence has covered
}

// startLasting starts a cluster and creates its keys.
func startLasting(t *testing.T, c lastingCase) *lastingRun {
	r := &lastingRun{lastingCase: c, primary: east, replica: west, period: 90}
	r.t = t
	regions := r.regions()
	switch {
	case c.lateRegion:
		early := slices.DeleteFunc(regions, func(name string) bool { return name == south })
		r.serveAfter(0, nodetest.TempDir(t), early...)
	case c.restore:
		r.serveAfter(0, nodetest.TempDir(t), regions...)
	case c.nodes == 0:
		r.serveAfter(0, "", regions...)
	default:
		r.Cluster = bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: c.nodes}})
	}

	r.recordKey = r.KMS(east).Make(true)
	r.KMS(east).Replicate(r.recordKey, r.KMS(west))
	r.statusKey = r.KMS(west).Make(true)
	r.KMS(west).Replicate(r.statusKey, r.KMS(east))
	for i := range c.backlog {
		r.backlogKeys = append(r.backlogKeys, r.KMS(east).Make(true))
		if i%2 == 0 {
			r.replicate(r.backlogKeys[i], west)
		}
	}
	r.converge()
	return r
}

func (r *lastingRun) regions() []string {
	if r.foreign == "" {
		return []string{east, west, south}
	}
	return []string{east, west, south, r.foreign}
}

// serveAfter stops the server, if one runs, and starts one in dir after the given time. A server with a data directory
// then runs for long enough to rotate its sealing keys.
func (r *lastingRun) serveAfter(downtime time.Duration, dir string, regions ...string) {
	if r.Cluster != nil {
		kmstest.OK(r.t, r.Close())
	}
	time.Sleep(downtime)
	o := bubbletest.Options{DataDir: dir, Change: r.onStart}
	r.Cluster = bubbletest.Serve(r.t, o, "--regions", strings.Join(regions, ","))
	if dir != "" {
		time.Sleep(61 * time.Second)
	}
}

// restoreDaysLater lets the cluster age until its key rings have erased today's sealing keys, and then restores
// today's state to a new directory, which it returns.
func (r *lastingRun) restoreDaysLater() string {
	const day = 24 * time.Hour
	o := operate.RestoreOptions{Until: []string{time.Now().Add(time.Hour).UTC().Format(time.RFC3339)}, Nodes: r.nodes}
	r.serveAfter(day, string(r.Dir), r.regions()...)
	r.serveAfter(7*day, string(r.Dir), r.regions()...)
	for _, region := range r.regions() {
		file, ring := r.backUp(region)
		o.Backups = append(o.Backups, file)
		o.Keys = append(o.Keys, ring)
	}
	kmstest.OK(r.t, r.Close())

	dir := filepath.Join(nodetest.TempDir(r.t), "restored")
	_, _, err := operate.Restore(r.t.Context(), dir, o, process.Program{Network: memnet.New().Host()}, r.t.Logf)
	kmstest.OK(r.t, err)
	return dir
}

func (r *lastingRun) backUp(region string) (file, ring string) {
	file, ring = filepath.Join(r.t.TempDir(), "backup"), r.t.TempDir()
	r.must(r.Backup(r.t.Context(), region, file))
	kmstest.OK(r.t, r.BackupRing(region, ring))
	return file, ring
}

// startRestored replaces the cluster with a restored one, which must replicate at once.
func (r *lastingRun) startRestored() {
	dir := r.restoreDaysLater()
	time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute + time.Second))) // just after a rotation check
	r.Cluster = bubbletest.New(r.t, bubbletest.Options{DataDir: dir})

	r.restoredKey = r.KMS(east).Make(true)
	r.addReplica(east, r.restoredKey, west)
	r.addReplica(east, r.restoredKey, south)
	time.Sleep(20 * time.Second)
	for _, c := range r.changesSoFar() {
		if err := c.arrived(); err != nil {
			r.t.Fatalf("after a restore, %s has not arrived: %v", c.what, err)
		}
	}
	r.changes = nil // they have arrived, and a disaster may change what is expected of them
	r.converge()    // a fence during the recovery would void the guarantees
}

// injectFaults sets the lag profile, and returns when the other faults have ended.
func (r *lastingRun) injectFaults() {
	ctx := r.t.Context()
	r.setLag()
	stopWriter := r.startWriter(0)
	time.Sleep(10 * time.Second)
	stopWriter()

	if r.partition > 0 {
		kmstest.OK(r.t, r.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
	}
	r.causeDisaster()
	r.buildBacklog()
	if r.steadyWriter {
		r.addReplica(r.primary, r.recordKey, south)
	}
	if r.partition > 0 {
		defer r.startWriter(r.partition / 200)()
		time.Sleep(r.partition)
		kmstest.OK(r.t, r.Heal(ctx, "", ""))
	}
}

func (r *lastingRun) setLag() {
	if r.lag == "" {
		return
	}
	profile, err := lagprofile.Preset(r.lag)
	if err != nil {
		profile, err = lagprofile.Parse([]byte(r.lag))
	}
	kmstest.OK(r.t, err)
	r.longestLag = profile.Longest()
	kmstest.OK(r.t, r.UpdateReplicationSettings(r.t.Context(), func(s *replication.Settings) { s.Lag = profile }))
}

// causeDisaster also brings the Region back.
func (r *lastingRun) causeDisaster() {
	ctx := r.t.Context()
	nodesOf := func(region string) []string {
		names, err := r.Client().Resolve(ctx, region)
		kmstest.OK(r.t, err)
		return names
	}
	switch r.disaster {
	case emptied, recovered:
		from := operate.RecoverOptions{Force: true, Empty: true}
		if r.disaster == recovered {
			file, ring := r.backUp(west)
			from = operate.RecoverOptions{Force: true, Backup: file, Keys: []string{ring}}
			r.changeRecord() // which the backup lacks
			time.Sleep(time.Second)
		}
		kmstest.OK(r.t, r.Kill(ctx, nodesOf(west)...))
		r.must(r.RecoverRegion(ctx, west, from))
		expect := r.expectEnabled
		if r.disaster == emptied {
			expect = r.expectReturned
		}
		expect(west, r.recordKey)
		expect(west, r.statusKey)
		if r.restore {
			expect(west, r.restoredKey)
		}
		r.westRecovered = true
		for i := 0; i < len(r.backlogKeys); i += 2 {
			expect(west, r.backlogKeys[i])
		}
	case promoted:
		kmstest.OK(r.t, r.Kill(ctx, nodesOf(east)...))
		r.must(r.ForcePromote(ctx, client.KeyName{ID: r.recordKey}, west, false))
		r.primary, r.replica = west, east
		r.changeRecord() // overrules the changes that east has not replicated
		kmstest.OK(r.t, r.Start(ctx, nodesOf(east)...))
	case fenced:
		kmstest.OK(r.t, r.Kill(ctx, nodesOf(west)...))
		r.must(r.FenceLost(ctx, west, operate.FenceOptions{AcceptDataLoss: true}))
		r.changeRecord()
		kmstest.OK(r.t, r.Start(ctx, nodesOf(west)...))
	}
}

// buildBacklog changes each key of the backlog. Replication is paused meanwhile, or the prechecks could fill a
// partitioned connection. Its writers then wait for a mutex, which stops virtual time.
func (r *lastingRun) buildBacklog() {
	if r.backlog == 0 {
		return
	}
	kmstest.OK(r.t, r.PauseSync(r.t.Context(), west, true))
	for i, key := range r.backlogKeys {
		if i%2 == 0 {
			r.setPeriod(east, key, 100, west)
		} else {
			r.addReplica(east, key, west)
		}
	}
	kmstest.OK(r.t, r.PauseSync(r.t.Context(), west, false))
}

// startWriter starts the steady writer, if the case has one. It writes 40 times per lag, but at most twice a second.
func (r *lastingRun) startWriter(minInterval time.Duration) (stop func()) {
	if !r.steadyWriter {
		return func() {}
	}
	return keepRunning(r.t.Context(), func(ctx context.Context) {
		r.changeRecord()
		r.changeStatus()
		wake.Sleep(ctx, max(r.longestLag/40, time.Second/2, minInterval))
	})
}

func (r *lastingRun) changeRecord() {
	r.period++
	r.setPeriod(r.primary, r.recordKey, r.period, r.replica)
}

// setPeriod sets a key's rotation period in its primary, and expects that or a later one in its replica.
func (r *lastingRun) setPeriod(primary, key string, days int32, replica string) {
	ctx := r.t.Context()
	r.must(r.KMS(primary).EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key, RotationPeriodInDays: &days}))
	r.expect(fmt.Sprintf("the period %d of %s in %s", days, key, replica), func() error {
		out, err := r.KMS(replica).GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: &key})
		if err == nil && aws.ToInt32(out.RotationPeriodInDays) < days {
			return fmt.Errorf("the period is %d", aws.ToInt32(out.RotationPeriodInDays))
		}
		return err
	})
}

// changeStatus disables or enables a replica. No KMS operation shows its status, so the primary's state is read.
func (r *lastingRun) changeStatus() {
	r.statusDisabled = !r.statusDisabled
	if r.statusDisabled {
		r.must(r.KMS(east).DisableKey(r.t.Context(), &kms.DisableKeyInput{KeyId: &r.statusKey}))
	} else {
		r.must(r.KMS(east).EnableKey(r.t.Context(), &kms.EnableKeyInput{KeyId: &r.statusKey}))
	}
	version := r.stateOf(east, r.statusKey).StatusVersion
	r.expect(fmt.Sprintf("the status %d of %s", version, r.statusKey), func() error {
		known := r.stateOf(west, r.statusKey).ReplicaStatuses
		// A recovering primary discards statuses, and the next one has a lag of its own. That is a documented
		// exception. The final wait for convergence still requires a status.
		primaryLostLog := r.disaster == emptied || r.disaster == recovered
		if primaryLostLog && len(known) == 0 {
			return nil
		}
		if len(known) == 0 || known[0].StatusVersion < version {
			return fmt.Errorf("the primary has %+v", known)
		}
		return nil
	})
}

// stateOf returns a Region's own state of a key, which is empty if it lacks the key.
func (r *lastingRun) stateOf(name, key string) adminapi.OwnState {
	region, err := r.Client().Region(name)
	kmstest.OK(r.t, err)
	leader, err := r.Client().Leader(r.t.Context(), region)
	kmstest.OK(r.t, err)
	state, err := leader.Key(r.t.Context(), key, adminapi.KeyQuery{})
	kmstest.OK(r.t, err)
	if state.Own == nil {
		return adminapi.OwnState{}
	}
	return *state.Own
}

func (r *lastingRun) addReplica(primary, key, replica string) {
	r.must(r.KMS(primary).ReplicateKey(r.t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &replica}))
	if replica == west && r.westRecovered {
		// The primary may not have heard of the recovery, and west then takes the replica for one that it has lost.
		r.expectComplete(replica, key, "Enabled", "Disabled")
		return
	}
	r.expectEnabled(replica, key)
}

func (r *lastingRun) expectEnabled(region, key string) {
	r.expect(fmt.Sprintf("%s in %s", key, region), func() error {
		_, err := r.KMS(region).Encrypt(r.t.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: []byte("x")})
		return err
	})
}

// expectReturned expects a key that the Region has lost to be back with its material, and disabled.
func (r *lastingRun) expectReturned(region, key string) { r.expectComplete(region, key, "Disabled") }

// expectComplete expects a key to have all its material, and one of the given states.
func (r *lastingRun) expectComplete(region, key string, states ...string) {
	r.expect(fmt.Sprintf("%s in %s", key, region), func() error {
		if own := r.stateOf(region, key); !own.Complete || !slices.Contains(states, own.State) {
			return fmt.Errorf("the key is %q, and complete: %t", own.State, own.Complete)
		}
		return nil
	})
}

func (r *lastingRun) expect(what string, arrived func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changes = append(r.changes, change{what, time.Now(), arrived})
}

func (r *lastingRun) changesSoFar() []change {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes
}
