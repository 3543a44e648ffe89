// Package survivor finds out what is left in the directory of a stopped node, without changing it.
//
// `meridian status` and `meridian recover-region` both use it, so that the advice and the command agree. See
// cluster/operate/DESIGN.md.
package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/region/storage/watermark"
)

// Verdict describes a node directory whose files could all be read, or are known to be missing.
type Verdict struct {
	Damage error // why the node cannot start; nil if its files are intact

	// Survives means that a recovery can continue from the node. That takes a key ring, and either its state or its
	// Raft log. Position is where it would continue, except that Seq can be too low.
	Survives bool
	Position statedb.Meta
	// IgnoredLife is the life (recovery epoch) of a state that the recovery ignores, or 0. Peers may have seen it.
	IgnoredLife uint64
	// NeedsRing means that the node would survive with a copy of its key ring, but none was found.
	NeedsRing bool

	Ring   *keyring.Ring // nil if it is lost or locked
	Locked error         // why the root key provider did not unlock the key ring, which then counts as intact
}

// ErrForeign means that a node's directory holds the files of another node. Its own may be intact elsewhere.
var ErrForeign = errors.New("the wrong volume may be mounted")

// CheckOwner reads the file node.json of n, and returns an error unless it names n. That is [ErrForeign] if the file
// differs in both the ID and the owner, which no damage or replacement explains.
func CheckOwner(d layout.Dir, c *layout.Cluster, n layout.Node) (layout.NodeFile, error) {
	dir := d.Node(n.Name)
	f, err := layout.ReadNode(dir)
	if err != nil {
		return f, err
	}
	hasOtherID := f.ID != n.ID // the node was replaced, or a recovery was interrupted
	hasOtherOwner := f.ClusterID != c.ID || f.Name != n.Name
	if hasOtherID || hasOtherOwner {
		err = fmt.Errorf("%s belongs to node %s (%s) of cluster %s", dir, f.Name, f.ID, f.ClusterID)
	}
	if hasOtherID && hasOtherOwner {
		err = fmt.Errorf("%w: %w", ErrForeign, err)
	}
	return f, err
}

// Inspect returns the verdict on a stopped node's directory in d. An error means that the files are not accessible
// or are from a newer release, and so may be intact. rings names more locations of the Region's key ring.
func Inspect(ctx context.Context, d layout.Dir, c *layout.Cluster, n layout.Node, rings ...string) (Verdict, error) {
	dir := d.Node(n.Name)
	region, _ := c.Region(layout.RegionOf(n.Name))
	f, fileErr := CheckOwner(d, c, n)
	if errors.Is(fileErr, ErrForeign) {
		return Verdict{}, fileErr
	}

	var v Verdict
	ringErr := v.openRing(ctx, dir, c.ID, region.Name)
	startErr := inspectStores(d, c, n, f.Joining)

	store := storeConfig(d, c, n)
	store.Salvage = true // as in rebirth.Extract
	if state := rebirth.StateDir(dir, c.ID, region.Name); state != store.Dir {
		ignored, _ := statedb.DryRun(store)
		v.IgnoredLife = ignored.Life
		store.Dir = state
	}
	store.Precheck = func(state eventlog.StateMachine) error { return raftlog.Replay(dir.Raft(), state) }
	position, replayErr := statedb.DryRun(store)

	for _, err := range []error{fileErr, ringErr, startErr, replayErr} {
		if fileerr.Inaccessible(err) || errors.Is(err, format.ErrNewer) {
			return Verdict{}, err
		}
	}
	v.Damage = cmp.Or(fileErr, ringErr, startErr)
	v.Position = position
	if fileErr == nil { // the node is of the Region's current life, even if it has not applied the record of that
		v.Position.Life = max(v.Position.Life, region.Life)
	}
	if position.Index == 0 || f.Joining {
		return v, nil
	}
	v.Survives = ringErr == nil
	if ringErr != nil && fileErr == nil {
		v.Survives = v.borrowRing(ctx, d, c, region, rings)
		v.NeedsRing = !v.Survives
	}
	return v, nil
}

// inspectStores makes the checks of a node's start on its state and its Raft log.
func inspectStores(d layout.Dir, c *layout.Cluster, n layout.Node, joining bool) error {
	region, _ := c.Region(layout.RegionOf(n.Name))
	store := storeConfig(d, c, n)
	store.Precheck = func(state eventlog.StateMachine) error {
		mayBeEmpty := joining || !region.Bootstrapped
		log := raftlog.Config{Dir: d.Node(n.Name).Raft(), ID: n.ID, Join: mayBeEmpty, StateMachine: state}
		return watermark.Inspect(log, watermark.Read(d, n), store.Domain)
	}
	_, err := statedb.DryRun(store)
	return err
}

// CheckWatermark returns watermark.ErrRolledBack if a stopped node's files lack an entry that it has applied. It
// ignores other faults.
func CheckWatermark(d layout.Dir, c *layout.Cluster, n layout.Node) error {
	const joining = false
	if err := inspectStores(d, c, n, joining); errors.Is(err, watermark.ErrRolledBack) {
		return err
	}
	return nil
}

// Unapplied counts the entries with a log record that follow a stopped node's stored state, as they do after a kill.
// It stops at the first that it cannot read. Unlike [Inspect], it does not open the key ring, which can be slow.
func Unapplied(d layout.Dir, c *layout.Cluster, n layout.Node) (count uint64) {
	store := storeConfig(d, c, n)
	store.Salvage = true
	store.Precheck = func(state eventlog.StateMachine) error {
		return raftlog.Replay(d.Node(n.Name).Raft(), recordCounter{state, &count})
	}
	_, _ = statedb.DryRun(store)
	return count
}

func storeConfig(d layout.Dir, c *layout.Cluster, n layout.Node) statedb.Config {
	region := layout.RegionOf(n.Name)
	return statedb.Config{
		Dir:       d.Node(n.Name).State(),
		ClusterID: c.ID,
		Region:    region,
		Domain:    rebirth.Domain(region),
	}
}

// recordCounter counts the entries with a log record that a state machine applies.
type recordCounter struct {
	eventlog.StateMachine
	count *uint64
}

// Apply implements eventlog.StateMachine.
func (c recordCounter) Apply(entries []eventlog.Entry) []eventlog.Result {
	for _, e := range entries {
		if len(e.Data) > 0 {
			*c.count++
		}
	}
	return c.StateMachine.Apply(entries)
}

// openRing sets v.Ring or v.Locked from the key ring in dir.
func (v *Verdict) openRing(ctx context.Context, dir layout.NodeDir, clusterID, region string) error {
	if _, err := dir.Ring().Note(); err != nil {
		return err
	}
	files, err := rootlock.OpenSafe(ctx, dir.Ring(), rootlock.SecretsFromEnv())
	if err != nil {
		v.Locked = err
		return nil
	}
	ring, err := files.Open()
	if err != nil {
		return err
	}
	if ring.ClusterID() != clusterID || ring.Region() != region {
		return fmt.Errorf("%s belongs to Region %s of cluster %s", dir.Keystore(), ring.Region(), ring.ClusterID())
	}
	v.Ring = ring
	return nil
}

// borrowRing opens the key ring of any of the Region's current nodes, which all have copies of one ring, or else a
// saved copy. It reports whether it found one.
func (v *Verdict) borrowRing(
	ctx context.Context, d layout.Dir, c *layout.Cluster, region *layout.Region, named []string,
) bool {
	for _, n := range region.Nodes {
		f, err := layout.ReadNode(d.Node(n.Name))
		if err != nil || f.ID != n.ID {
			continue
		}
		if err := v.openRing(ctx, d.Node(n.Name), c.ID, region.Name); err == nil {
			return true
		}
	}
	// The copies are merged, because a clone may have saved one of them without a key that it deleted.
	saved := backup.Catalog{Dir: d}.CurrentRings(c, region.Name)
	if v.Ring = backup.NewRings(ctx, saved).Current(c, region.Name); v.Ring != nil {
		return true
	}
	for _, dir := range saved { // one may be locked
		if err := v.openRing(ctx, layout.NodeDir(dir), c.ID, region.Name); err == nil {
			return true
		}
	}
	v.Ring = backup.NewRings(ctx, named).Current(c, region.Name)
	return v.Ring != nil
}

// BackupAhead reports whether a backup is known to be further along the Region's log than a surviving node at the
// given position. Only the backups that the data directory d wrote are of the same history.
func BackupAhead(ctx context.Context, d layout.Dir, clusterID, file string, node statedb.Meta) bool {
	in, err := backup.Open(ctx, file)
	if err != nil {
		return false
	}
	defer in.Close()
	saved, err := backup.InspectState(in)
	if err != nil {
		return false
	}
	isOwn := saved.ClusterID == clusterID && backup.Catalog{Dir: d}.Wrote(saved.Region, file)
	return isOwn && rebirth.Newer(saved, node)
}
