package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/archive"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/rootlock"
	"github.com/meridian-kms/meridian/region/throttle"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Config is what a node is made of.
type Config struct {
	Cluster layout.Cluster
	Region  layout.Region // this node's
	Node    layout.Node   // this node
	Dir     layout.NodeDir
	Joining bool // the Region does not count on this node's log yet, which may be empty
	// Layout is the folder whose cluster.json says which nodes there are while this one runs; empty: those in Cluster.
	Layout layout.Dir

	Machine  Machine      // what the node runs on
	KMS      net.Listener // the AWS API
	Internal net.Listener // Raft and forwarding

	// Trust is this node's certificate for the cluster's other processes; nil: the cluster has no authority, and they need none.
	// Then commands come to a port of their own, on loopback, with a token.
	Trust *trust.Identity
	Admin net.Listener
	Token string

	Safe        keyring.Safe // where the Ring is kept
	Ring        *keyring.Ring
	Sessions    *keyring.Sessions  // seals the session tokens of the cluster
	Identity    string             // path of the identity file, which need not be there
	Throttle    throttle.Profile   // request quotas; nil: calls are not counted
	Attestation *attestation.Roots // root certificates of attested callers; nil: no caller is attested
	// KeyManagers opens the key managers of custom key stores, without calling them; nil: the node has none.
	KeyManagers func(keymanager.Settings) keymanager.Manager
	Faults      *fault.Layer
	Replication *replication.LiveSettings // how the synchronisation between Regions is set; nil: nothing is held back
	Wall        func() time.Time
	Random      io.Reader
	RegionTime  func() time.Time               // the clock behind the Region's time here; nil: Wall
	DrawID      func(account string, b []byte) // makes ids; nil: Random does
	Generator   region.Generator               // makes key material; nil: a bounded pool of RSA keys, all else at once
	Consistency region.Consistency
	Timeouts    raftlog.Timeouts  // zero: those of a local cluster
	Snapshots   raftlog.Snapshots // zero: the usual ones
	Archive     *archive.Archive  // of records that left the event log; nil: they all stay there
	Leaving     Leaving           // zero: the usual pace
	HashEvery   uint64            // records between two that state the leader's digest; 0: the usual number
	Version     string
	Tracer      *trace.Tracer // nil: calls are not traced
	Logger      *slog.Logger

	// Fatal ends the process: this node's files cannot be trusted or written any more.
	Fatal func(error)
	// Stop asks for an orderly end, as the admin socket does; nil: it cannot be asked for.
	Stop func()
	// Hold starts a process that calls the function Hold with this port; nil: the node cannot be paused from afar.
	Hold func(port *os.File) error
}

// Load makes the Config of the node called name from a cluster's folder, and opens its ports.
// Whatever it opened before an error is closed again.
func Load(dir layout.Dir, name string, on Machine, log *slog.Logger) (c Config, err error) {
	safe, err := rootlock.OpenSafe(context.Background(), on.folder(dir, name).Ring(), rootlock.Given())
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // of a folder that lacks more than that, there is more to say
		return c, fmt.Errorf("open the key ring of %s: %w", name, err)
	}
	return load(dir, name, on, safe, log)
}

// load is Load with the lock of the root key opened.
func load(dir layout.Dir, name string, on Machine, safe keyring.Safe, log *slog.Logger) (c Config, err error) {
	cluster, err := layout.ReadCluster(dir)
	if err != nil {
		return c, err
	}
	node, ok := cluster.Node(name)
	if !ok {
		return c, fmt.Errorf("the cluster in %s has no node %q", dir, name)
	}
	ofNode, _ := cluster.Region(layout.RegionOf(name))
	c.Cluster, c.Region, c.Node = *cluster, *ofNode, *node
	c.Dir, c.Layout, c.Machine, c.Logger, c.Safe = on.folder(dir, name), dir, on, log, safe
	c.Machine.Network, c.Safe.OnWrite = network.Or(on.Network), on.OnWrite
	if err := checkNodeFile(&c); err != nil {
		return c, err
	}
	if c.Consistency, err = region.ParseConsistency(c.Cluster.Consistency); err != nil {
		return c, fmt.Errorf("%s: %w", dir.ClusterFile(), err)
	}
	if c.Ring, err = openRing(&c); err != nil {
		return c, c.unusable(fmt.Errorf("open the key ring of %s: %w", name, err))
	}
	if c.Trust, err = trust.Load(dir, cluster, trust.Name{Role: trust.Node, Node: name, ID: node.ID}); err != nil {
		return c, fmt.Errorf("node %s cannot load its certificate: %w", name, err)
	}
	c.Identity = dir.IdentityFile()
	if c.Sessions, err = keyring.OpenSessions(dir.SessionKey(), c.Cluster.ID, rand.Reader); err != nil {
		return c, err
	}
	if c.Attestation, err = loadRoots(dir); err != nil {
		return c, err
	}
	if c.KeyManagers, err = loadKeyManagers(dir, c.Region.Name, c.Trust, c.Machine.Network); err != nil {
		return c, err
	}
	if c.Archive, err = archive.Open(context.Background(), dir.Archive(cluster), c.Region.Name); err != nil {
		return c, err
	}
	if c.Throttle, err = loadThrottle(dir, c.Region.Name); err != nil {
		return c, err
	}
	if c.Faults, err = loadFaults(dir, &c); err != nil {
		return c, err
	}
	if c.Replication, err = loadSettings(dir); err != nil {
		return c, err
	}
	c.Wall, c.Random = time.Now, rand.Reader
	if at := c.Cluster.Fixed.Clock; at != nil {
		c.RegionTime = func() time.Time { return *at }
	}
	if seed := c.Cluster.Fixed.IDs; seed != "" {
		c.DrawID = region.SeededIDs(c.Region.Name + "/" + seed)
	}
	c.Token = rand.Text()
	return c, c.listen()
}

// openRing opens the Region's key ring.
func openRing(c *Config) (*keyring.Ring, error) {
	ring, err := c.Safe.Open()
	if err != nil {
		return nil, err
	}
	if ring.ClusterID() != c.Cluster.ID || ring.Region() != c.Region.Name {
		return nil, fmt.Errorf("%s is the key ring of Region %s of cluster %s", c.Dir.Keystore(), ring.Region(), ring.ClusterID())
	}
	return ring, nil
}

// loadRoots reads the roots of attestation documents, if the cluster has any.
func loadRoots(dir layout.Dir) (*attestation.Roots, error) {
	text, err := textfile.ReadFile(os.Open, dir.AttestationRoots(), attestation.MaxRootsBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	roots, err := attestation.ParseRoots(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir.AttestationRoots(), err)
	}
	return roots, nil
}

// listen opens the ports, all or none.
func (c *Config) listen() (err error) {
	var opened []net.Listener
	open := func(addr string) net.Listener {
		if err != nil {
			return nil
		}
		l, failed := c.Machine.Network.Listen(layout.Bind(addr))
		if failed != nil {
			err = fmt.Errorf("node %s cannot listen on %s: %w", c.Node.Name, addr, failed)
			return nil
		}
		opened = append(opened, l)
		return l
	}
	c.KMS, c.Internal = open(c.Node.KMS), open(c.Node.Internal)
	if c.Trust == nil {
		c.Admin = open("127.0.0.1:0")
	}
	if err != nil {
		for _, l := range opened {
			l.Close()
		}
	}
	return err
}

// checkNodeFile makes sure that the folder is this node's.
func checkNodeFile(c *Config) error {
	f, err := layout.ReadNode(c.Dir)
	if err != nil {
		return c.unusable(fmt.Errorf("node %s: %w", c.Node.Name, err))
	}
	if f.ClusterID != c.Cluster.ID || f.ID != c.Node.ID || f.Name != c.Node.Name {
		err := fmt.Errorf("%s belongs to node %s (%s) of cluster %s, not to node %s (%s) of cluster %s; nothing was changed",
			c.Dir, f.Name, f.ID, f.ClusterID, c.Node.Name, c.Node.ID, c.Cluster.ID)
		if f.ClusterID == c.Cluster.ID && f.Name == c.Node.Name { // it was this node, which was made anew since
			return c.unusable(err)
		}
		return err // another folder may be mounted here by mistake
	}
	c.Joining = f.Joining
	return nil
}

// loadFaults makes the fault layer with the faults in force, before the first dial.
func loadFaults(dir layout.Dir, c *Config) (*fault.Layer, error) {
	layer := fault.New(c.Node.Name, fault.Names(&c.Cluster), uint64(time.Now().UnixNano()))
	table, err := fault.Load(dir.FaultsFile())
	if errors.Is(err, fs.ErrNotExist) {
		return layer, nil
	}
	if err == nil {
		err = layer.Set(table)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir.FaultsFile(), err)
	}
	return layer, nil
}
