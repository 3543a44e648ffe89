package cluster

import (
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// Errors that the command line tells apart: those of package client.
var (
	ErrUsage   = client.ErrUsage
	ErrUnknown = client.ErrUnknown
)

// Cluster is a cluster in a folder, running or not. It is not safe for concurrent use, because
// methods that change cluster.json replace File.
type Cluster struct {
	Dir     layout.Dir // absolute
	File    *layout.Cluster
	Program process.Program
	Note    func(format string, args ...any) // tells people what happens

	// beforeStep, if set, is called before each file change of a backup or recovery. Tests return an
	// error to simulate a crash.
	beforeStep func(name string) error
}

// Open opens the cluster of a folder.
func Open(dir string, p process.Program, note func(string, ...any)) (*Cluster, error) {
	c, err := client.Open(dir, note)
	if err != nil {
		return nil, err
	}
	return &Cluster{Dir: c.Dir, File: c.File, Program: p, Note: note}, nil
}

// Client asks the cluster as it is known here now.
func (c *Cluster) Client() *client.Client {
	return &client.Client{Dir: c.Dir, File: c.File, Note: c.Note, Network: c.Program.Network}
}

// update changes cluster.json as it is now: others may have changed it since it was read.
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
	c.File = file
	return nil
}

func (c *Cluster) node(name string) process.Role { return process.Node(c.Dir, name) }

// running returns the nodes that have a live process which is not paused, and those on other machines, whose state is unknown.
func (c *Cluster) running() (names []string) {
	for _, r := range c.File.Regions {
		for _, n := range r.Nodes {
			if n.Remote || c.node(n.Name).Runs() {
				names = append(names, n.Name)
			}
		}
	}
	return names
}

// alive says whether any process of the cluster lives.
func (c *Cluster) alive() bool { return process.Living(c.Dir) > 0 }
