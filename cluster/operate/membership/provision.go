package membership

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// provisionNew allocates a name and ports for a new node and provisions it. place is a Region, or the name
// that the node should get. host is the address of the node's machine, or empty for a local node.
func (m *Manager) provisionNew(
	ctx context.Context, place string, readReplica bool, host string,
) (n layout.Node, err error) {
	region, _ := m.Layout.Region(layout.RegionOf(place))
	number := m.newNumber(place)
	if number > layout.MaxNodes {
		return n, fmt.Errorf("%s already has the maximum of %d nodes", region.Name, layout.MaxNodes)
	}
	n = PlanNode(m.Layout, region, number, host)
	n.ReadReplica = readReplica
	if old, taken := m.Layout.Node(n.Name); taken {
		role := ""
		if old.ReadReplica {
			role = " as a read replica"
		}
		return n, fmt.Errorf("%w: node %s already exists%s; `meridian replace` rebuilds a lost node, "+
			"and `meridian remove` completes an interrupted removal", client.ErrUsage, old.Name, role)
	}
	if err := m.Cluster.CheckPorts(n); err != nil {
		return n, err
	}
	n, _, err = m.provision(ctx, n)
	return n, err
}

// newNumber returns the node number in place or, if place is a Region, its lowest free one.
func (m *Manager) newNumber(place string) int {
	if number := layout.NodeNumber(place); number != 0 {
		return number
	}
	region, _ := m.Layout.Region(layout.RegionOf(place))
	number := 1
	for slices.Contains(region.Names(), layout.NodeName(region.Name, number)) {
		number++
	}
	return number
}

// provision gives a node a new ID and an empty directory, and registers it in cluster.json. Any
// previous node with the same name or address is evicted and its directory moved aside. Steps that
// can fail harmlessly run first.
//
// The node gets its key ring last. Until the cluster.json of the ring's source lists the node, the Region can
// confirm crypto-shredding without it, so an earlier copy could keep a wrapping key that the log reports as
// destroyed.
//
// It returns the node with its new ID, and the path to which the previous directory was moved, if any.
func (m *Manager) provision(ctx context.Context, n layout.Node) (placed layout.Node, aside string, err error) {
	old := n
	n.ID = uuid.NewString()
	if err := datadir.CheckMovable(m.Dir.Node(n.Name)); err != nil {
		return n, "", err
	}
	if err := m.checkBootstrapped(ctx, n); err != nil {
		return n, "", err
	}
	region, _ := m.Layout.Region(layout.RegionOf(n.Name))
	source, ring, err := m.findRing(region, n.Name)
	if err != nil {
		return n, "", err
	}
	lock, err := datadir.RootLock(m.Layout)
	if err != nil {
		return n, "", err
	}
	temp, err := m.stageNodeDir(n)
	defer datadir.Erase(temp) // no-op after a successful rename
	if err != nil {
		return n, "", err
	}
	if err := m.evict(ctx, old); err != nil {
		return n, "", err
	}
	m.recordStaleAuditEnd(old, ring)
	if aside, err = m.retireNodeDir(n.Name, datadir.LostSuffix); err != nil {
		return n, "", err
	}
	if err := os.Rename(temp, string(m.Dir.Node(n.Name))); err != nil {
		return n, aside, err
	}
	if err := fsync.Dir(filepath.Dir(temp)); err != nil {
		return n, aside, err
	}
	err = m.UpdateRegion(layout.RegionOf(n.Name), func(region *layout.Region) { register(region, n) })
	if err != nil {
		return n, aside, err
	}
	if err := m.copyRing(ctx, source, n, lock); err != nil {
		return n, aside, fmt.Errorf("node %s has no key ring, so run `meridian remove %[1]s` and add it again: %w",
			n.Name, err)
	}
	m.Logf("node %s has ID %s", n.Name, n.ID)
	m.Cluster.PushLayout(ctx)
	return n, aside, nil
}

// register lists n in region, in place of any node or reserved slot of the same name.
func register(region *layout.Region, n layout.Node) {
	region.Bootstrapped = true // see checkBootstrapped
	insertNode(region, n)
}

// insertNode is like register, but does not mark the Region as bootstrapped.
func insertNode(region *layout.Region, n layout.Node) {
	region.Awaited = slices.DeleteFunc(region.Awaited, func(slot layout.Awaited) bool { return slot.Name == n.Name })
	region.Nodes = slices.DeleteFunc(region.Nodes, func(old layout.Node) bool { return old.Name == n.Name })
	region.Nodes = append(region.Nodes, n)
	slices.SortFunc(region.Nodes, func(x, y layout.Node) int {
		return layout.NodeNumber(x.Name) - layout.NodeNumber(y.Name)
	})
}

// checkBootstrapped rejects a membership change while another node of the Region may never have
// started. Each node bootstraps Raft with the members in cluster.json at its first start, and that
// initial configuration must be the same on all nodes.
func (m *Manager) checkBootstrapped(ctx context.Context, except layout.Node) error {
	region, _ := m.Layout.Region(layout.RegionOf(except.Name))
	if region.Bootstrapped {
		return nil
	}
	statuses := m.client().Statuses(ctx, region)
	for _, n := range region.Nodes {
		if n.Name != except.Name && !statuses[n.Name].Ready {
			return fmt.Errorf(
				"%s has never fully started: start its other nodes first with `meridian up` (%s is not ready)",
				region.Name, n.Name,
			)
		}
	}
	return nil
}

// stageNodeDir builds a new node's directory, without a key ring, in the staging area.
func (m *Manager) stageNodeDir(n layout.Node) (temp string, err error) {
	temp = datadir.NodeStaging(m.Dir, layout.RegionOf(n.Name))
	if err := os.Mkdir(temp, 0o700); err != nil {
		return "", err
	}
	f := layout.NodeFile{
		Format:    layout.Format,
		ClusterID: m.Layout.ID,
		Region:    layout.RegionOf(n.Name),
		Name:      n.Name,
		ID:        n.ID,
		Joining:   true,
	}
	return temp, layout.WriteNode(layout.NodeDir(temp), f)
}

// copyRing gives a new node the current key ring of source, under a new root key that lock protects.
func (m *Manager) copyRing(ctx context.Context, source, n layout.Node, lock *keyring.Lock) error {
	if source.Remote {
		if err := m.Cluster.SendLayout(ctx, source.Name); err != nil {
			return fmt.Errorf("send cluster.json to node %s: %w", source.Name, err)
		}
	}
	ring, err := m.NodeRing(source)
	if err != nil {
		return fmt.Errorf("key ring of node %s: %w", source.Name, err)
	}
	store := m.Dir.Node(n.Name).Ring()
	store.Lock = lock
	return store.Create(ring, rand.Reader)
}

// recordStaleAuditEnd records the end of a stopped node's audit log if its files are an older copy. `meridian verify`
// would otherwise take the missing records for tampering, for as long as the old directory exists.
func (m *Manager) recordStaleAuditEnd(n layout.Node, ring *keyring.Ring) {
	dir := m.Dir.Node(n.Name)
	if !datadir.Exists(dir.Audit()) || survivor.CheckWatermark(m.Dir, m.Layout, n) == nil {
		return
	}
	if err := client.RecordAuditEnd(dir, ring); err != nil { // a failed disk must not stop the replacement
		m.Logf("warning: `meridian verify` may take lost audit records of %s for tampering: %v", n.Name, err)
	}
}

// retireNodeDir erases a node's key ring and moves its directory aside. A stale ring would keep
// decrypting keys that the Region deletes later, which defeats crypto-shredding.
func (m *Manager) retireNodeDir(name, suffix string) (aside string, err error) {
	erased := m.Dir.Node(name).Ring().Erase()
	aside, err = datadir.MoveAside(string(m.Dir.Node(name)), suffix, time.Now())
	switch {
	case err != nil || aside == "":
		return "", err
	case erased != nil:
		m.Logf("moved the old node directory to %s, but could not erase its key ring; "+
			"delete the directory, or it will keep decrypting deleted keys: %v", aside, erased)
	default:
		m.Logf("moved the old node directory to %s and erased its key ring; delete it when you no longer need it",
			aside)
	}
	return aside, nil
}
