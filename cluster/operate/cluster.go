package operate

import (
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
)

// Errors that the CLI maps to distinct exit codes: ErrUsage marks an invalid request, and
// ErrUnknown an operation with an unknown outcome, such as a timeout.
var (
	ErrUsage   = client.ErrUsage
	ErrUnknown = client.ErrUnknown
)

// Cluster is a handle to the cluster in a data directory, whether running or not. Its methods are
// safe for concurrent use, provided that Note is too and that the caller does not assign to its
// fields meanwhile.
type Cluster struct {
	Dir layout.Dir // absolute path of the data directory
	// File is the most recently loaded cluster.json. Methods never modify the value that it points
	// to, but may replace the pointer. Read the field directly only while no other goroutine is
	// calling a method; otherwise use Client().File, which is a stable snapshot.
	File    *layout.Cluster
	Program process.Program
	Note    func(format string, args ...any) // reports progress to the operator

	TraceMembership membership.Trace // called by Add, Remove and Replace; may be nil

	fileMu sync.RWMutex // held only to load or store the File pointer

	undo  *undo     // set by Prepare
	claim portClaim // set by Prepare, if it picks free ports

	// beforeStep, if set, is called before each file change of a backup or recovery. Tests return an
	// error to simulate a crash.
	beforeStep func(name string) error
}

// snapshot returns the most recently loaded cluster.json, which must not be modified. Successive
// calls may return different versions.
func (c *Cluster) snapshot() *layout.Cluster {
	c.fileMu.RLock()
	defer c.fileMu.RUnlock()
	return c.File
}

// setSnapshot replaces File. The caller must hold the directory lock, so that an older version of
// cluster.json never replaces a newer one.
func (c *Cluster) setSnapshot(file *layout.Cluster) {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	c.File = file
}

// Open returns the existing cluster in the data directory dir. note receives progress messages.
func Open(dir string, p process.Program, note func(string, ...any)) (*Cluster, error) {
	c, err := client.Open(dir, note)
	if err != nil {
		return nil, err
	}
	if err := c.Dir.MigrateText(); err != nil {
		return nil, err
	}
	if p.Network == nil {
		p.Network = c.Network
	}
	return &Cluster{Dir: c.Dir, File: c.Layout, Program: p, Note: note}, nil
}

// Client returns a query client that uses the currently loaded cluster.json.
func (c *Cluster) Client() *client.Client {
	return &client.Client{Dir: c.Dir, Layout: c.snapshot(), Note: c.Note, Network: c.Program.Network}
}

// update performs a read-modify-write of cluster.json under the directory lock, so that changes by
// other processes are not lost.
func (c *Cluster) update(change func(*layout.Cluster) error) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	file, err := layout.ReadCluster(c.Dir)
	if err != nil {
		return err
	}
	if err := change(file); err != nil {
		return err
	}
	if err := layout.WriteCluster(c.Dir, file); err != nil {
		return err
	}
	c.setSnapshot(file)
	return nil
}

// reload reads cluster.json into File.
func (c *Cluster) reload() (*layout.Cluster, error) {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	file, err := layout.ReadCluster(c.Dir)
	if err == nil {
		c.setSnapshot(file)
	}
	return file, err
}

func (c *Cluster) node(name string) process.Role { return process.Node(c.Dir, name) }

// running returns the local nodes that run and are not paused, plus all remote nodes, whose state
// is unknown.
func (c *Cluster) running() (names []string) {
	for _, r := range c.snapshot().Regions {
		for _, n := range r.Nodes {
			if n.Remote || c.node(n.Name).Running() {
				names = append(names, n.Name)
			}
		}
	}
	return names
}

// anyRunning reports whether any local process of the cluster exists.
func (c *Cluster) anyRunning() bool { return process.CountAlive(c.Dir) > 0 }
