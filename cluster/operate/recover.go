package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/archive"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Recovery is the result of RecoverRegion.
type Recovery struct {
	Region string `json:"region"`
	Receipt
	Life   uint64   `json:"life"`
	Seq    uint64   `json:"seq"` // sequence number of the last log record kept
	Nodes  []string `json:"nodes"`
	Aside  []string `json:"aside"` // new paths of the old node directories
	Unread []string `json:"unread,omitempty"`
}

// RecoverOptions selects the state from which RecoverRegion rebuilds a Region. The zero value
// selects the surviving node with the most recent log.
type RecoverOptions struct {
	Force  bool     // proceed even if a majority or a better source survives, a backup is known, or it has diverged
	Empty  bool     // start without any keys
	Backup string   // backup file, or a directory for its newest usable backup
	Keys   []string // key ring locations, as in RestoreOptions
	Until  []string // recovery point, as in RestoreOptions
	// Partial leaves out the backup's key material that the key ring cannot decrypt.
	Partial bool
}

// RecoverRegion rebuilds a Region that has permanently lost its Raft quorum. Writes that only the
// lost nodes had are lost. The Region starts a new life, which makes its peers
// resend their multi-Region keys. All nodes get new IDs, which fences off any lost node that
// reappears.
//
// It changes nothing if the Region has a leader. Without Force, it also fails if a majority of the nodes
// is intact, or a node's files are not accessible, but has then stopped the local ones to read them.
// It is safe to retry after an interruption. If only the start of the new nodes fails, the result is valid, and
// has Nodes.
func (c *Cluster) RecoverRegion(ctx context.Context, name string, from RecoverOptions) (Recovery, error) {
	r := &recoverer{Cluster: c, from: from, result: Recovery{Region: name, Aside: []string{}}, stamp: time.Now()}
	if _, err := c.Client().Region(name); err != nil {
		return r.result, err
	}
	if from.Empty && from.Backup != "" {
		return r.result, fmt.Errorf("%w: --empty and --backup cannot be combined", ErrUsage)
	}
	if err := c.admitStart(ctx); err != nil {
		return r.result, err
	}
	unlock, err := c.membership().LockRegion(ctx, name)
	if err != nil {
		return r.result, err
	}
	defer unlock()
	region, err := c.Client().Region(name) // again, because LockRegion has reloaded cluster.json
	if err != nil {
		return r.result, err
	}
	r.region = *region
	if leader := c.stableLeader(ctx, region); leader != "" {
		return r.result, c.withAdvice(ctx, fmt.Errorf("%s has a leader (%s) and needs no recovery", name, leader), name)
	}
	for _, node := range region.LocalNodes() {
		if err := datadir.CheckMovable(c.Dir.Node(node)); err != nil {
			return r.result, err
		}
	}
	end := c.faultHistory().During(faultlog.Action(faultlog.Recover, name, name+" is recovered"))
	err = r.run(ctx)
	end(err)
	if errors.Is(err, errDiverged) { // the general advice may name the same backup
		return r.result, err
	}
	return r.result, c.withAdvice(ctx, asUsage(err), name)
}

// stableLeader returns the Region's leader, or "" if it has none or is about to step down. A leader that has lost
// its quorum still reports itself as leader for one election timeout, and may notice up to another one later.
func (c *Cluster) stableLeader(ctx context.Context, region *layout.Region) (leader string) {
	const slack = 2 * time.Second
	process.Poll(2*c.snapshot().ElectionTimeout()+slack, func() bool {
		leader, _ = client.LeaderOf(c.Client().Statuses(ctx, region))
		return leader == ""
	})
	return leader
}

// recoverer holds the state of one RecoverRegion call.
type recoverer struct {
	*Cluster
	from   RecoverOptions
	region layout.Region
	result Recovery
	stamp  time.Time
	temp   string        // staging directory
	voters client.Voters // as of before the local nodes were stopped

	ignoredLife uint64 // the latest survivor.Verdict.IgnoredLife
}

// run performs the recovery. It stops the Region's local nodes, chooses the state to recover from,
// rebuilds the nodes from it, and starts them if the cluster is running. Remote nodes are stopped only
// after the local ones are rebuilt, because they must run to serve their state, also to a second attempt.
// The caller holds the Region's membership lock.
func (r *recoverer) run(ctx context.Context) error {
	// The operator may ask for the state at an earlier time or log record, instead of the latest one.
	restorePoints, err := parsePoints(r.from.Until, []string{r.region.Name})
	if err != nil {
		return err
	}
	r.temp = datadir.NodeStaging(r.Dir, r.region.Name)
	if err := os.Mkdir(r.temp, 0o700); err != nil {
		return err
	}
	defer datadir.Erase(r.temp) // by then the results have been renamed out of it
	if err := r.stopLocalNodes(ctx); err != nil {
		return err
	}
	source, err := r.chooseSource(ctx)
	// An interruption makes the remaining nodes and backups look unreadable, so the source may not be the newest.
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	until := restorePoints[r.region.Name]
	// An earlier state is replayed from the first log record, so it needs a reader of the archived ones (Past).
	if len(r.from.Until) > 0 {
		archived, err := archive.Open(ctx, r.Dir.Archive(r.snapshot()), r.region.Name)
		if err != nil {
			return err
		}
		until.Archive = archived.Reader(ctx)
	}
	if err := r.rebuild(ctx, source, until); err != nil {
		return err
	}
	err = r.resume(ctx)
	r.result.log(r.region.Name, r.Note)
	return err
}

// stopLocalNodes stops the Region's nodes on this machine. Remote nodes keep running to serve their state.
// Without Force, it fails if enough voters run to elect a leader.
func (r *recoverer) stopLocalNodes(ctx context.Context) error {
	var local []string
	r.voters = r.Client().Voters(ctx, &r.region)
	voting, voters := 0, r.voters.Count
	life := uint64(0) // the latest that a node has begun
	for _, n := range r.region.Nodes {
		status, statusErr := r.Client().NodeStatus(ctx, n.Name)
		life = max(life, status.Life)
		running := (n.Remote && statusErr == nil) || r.node(n.Name).Alive()
		if running && !n.Remote {
			local = append(local, n.Name)
		}
		if running && r.voters.Has(n.Name) {
			voting++
		}
	}
	if voting > voters/2 && !r.from.Force {
		if r.awaitsFirstLeader(life) {
			return r.alreadyRecovered()
		}
		return fmt.Errorf("%d of %d voting nodes of %s are running and may still elect a leader (see "+
			"`meridian status` and `meridian heal`); use --force to recover anyway", voting, voters, r.region.Name)
	}
	if len(local) == 0 {
		return nil
	}
	r.Note("stopping %s", strings.Join(local, ", "))
	return r.Stop(ctx, local...)
}

// awaitsFirstLeader reports whether the Region was recovered or restored, and has had no leader since. begun is the
// latest life that its nodes record.
func (r *recoverer) awaitsFirstLeader(latestLife uint64) bool {
	return max(latestLife, 1) < r.region.Life
}

func (r *recoverer) alreadyRecovered() error {
	return fmt.Errorf("%s is already recovered, and begins life %d once its nodes have started and elected a leader",
		r.region.Name, r.region.Life)
}

// stopRemoteNodes stops the Region's nodes on other machines, which receive new nodes when they rejoin.
func (r *recoverer) stopRemoteNodes(ctx context.Context) {
	for _, n := range r.region.Nodes {
		if !n.Remote {
			continue
		}
		if err := r.Stop(ctx, n.Name); err != nil {
			r.Note("stop node %s manually on its machine: %v", n.Name, err)
		}
	}
}

// replay writes to file the snapshot from which the Region starts its next life.
func (r *recoverer) replay(c candidate, file string, o statedb.RewriteOptions) (done backup.Restored, err error) {
	o.ClusterID, o.Domain = r.snapshot().ID, rebirth.Domain(r.region.Name)
	if c.rings != nil {
		return c.rings.Restore(c.backup, file, o)
	}
	in, err := os.Open(c.file)
	if err != nil {
		return done, err
	}
	defer in.Close()
	o.Inspect = func(state rows.Reader) { done.Survey = backup.SurveyState(state, r.region.Name) }
	if done.Prepared, err = rebirth.Prepare(in, file, c.ring, o, nil); err != nil {
		return done, fmt.Errorf("state of %s: %w", cmp.Or(c.name, "an empty Region"), err)
	}
	return done, nil
}

// crashPoint lets a test simulate a crash before a file change.
func (c *Cluster) crashPoint(name string) error {
	if c.beforeStep == nil {
		return nil
	}
	return c.beforeStep(name)
}

// rebuild replays the source's log up to the recovery point until, creates new directories for all local
// nodes from the resulting snapshot, and swaps them in. It then stops the remote nodes, and updates the
// Region in cluster.json. The outcome goes into r.result.
func (r *recoverer) rebuild(ctx context.Context, source candidate, until statedb.RewriteOptions) error {
	snapshotFile := filepath.Join(r.temp, "reborn")
	restored, err := r.replay(source, snapshotFile, until)
	if err != nil {
		return err
	}
	if source.rings != nil {
		if err := r.checkNotDiverged(ctx, source.backup.File, snapshotFile); err != nil {
			return err
		}
	}
	if droppedWholeLog(restored.Rewritten) {
		return fmt.Errorf("%w: %s has no log record at or before that time", ErrUsage, r.region.Name)
	}
	clockOffset := time.Duration(r.snapshot().ClockOffsetSeconds) * time.Second
	r.result.Receipt = newReceipt(source.name, source.backup, restored, clockOffset)
	r.addReturning(ctx, restored.Survey)

	// next is the Region's new entry in cluster.json, with new node IDs and a new life.
	next := r.recoveredLayout(restored)
	staged := layout.Dir(filepath.Join(r.temp, "nodes"))
	if err := writeSeededNodes(staged, r.snapshot(), next, restored.Ring, snapshotFile, restored.Meta); err != nil {
		return err
	}
	// The remote nodes have kept running. A leader among them may have acknowledged writes that the source lacks.
	// An interruption must not make them look leaderless.
	statuses := r.Client().Statuses(context.WithoutCancel(ctx), &r.region)
	if leader, _ := client.LeaderOf(statuses); leader != "" {
		return fmt.Errorf("%s has elected a leader (%s) meanwhile, and needs no recovery", r.region.Name, leader)
	}
	r.result.Life, r.result.Seq = next.Life, restored.Meta.Seq
	// Replace the source node last, so that an interrupted recovery can start over from it.
	names := next.Names()
	if i := slices.Index(names, source.name); i >= 0 {
		names = append(slices.Delete(names, i, i+1), source.name)
	}
	for _, name := range names {
		if err := r.swap(string(staged.Node(name)), name, restored.Ring); err != nil {
			return err
		}
	}
	if err := r.crashPoint("write cluster file"); err != nil { // fails only in tests
		return err
	}
	// Stop the remote nodes while cluster.json still has their addresses. Do so even after an interruption,
	// because the local nodes have already been replaced.
	r.stopRemoteNodes(context.WithoutCancel(ctx))
	if err := r.replaceRegion(next); err != nil {
		return err
	}
	r.result.Nodes = names
	return nil
}

// recoveredLayout returns the Region's entry in cluster.json for after the recovery. It has a new life,
// the public keys of the restored key ring, and only local nodes, with new IDs.
func (r *recoverer) recoveredLayout(restored backup.Restored) layout.Region {
	next := r.region
	next.NewLife(max(restored.Life, r.ignoredLife))
	if public := restored.Ring.Public(); !bytes.Equal(public.Signing, next.SigningKey) {
		next.FormerKeys = append([][]byte{next.SigningKey}, next.FormerKeys...) // to verify earlier signatures
		next.SigningKey, next.NKey = public.Signing, public.NKey
	}
	r.keepLocalNodes(&next)
	for i := range next.Nodes {
		next.Nodes[i].ID = uuid.NewString()
	}
	return next
}

// keepLocalNodes copies the Region's local nodes to next, and marks the remote ones as waiting for
// their machines to rejoin. If no voter is local, it adds a temporary stand-in node to hold the
// state.
func (r *recoverer) keepLocalNodes(next *layout.Region) {
	next.Nodes = nil
	next.Awaited = slices.Clone(r.region.Awaited)
	for _, n := range r.region.Nodes {
		if n.Remote {
			awaited := layout.Awaited{Name: n.Name, Host: n.Host(), ReadReplica: n.ReadReplica}
			next.Awaited = append(next.Awaited, awaited)
			r.Note("node %s will be rebuilt when its machine, %s, rejoins", n.Name, n.Host())
			continue
		}
		next.Nodes = append(next.Nodes, n)
	}
	if len(next.Voters()) == 0 {
		membership.AddStandIn(r.snapshot(), next)
	}
}

// writeSeededNodes creates a Region's node directories under d, each seeded with the snapshot in
// file.
func writeSeededNodes(
	d layout.Dir, c *layout.Cluster, r layout.Region, ring *keyring.Ring, file string, m statedb.Meta,
) error {
	lock, err := datadir.RootLock(c)
	if err != nil {
		return err
	}
	for _, n := range r.Nodes {
		dir := d.Node(n.Name)
		if err := fsync.MkdirAll(string(dir), 0o700); err != nil {
			return err
		}
		f := layout.NodeFile{Format: layout.Format, ClusterID: c.ID, Region: r.Name, Name: n.Name, ID: n.ID}
		if err := datadir.WriteNode(dir, ring, lock, f); err != nil {
			return err
		}
		if err := rebirth.Install(dir, r, n.ID, file, m); err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	return nil
}

// swap moves a node's old directory aside and renames the staged one into its place. ring signs the end of
// the old audit log.
func (r *recoverer) swap(staged, name string, ring *keyring.Ring) error {
	if err := r.crashPoint("move old node directory aside"); err != nil {
		return err
	}
	if old := r.Dir.Node(name); datadir.Exists(old.Audit()) {
		if err := client.RecordAuditEnd(old, ring); err != nil { // a failed disk must not stop the recovery
			r.Note("warning: `meridian verify` may take lost audit records of %s for tampering: %v", name, err)
		}
	}
	aside, err := datadir.MoveAside(string(r.Dir.Node(name)), datadir.LostSuffix, r.stamp)
	if err != nil {
		return err
	}
	if aside != "" {
		r.result.Aside = append(r.result.Aside, aside)
		// It lets the old key ring show which life it belongs to.
		if err := copyClusterFile(r.Dir, layout.Dir(aside)); err != nil { // a failed disk must not stop the recovery
			r.Note("warning: %s lacks the cluster's settings: %v", aside, err)
		}
	}
	if err := r.crashPoint("install node directory"); err != nil {
		return err
	}
	dir := string(r.Dir.Node(name))
	if err := os.Rename(staged, dir); err != nil {
		return err
	}
	return fsync.Dir(filepath.Dir(dir))
}

func copyClusterFile(from, to layout.Dir) error {
	text, err := os.ReadFile(from.ClusterFile())
	if err != nil {
		return err
	}
	return layout.WriteText(to.ClusterFile(), text, 0o600)
}

// replaceRegion overwrites one Region's entry in cluster.json.
func (c *Cluster) replaceRegion(next layout.Region) error {
	return c.membership().UpdateRegion(next.Name, func(region *layout.Region) { *region = next })
}

// resume reports the recovery and starts the new nodes if the cluster is running.
func (r *recoverer) resume(ctx context.Context) error {
	r.Note("recovered %s at log record %d from %s; it is now in life %d",
		r.region.Name, r.result.Seq, cmp.Or(r.result.Source, "nothing"), r.result.Life)
	r.pushLayout(ctx)
	for _, old := range r.result.Aside {
		r.Note("moved an old node directory to %s; delete it when you no longer need it, "+
			"because its key ring still decrypts keys, even those that you delete later", old)
	}
	if !process.Supervisor(r.Dir).Alive() {
		r.Note("the cluster is stopped: start it with `meridian up`, or repeat your `serve --data` command")
		return nil
	}
	return r.Start(ctx, r.result.Nodes...)
}
