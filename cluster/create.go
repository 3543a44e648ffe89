package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Defaults of a new cluster.
const (
	DefaultPort  = 4566
	DefaultNodes = 3
	DefaultHost  = "127.0.0.1"
)

// Where the front doors of clusters are put that take any port: below the ports that systems give to clients, in steps that leave
// room for some Regions.
const (
	firstAnyPort = 10000
	anyPortStep  = 50
	anyPorts     = 400
)

// DefaultRegions are the Regions of a new cluster.
func DefaultRegions() []string { return []string{"us-east-1", "eu-west-1", "ap-southeast-2"} }

// Options are what `up` was asked for; zero values: as stored, or the defaults of a new cluster.
type Options struct {
	Regions     []string
	Nodes       int
	Hosts       map[string]string // of nodes that run on machines of their own: where others reach these
	Port        int
	AnyPort     bool // a new cluster takes ports that are free
	Consistency string
	RootKey     string // what keeps the nodes' root keys: RootInFile, or as package rootlock reads it
	// Throttle is the YAML of package throttle; empty: no request quotas, nil: those that the cluster has.
	Throttle []byte
	Decisions
	Logging
	Access
	Retention
	Schedule
	Fixed    layout.Fixed // of a new cluster
	Fleeting bool         // a new cluster ends with this process
	// AttestationRoots is PEM: the certificates that attestation documents must lead to.
	AttestationRoots []byte
	// Identity is the identity file; nil: keep the stored file, if there is one.
	Identity *Identity
	like     *layout.Cluster // whose ports, and numbers of nodes, the new cluster gets where nothing else is asked for; nil: none
	// Check judges the Regions that the cluster is to have before anything is written; nil: all will do.
	Check func(regions []string) error
}

func (o *Options) check(regions []string) error {
	if o.Check == nil {
		return nil
	}
	if err := o.Check(regions); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return nil
}

// Prepare opens the cluster of a folder, adds the Regions that it lacks, or makes a new cluster. It writes nothing
// before it knows that nothing is in the way.
func Prepare(dir string, o Options, p process.Program, note func(string, ...any)) (*Cluster, error) {
	d, err := client.Folder(dir)
	if err != nil {
		return nil, err
	}
	for name, host := range o.Hosts {
		if err := CheckHost(host); err != nil {
			return nil, fmt.Errorf("%w: --host %s: %w", ErrUsage, name, err)
		}
	}
	c := &Cluster{Dir: d, Program: p, Note: note}
	c.File, err = layout.ReadCluster(d)
	if errors.Is(err, fs.ErrNotExist) {
		if err = c.create(o); err == nil {
			return c, nil
		}
		if errors.Is(err, errMade) { // another process was faster
			c.File, err = layout.ReadCluster(d)
		}
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(process.Known(d), client.Whole(d)); err != nil {
		return nil, err
	}
	return c, c.applyOptions(o)
}

// create makes the folder of a new cluster.
func (c *Cluster) create(o Options) (err error) {
	if c.File, err = plan(o); err != nil {
		return err
	}
	for try := 0; o.AnyPort && try < anyPorts && !c.allFree(); try++ {
		if c.File, err = plan(o); err != nil {
			return err
		}
	}
	if err := o.check(c.File.Names()); err != nil {
		return err
	}
	err = createAtomically(c.Dir, func(made layout.Dir) error {
		if err := c.checkPorts(allPorts(c.File)); err != nil {
			return err
		}
		lock, err := rootLock(c.File)
		for i := range c.File.Regions {
			if err == nil {
				err = writeRegion(made, c.File, &c.File.Regions[i], lock)
			}
		}
		if err != nil {
			return err
		}
		err = errors.Join(writeText(made.AttestationRoots(), o.AttestationRoots), writeText(made.ThrottleFile(), o.Throttle))
		if err == nil && o.Identity != nil {
			err = o.Identity.enter(made, c.File)
		}
		if err == nil {
			err = found(made, c.File)
		}
		if err != nil {
			return err
		}
		return layout.WriteCluster(made, c.File)
	})
	if err != nil {
		return err
	}
	c.Note("made a cluster in %s: %s, %s each", c.Dir, strings.Join(c.File.Names(), ", "), view.Count(len(c.File.Regions[0].Nodes), "node"))
	return nil
}

// unfinished begins the name of the folder in which createAtomically works. A command that was killed leaves one.
const unfinished = ".meridian-new-"

// errMade means that another process has just made a cluster in the folder.
var errMade = errors.New("there is a cluster by now")

// createAtomically makes the folder of a new cluster: all that fill writes, or nothing. An empty folder that exists is filled and not
// replaced, for it may be a mount, or the place where a shell stands. A second caller waits, and gets errMade.
func createAtomically(d layout.Dir, fill func(layout.Dir) error) (err error) {
	if err := os.MkdirAll(filepath.Dir(string(d)), 0o755); err != nil {
		return err
	}
	err = os.Mkdir(string(d), 0o700)
	mine := err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: name a folder that you may write to with --data", err)
	}
	unlock, err := d.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	defer func() {
		if err != nil && mine {
			_ = os.Remove(string(d)) // it stays if there is something in it
		}
	}()
	if exists(d.ClusterFile()) {
		return errMade
	}
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), asidePrefix) {
			continue
		}
		if !strings.HasPrefix(e.Name(), unfinished) {
			return fmt.Errorf("%w: %s is not empty and holds no cluster: empty it, or name another folder with --data; nothing was changed", ErrUsage, d)
		}
		if err := discard(filepath.Join(string(d), e.Name())); err != nil {
			return err
		}
	}
	temp, err := os.MkdirTemp(string(d), unfinished+"*")
	if err != nil {
		return err
	}
	defer discard(temp)
	made := layout.Dir(filepath.Join(temp, "cluster"))
	if err := os.Mkdir(string(made), 0o700); err != nil {
		return err
	}
	if err := fill(made); err != nil {
		return err
	}
	if entries, err = os.ReadDir(string(made)); err != nil {
		return err
	}
	for _, e := range entries {
		if path := filepath.Join(string(made), e.Name()); path != made.ClusterFile() {
			if err := os.Rename(path, filepath.Join(string(d), e.Name())); err != nil {
				return err
			}
		}
	}
	return os.Rename(made.ClusterFile(), d.ClusterFile()) // last: without it the rest is no cluster
}

// plan lays out a new cluster.
func plan(o Options) (*layout.Cluster, error) {
	if len(o.Regions) == 0 {
		o.Regions = DefaultRegions()
	}
	if o.Port == 0 && o.like != nil {
		o.Port = o.like.Port
	}
	asked := o.Nodes
	o.Nodes = cmp.Or(o.Nodes, DefaultNodes)
	switch {
	case o.AnyPort:
		o.Port = firstAnyPort + anyPortStep*mathrand.IntN(anyPorts)
	case o.Port == 0:
		o.Port = DefaultPort
	}
	if o.Nodes < 1 || o.Nodes > layout.MaxNodes {
		return nil, fmt.Errorf("%w: --nodes %d is not between 1 and %d", ErrUsage, o.Nodes, layout.MaxNodes)
	}
	c := &layout.Cluster{
		Format: layout.Format, ID: uuid.NewString(), Host: DefaultHost, Port: o.Port, Consistency: o.Consistency, Fixed: o.Fixed, Ephemeral: o.Fleeting,
		Level: keyengine.FeatureLevel,
	}
	if err := errors.Join(o.Logging.enter(c), enterRootKey(o.RootKey)(c)); err != nil {
		return nil, err
	}
	if err := errors.Join(o.Decisions.enter(c), o.Access.enter(c), o.Retention.enter(c), o.Schedule.enter(c)); err != nil {
		return nil, err
	}
	for _, name := range o.Regions {
		nodes, port := o.Nodes, freePort(c)
		if o.like != nil {
			was, _ := o.like.Region(name) // it has all
			nodes, port = cmp.Or(asked, len(was.Voters())), c.Port+was.Port-o.like.Port
		}
		c.Regions = append(c.Regions, planRegion(c, name, port, nodes, o.Hosts))
	}
	if err := errors.Join(c.Validate(), o.checkHosts(c)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return c, nil
}

// checkHosts refuses nodes that a new cluster does not have.
func (o *Options) checkHosts(c *layout.Cluster) error {
	for _, name := range slices.Sorted(maps.Keys(o.Hosts)) {
		if _, ok := c.Node(name); !ok {
			return fmt.Errorf("--host %s=%s: there is no such node; there are %s", name, o.Hosts[name], strings.Join(c.Nodes(), ", "))
		}
	}
	return nil
}

// noteHosts says which nodes are not where they are asked for: they stay where they were made.
func (c *Cluster) noteHosts(hosts map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		if n, ok := c.File.Node(name); ok && n.Host() != hosts[name] {
			c.Note("--host %s=%s has no effect: the node is on %s", name, hosts[name], n.Host())
		}
	}
}

// freePort is the first port that no Region of a cluster has.
func freePort(c *layout.Cluster) int {
	for i := 1; ; i++ {
		port := layout.RegionPort(c.Port, i)
		if !slices.ContainsFunc(c.Regions, func(r layout.Region) bool { return r.Port == port }) {
			return port
		}
	}
}

// planRegion lays out one more Region of a cluster.
func planRegion(c *layout.Cluster, name string, port, nodes int, hosts map[string]string) layout.Region {
	r := layout.Region{Name: name, Port: port}
	for n := 1; n <= nodes; n++ {
		r.Nodes = append(r.Nodes, planNode(c, &r, n, hosts[layout.NodeName(name, n)]))
	}
	return r
}

// planNode lays out node n of a Region, on the machine that others reach at host; empty: on this one. The only node of its Region on a
// machine has the Region's port there, so that all machines of a Region are alike.
func planNode(c *layout.Cluster, r *layout.Region, n int, host string) layout.Node {
	port, away, callers := r.Port+n, host != "", c.Host
	if !away {
		host = peersHost(c)
	} else if host != peersHost(c) && !slices.ContainsFunc(r.Nodes, func(other layout.Node) bool { return other.Host() == host }) {
		port = r.Port
	}
	if away {
		callers = callersHost(c, host)
	}
	at := func(host string, offset int) string { return net.JoinHostPort(host, strconv.Itoa(port+offset)) }
	return layout.Node{
		Name: layout.NodeName(r.Name, n), ID: uuid.NewString(), Remote: away,
		KMS: at(callers, 0), Internal: at(host, layout.InternalOffset), NATS: at(host, layout.NATSOffset),
	}
}

// callersHost is where a node on another machine answers callers: those of that machine alone, unless the front door is open to others.
func callersHost(c *layout.Cluster, host string) string {
	if c.Listen == "" || c.Listen == "localhost" || net.ParseIP(c.Listen).IsLoopback() {
		return c.Host
	}
	return host
}

// peersHost is where the nodes in a cluster's own folder listen for other processes.
func peersHost(c *layout.Cluster) string { return cmp.Or(c.ListenPeers, c.Host) }

// writeRegion makes the key ring of a Region and the folders of its nodes below d, and enters its public keys in r.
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
		if err := writeNode(d.Node(n.Name), ring, lock, f); err != nil {
			return err
		}
	}
	return nil
}

// applyOptions refuses what differs from the stored cluster and adds Regions that are new.
func (c *Cluster) applyOptions(o Options) error {
	if have := len(c.File.Regions[0].Nodes); o.Nodes != 0 && !slices.ContainsFunc(c.File.Regions, func(r layout.Region) bool { return len(r.Nodes) == o.Nodes }) {
		return fmt.Errorf("%w: the cluster in %s has %s in a Region, not %d: `meridian add` and `meridian remove` change that, or name another folder with --data for a new cluster", ErrUsage, c.Dir, view.Count(have, "node"), o.Nodes)
	}
	c.noteHosts(o.Hosts)
	c.NoteUpgrade(context.Background())
	added := slices.DeleteFunc(slices.Clone(o.Regions), func(name string) bool {
		_, ok := c.File.Region(name)
		return ok
	})
	if err := o.check(append(c.File.Names(), added...)); err != nil {
		return err
	}
	for _, change := range []func() error{
		func() error {
			return c.change("--consistency", func(f *layout.Cluster) error { f.Consistency = cmp.Or(o.Consistency, f.Consistency); return nil })
		},
		func() error { return c.change("--log-format or --log-level", o.Logging.enter) },
		func() error { return c.movePorts(o.Port) },
		func() error { return c.changeAccess(o.Access) },
		func() error { return c.change("--keep-events or --event-archive", o.Retention.enter) },
		func() error { return c.changeSchedule(o.Schedule) },
		func() error { return c.changeRootKey(o.RootKey) },
		func() error { return c.change("--authorization, --explain or --grant-delay", o.Decisions.enter) },
		func() error { return c.changeFile(c.Dir.AttestationRoots(), o.AttestationRoots, "attestation roots") },
		func() error { return c.changeFile(c.Dir.ThrottleFile(), o.Throttle, "request quotas") },
		func() error { return c.changeIdentity(o.Identity) },
		c.foundLate,
	} {
		if err := change(); err != nil {
			return err
		}
	}
	if len(o.Regions) == 0 {
		return nil
	}
	for _, name := range c.File.Names() {
		if !slices.Contains(o.Regions, name) {
			return fmt.Errorf("%w: the cluster in %s has the Region %s, which --regions leaves out; Regions can be added, not removed", ErrUsage, c.Dir, name)
		}
	}
	return c.addRegions(added, o.Hosts)
}

// addRegions makes Regions in a cluster that does not run: its nodes learn of each other when they start.
func (c *Cluster) addRegions(names []string, hosts map[string]string) error {
	if len(names) == 0 {
		return nil
	}
	if c.alive() {
		return fmt.Errorf("%w: a running cluster cannot get new Regions (%s): stop it with `meridian down`, then repeat this", ErrUsage, strings.Join(names, ", "))
	}
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	next := *c.File
	next.Regions = slices.Clone(c.File.Regions)
	for _, name := range names {
		next.Regions = append(next.Regions, planRegion(&next, name, freePort(&next), len(next.Regions[0].Voters()), hosts))
	}
	if err := next.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	if err := c.checkPorts(allPorts(&next)); err != nil {
		return err
	}
	temp := filepath.Join(string(c.Dir), ".new-regions")
	if err := discard(temp); err != nil { // a killed command may have left one
		return err
	}
	if err := os.Mkdir(temp, 0o700); err != nil {
		return err
	}
	defer discard(temp)
	lock, err := rootLock(&next)
	if err != nil {
		return err
	}
	for i := len(c.File.Regions); i < len(next.Regions); i++ {
		r := &next.Regions[i]
		if err := writeRegion(layout.Dir(temp), &next, r, lock); err != nil {
			return err
		}
		place := filepath.Join(string(c.Dir), r.Name)
		if exists(place) { // a command was killed before it entered the Region in cluster.json
			aside := place + lostSuffix + time.Now().UTC().Format(asideStamp)
			if err := os.Rename(place, aside); err != nil {
				return err
			}
			c.Note("a folder that was in the way is %s", aside)
		}
		if err := os.Rename(filepath.Join(temp, r.Name), place); err != nil {
			return err
		}
	}
	if err := layout.WriteCluster(c.Dir, &next); err != nil {
		return err
	}
	c.File = &next
	c.Note("added %s", strings.Join(names, ", "))
	return nil
}
