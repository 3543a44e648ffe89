package client

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// Sentinel errors that the command line maps to distinct exit codes.
var (
	// ErrUsage means that the request is invalid for this cluster and had no effect.
	ErrUsage = errors.New("usage")
	// ErrUnknown means that the operation timed out or that its outcome is unknown.
	ErrUnknown = errors.New("timed out or outcome unknown")
)

// Client queries the nodes and files of one cluster.
type Client struct {
	Dir    layout.Dir // absolute path of the cluster directory
	Layout *layout.Cluster
	Note   func(format string, args ...any) // prints a progress message or warning for the user
	// Network is used to connect to nodes. Nil means TCP.
	Network network.Network
	// Account is where [Client.FindKey] looks up alias names before trying the default account.
	Account string
	// StallTimeout, if positive, ends a wait for convergence that has made no progress for this long.
	StallTimeout time.Duration
}

// Open returns a Client for the cluster in dir. The cluster need not be running.
func Open(dir string, note func(string, ...any)) (*Client, error) {
	c, err := OpenAny(dir, note)
	if err != nil {
		return nil, err
	}
	return c, RequireCoordinator(c.Dir)
}

// RequireCoordinator returns ErrUsage if d was created by `meridian join`. Such a directory holds a
// single node and cannot be used to administer the rest of the cluster.
func RequireCoordinator(d layout.Dir) error {
	if _, err := os.Stat(d.JoinedCert()); err == nil {
		return fmt.Errorf("%w: %s holds a single node of a cluster that is administered from another host: run "+
			"this command on that host. On this host, "+
			"`meridian node --name NODE` starts the node and `meridian down` stops it", ErrUsage, d)
	}
	return nil
}

// OpenAny is like [Open], but also accepts the single-node directory of a host that joined the
// cluster.
func OpenAny(dir string, note func(string, ...any)) (*Client, error) {
	d, err := CanonicalDir(dir)
	if err != nil {
		return nil, err
	}
	file, err := layout.ReadCluster(d)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no cluster in %s: start one with `meridian up`, or specify its directory with --data",
			d)
	}
	if err != nil {
		return nil, err
	}
	if err := process.CheckFormat(d); err != nil {
		return nil, err
	}
	return &Client{Dir: d, Layout: file, Note: note, Network: nodenet.Attach(d)}, nil
}

// CanonicalDir returns the absolute path of dir with symbolic links resolved. A cluster's processes
// are identified by this path, so it must be unique.
func CanonicalDir(dir string) (layout.Dir, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	return layout.Dir(path), nil
}

// reloaded returns a copy of c with cluster.json reread, to pick up membership changes. If the file
// is unreadable, the copy keeps the old configuration.
func (c *Client) reloaded() *Client {
	fresh := *c
	if file, err := layout.ReadCluster(c.Dir); err == nil {
		fresh.Layout = file
	}
	return &fresh
}

// Region returns the named Region, or ErrUsage if the cluster has none of that name.
func (c *Client) Region(name string) (*layout.Region, error) {
	if r, ok := c.Layout.Region(name); ok {
		return r, nil
	}
	return nil, fmt.Errorf("%w: the cluster has no Region %.80q; it has %s%s",
		ErrUsage, name, strings.Join(c.Layout.Names(), ", "), typo.Hint(name, c.Layout.Names()))
}

// regions returns the named Regions, or all Regions if names is empty.
func (c *Client) regions(names []string) (regions []*layout.Region, err error) {
	if len(names) == 0 {
		names = c.Layout.Names()
	}
	for _, name := range names {
		r, err := c.Region(name)
		if err != nil {
			return nil, err
		}
		regions = append(regions, r)
	}
	return regions, nil
}

// Check returns ErrUsage unless name is a Region or node of the cluster.
func (c *Client) Check(name string) error {
	_, region := c.Layout.Region(name)
	_, node := c.Layout.Node(name)
	if region || node {
		return nil
	}
	// Node names differ by one digit, so list them instead of suggesting one.
	if r, ok := c.Layout.Region(layout.RegionOf(name)); ok {
		nodes := []string{r.Name + "/leader"}
		if len(r.Voters()) > 1 {
			nodes = append(nodes, r.Name+"/follower")
		}
		for _, n := range r.Nodes {
			nodes = append(nodes, n.Name)
		}
		return fmt.Errorf("%w: there is no node %.80q; valid nodes are %s", ErrUsage, name, strings.Join(nodes, ", "))
	}
	hint := typo.Hint(name, append(c.Layout.Names(), c.Layout.Nodes()...))
	return fmt.Errorf("%w: the cluster has no Region or node %.80q; it has %s, with nodes such as %s%s",
		ErrUsage, name, strings.Join(c.Layout.Names(), ", "), c.Layout.Regions[0].Nodes[0].Name, hint)
}
