package operate

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Default settings of a new cluster.
const (
	DefaultPort  = 4566
	DefaultNodes = 3
	DefaultHost  = "127.0.0.1"
)

// With Options.AnyPort, the gateway's port is one of anyPorts candidates, spaced anyPortStep
// apart. The candidates lie below the ephemeral port range and leave room for several Regions each.
const (
	firstAnyPort = 10000
	anyPortStep  = 50
	anyPorts     = 400
)

// DefaultRegions returns the Regions that a new cluster gets unless others are specified.
func DefaultRegions() []string { return []string{"us-east-1", "eu-west-1", "ap-southeast-2"} }

// Options holds the settings of `meridian up`. A zero field keeps the stored setting, or selects
// the default for a new cluster.
type Options struct {
	Regions     []string
	Nodes       int
	Hosts       map[string]string // host of each remote node, by node name
	Port        int
	AnyPort     bool // pick free ports for a new cluster
	Consistency string
	RootKey     string // root key provider: RootInFile or a rootlock specification
	// ElectionTimeout scales Raft's timeouts, for a machine on which processes stall.
	ElectionTimeout time.Duration
	// Throttle configures request quotas, in the YAML format of package throttle. Nil keeps the
	// stored quotas, and an empty slice removes them.
	Throttle []byte
	Decisions
	Logging
	Access
	Retention
	Schedule
	Fixed layout.Fixed // deterministic clock and IDs; new clusters only
	// StaleReads overwrites the stored stale read settings. A zero value clears them, unless the
	// cluster is running.
	StaleReads layout.StaleReads
	Ephemeral  bool // a new cluster stops with this process
	// Exclusive takes the directory for a single-process cluster: Prepare fails if the cluster is
	// running, and otherwise registers this process as its supervisor.
	Exclusive bool
	// AttestationRoots holds the PEM root certificates for verifying attestation documents.
	AttestationRoots []byte
	// Identity replaces the cluster's identity file. Nil keeps the stored file, if any.
	Identity *Identity
	template *layout.Cluster // supplies default ports and node counts in a restore; may be nil
	// CheckPlan, if set, validates the cluster as Prepare would leave it, before anything is written.
	// Its directory may not exist yet, and its keys and certificates may be placeholders.
	CheckPlan func(planned *Cluster) error
}

// checkPlan calls o.CheckPlan for the layout that c would get.
func (o *Options) checkPlan(c *Cluster, planned layout.Cluster) error {
	if o.CheckPlan == nil {
		return nil
	}
	return o.CheckPlan(&Cluster{Dir: c.Dir, File: &planned, Program: c.Program, Note: c.Note})
}

// Prepare creates a cluster in dir, or opens the existing one and applies o to it, adding any new
// Regions. It validates options and ports before it creates or changes anything. With o.Exclusive, it
// also registers this process as the only one of the cluster.
func Prepare(dir string, o Options, p process.Program, note func(string, ...any)) (*Cluster, error) {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return nil, err
	}
	for name, host := range o.Hosts {
		if err := membership.CheckHost(host); err != nil {
			return nil, fmt.Errorf("%w: --host %s: %w", ErrUsage, name, err)
		}
	}
	if err := d.MigrateText(); err != nil {
		return nil, err
	}
	c := &Cluster{Dir: d, Program: p, Note: note}
	c.File, err = layout.ReadCluster(d)
	if errors.Is(err, fs.ErrNotExist) {
		err = c.create(o)
		if err == nil && o.Exclusive {
			return c, c.claimExclusive()
		}
		if err == nil {
			return c, nil
		}
		if errors.Is(err, datadir.ErrExists) { // another process created it first, so open that cluster
			c.File, err = layout.ReadCluster(d)
		}
	}
	if err != nil {
		return nil, err
	}
	// Reject a cluster that a newer release started, and a directory that holds only one node of a cluster that
	// is administered from another host.
	if err := errors.Join(process.CheckFormat(d), client.RequireCoordinator(d)); err != nil {
		return nil, err
	}
	if err := datadir.IgnoreInGit(d); err != nil { // releases before 1.11.0 did so only in the default directory
		note("warning: keep %s out of version control, because it holds root keys: %v", d, err)
	}
	return c, c.applyOptions(o)
}

// planOnFreePorts sets c.File to the layout of a new cluster. With o.AnyPort, each plan has random ports,
// so it plans again until they are free or the attempts run out.
func (c *Cluster) planOnFreePorts(o Options) (err error) {
	for range anyPorts {
		c.File, err = plan(o)
		if err != nil || !o.AnyPort {
			return err
		}
		claimed := c.claimPorts()
		if claimed {
			break
		}
	}
	return nil
}

// create plans a new cluster and writes its data directory.
func (c *Cluster) create(o Options) error {
	if err := c.planOnFreePorts(o); err != nil {
		return err
	}
	if err := c.checkSchedule(nil, c.File); err != nil {
		return err
	}
	if err := o.checkPlan(c, *c.File); err != nil { // the caller's own checks
		return err
	}
	fill := func(staged layout.Dir) error {
		// Random ports are not checked again. One that was taken since fails to bind, which callers can
		// retry.
		if !o.AnyPort {
			if err := c.checkPorts(allPorts(c.File)); err != nil {
				return err
			}
		}
		return writeCluster(staged, c.File, o)
	}
	if err := datadir.Create(c.Dir, fill, nil /* no test hook */); err != nil { // keeps all files or none
		return err
	}
	size := view.Count(len(c.File.Regions[0].Nodes), "node")
	c.Note("created a cluster in %s: %s, %s each", c.Dir, strings.Join(c.File.Names(), ", "), size)
	c.undo = undoCreation(c.File) // for Revert, if the command fails later
	return c.claimBackups()       // records that this data directory owns the backups that it will write
}

// writeCluster writes the files of a new cluster to d. cluster.json comes last.
func writeCluster(d layout.Dir, file *layout.Cluster, o Options) error {
	rootKeyLock, err := datadir.RootLock(file) // encrypts the Regions' root keys
	if err != nil {
		return err
	}
	for i := range file.Regions {
		if err := writeRegion(d, file, &file.Regions[i], rootKeyLock); err != nil {
			return err
		}
	}
	if err := writeText(d.AttestationRoots(), o.AttestationRoots); err != nil {
		return err
	}
	if err := writeText(d.ThrottleFile(), o.Throttle); err != nil {
		return err
	}
	if o.Identity != nil {
		if err := o.Identity.apply(d, file); err != nil {
			return err
		}
	}
	if err := createAuthority(d, file); err != nil {
		return err
	}
	return layout.WriteCluster(d, file)
}

// chooseGatewayPort returns the gateway's port for a new cluster. With o.AnyPort, it picks one of anyPorts
// candidates at random, which are spaced to leave room for the ports of the Regions and nodes.
func chooseGatewayPort(o Options) int {
	switch {
	case o.AnyPort:
		return firstAnyPort + anyPortStep*mathrand.IntN(anyPorts)
	case o.template != nil: // in a restore, the default is the port of the backed-up cluster
		return cmp.Or(o.Port, o.template.Port, DefaultPort)
	}
	return cmp.Or(o.Port, DefaultPort)
}

// plan returns the validated layout of a new cluster. It writes nothing.
//
// In a restore, o.template is the layout of the backed-up cluster. It supplies the gateway's port and
// the node counts unless o sets them, and each Region keeps the distance of its port from the gateway's.
func plan(o Options) (*layout.Cluster, error) {
	if len(o.Regions) == 0 {
		o.Regions = DefaultRegions()
	}
	requestedNodes := o.Nodes // 0 if unset
	o.Nodes = cmp.Or(o.Nodes, DefaultNodes)
	o.Port = chooseGatewayPort(o)
	if o.Nodes < 1 || o.Nodes > layout.MaxNodes {
		return nil, fmt.Errorf("%w: --nodes %d is not between 1 and %d", ErrUsage, o.Nodes, layout.MaxNodes)
	}
	c := &layout.Cluster{
		Format:        layout.Format,
		ID:            uuid.NewString(),
		Host:          DefaultHost,
		Port:          o.Port,
		Consistency:   o.Consistency,
		Fixed:         o.Fixed,
		Ephemeral:     o.Ephemeral,
		Level:         keyengine.FeatureLevel,
		StaleReads:    o.StaleReads,
		DropInAccount: o.DropInAccount,
	}
	// Each apply function validates a group of options and stores it in c. Decisions are those for authorization,
	// and Schedule those for backups.
	err := errors.Join(o.Logging.apply(c), applyRootKey(o.RootKey)(c), applyElectionTimeout(o.ElectionTimeout)(c))
	if err != nil {
		return nil, err
	}
	err = errors.Join(o.Decisions.apply(c), o.Access.apply(c), o.Retention.apply(c), o.Schedule.apply(c))
	if err != nil {
		return nil, err
	}
	for _, name := range o.Regions {
		nodes, port := o.Nodes, freePort(c)
		onDemand := false
		if o.template != nil {
			original, _ := o.template.Region(name) // the template has every restored Region
			nodes = cmp.Or(requestedNodes, len(original.Voters()))
			port = c.Port + original.Port - o.template.Port
			// An on-demand Region is one that the original cluster added when a request first needed it. It is
			// restored as a regular Region, with its own port, unless there are already MaxRegions.
			onDemand = original.OnDemand && len(c.Regions) >= layout.MaxRegions
		}
		r := planRegion(c, name, port, nodes, o.Hosts)
		r.OnDemand = onDemand
		c.Regions = append(c.Regions, r)
	}
	if err := errors.Join(c.Validate(), o.checkHosts(c)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return c, nil
}

// checkHosts rejects --host entries for nodes that are not in the cluster.
func (o *Options) checkHosts(c *layout.Cluster) error {
	for _, name := range slices.Sorted(maps.Keys(o.Hosts)) {
		if _, ok := c.Node(name); !ok {
			return fmt.Errorf("--host %s=%s: no such node; the nodes are %s",
				name, o.Hosts[name], strings.Join(c.Nodes(), ", "))
		}
	}
	return nil
}

// warnIgnoredHosts warns about --host entries that differ from a node's stored host, because
// existing nodes are not moved.
func (c *Cluster) warnIgnoredHosts(hosts map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		if n, ok := c.snapshot().Node(name); ok && n.Host() != hosts[name] {
			c.Note("--host %s=%s has no effect: the node is on %s", name, hosts[name], n.Host())
		}
	}
}

// freePort returns the lowest Region port that the cluster does not use yet.
func freePort(c *layout.Cluster) int {
	for i := 1; ; i++ {
		port := layout.RegionPort(c.Port, i)
		if !slices.ContainsFunc(c.Regions, func(r layout.Region) bool { return r.Port == port }) {
			return port
		}
	}
}

// planRegion returns the layout of a new Region with the given number of nodes.
func planRegion(c *layout.Cluster, name string, port, nodes int, hosts map[string]string) layout.Region {
	r := layout.Region{Name: name, Port: port}
	for n := 1; n <= nodes; n++ {
		r.Nodes = append(r.Nodes, membership.PlanNode(c, &r, n, hosts[layout.NodeName(name, n)]))
	}
	return r
}

// writeRegion generates a Region's key ring, creates its node directories under d, and stores the
// ring's public keys in r.
func writeRegion(d layout.Dir, c *layout.Cluster, r *layout.Region, lock *keyring.Lock) error {
	ring, err := keyring.New(c.ID, r.Name, rand.Reader)
	if err != nil {
		return err
	}
	r.SigningKey, r.NKey = ring.Public().Signing, ring.Public().NKey
	for _, n := range r.Nodes {
		if err := os.MkdirAll(string(d.Node(n.Name)), 0o700); err != nil {
			return err
		}
		f := layout.NodeFile{Format: layout.Format, ClusterID: c.ID, Region: r.Name, Name: n.Name, ID: n.ID}
		if err := datadir.WriteNode(d.Node(n.Name), ring, lock, f); err != nil {
			return err
		}
	}
	return nil
}

// Values of the onDemand argument of planRegions and writeRegions. An on-demand Region has one node, and
// is added when a single-process cluster first needs it.
const (
	regularRegions  = false
	onDemandRegions = true
)

// planRegions appends the named Regions to the layout c. If onDemand is set, it skips on-demand
// Regions that exist.
func planRegions(c *layout.Cluster, names []string, hosts map[string]string, onDemand bool) error {
	nodes := len(c.Regions[0].Voters())
	if onDemand {
		nodes = 1
	}
	c.Regions = slices.Clone(c.Regions) // shallow copies of c share the slice
	for _, name := range names {
		if r, ok := c.Region(name); ok && onDemand && r.OnDemand {
			continue
		}
		r := planRegion(c, name, freePort(c), nodes, hosts)
		r.OnDemand = onDemand
		replaceOmitted(c, &r)
		c.Regions = append(c.Regions, r)
	}
	if err := c.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return nil
}

// writeRegions creates the directories of the named Regions and adds them to cluster.json. Each
// directory is staged and then renamed into place, and cluster.json is written last, so an interrupted
// call can be repeated.
//
// hosts maps the names of nodes that run on other machines to their hosts. onDemand is set for Regions that a
// running cluster adds when a request first needs them; each of those gets a single node.
func (c *Cluster) writeRegions(names []string, hosts map[string]string, onDemand bool) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	next, err := layout.ReadCluster(c.Dir)
	if err != nil {
		return err
	}
	existing := len(next.Regions)
	if err := planRegions(next, names, hosts, onDemand); err != nil { // appends them to next.Regions
		return err
	}
	staging := filepath.Join(string(c.Dir), ".new-regions")
	if err := datadir.Erase(staging); err != nil { // left over from a killed command
		return err
	}
	if err := os.Mkdir(staging, 0o700); err != nil {
		return err
	}
	defer datadir.Erase(staging)
	rootKeyLock, err := datadir.RootLock(next) // encrypts the Regions' root keys
	if err != nil {
		return err
	}
	for i := existing; i < len(next.Regions); i++ {
		r := &next.Regions[i]
		if err := writeRegion(layout.Dir(staging), next, r, rootKeyLock); err != nil {
			return err
		}
		regionDir := filepath.Join(string(c.Dir), r.Name)
		if datadir.Exists(regionDir) { // left by a command that was killed before updating cluster.json
			aside, err := datadir.AsidePath(regionDir+datadir.LostSuffix, time.Now())
			if err != nil {
				return err
			}
			if err := os.Rename(regionDir, aside); err != nil {
				return err
			}
			c.Note("moved a leftover directory to %s", aside)
		}
		if err := os.Rename(filepath.Join(staging, r.Name), regionDir); err != nil {
			return err
		}
	}
	if err := layout.WriteCluster(c.Dir, next); err != nil {
		return err
	}
	c.setSnapshot(next)
	c.Note("added %s", strings.Join(names, ", "))
	return nil
}
