package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
)

// port is an address that a process of the cluster listens on.
type port struct {
	addr string
	what string // for people
	role string // the node's name; empty: the front door
}

// allPorts lists the ports of a cluster.
func allPorts(c *layout.Cluster) []port {
	ports := []port{{addr: c.Addr(c.Port), what: "front door"}}
	for _, r := range c.Regions {
		ports = append(ports, port{addr: c.Addr(r.Port), what: "endpoint of " + r.Name})
		for _, n := range r.Nodes {
			ports = append(ports, nodePorts(n)...)
		}
	}
	return ports
}

// nodePorts lists those that a node takes on this machine.
func nodePorts(n layout.Node) []port {
	if n.Remote {
		return nil
	}
	return []port{{n.KMS, "node " + n.Name, n.Name}, {n.Internal, "node " + n.Name + ", internal", n.Name}, {n.NATS, "node " + n.Name + ", NATS", n.Name}}
}

// allFree says whether the cluster could listen on all its ports now.
func (c *Cluster) allFree() bool {
	return !slices.ContainsFunc(allPorts(c.File), func(p port) bool { return c.try(p) != nil })
}

// portsGrace is how long a taken port may take to become free: the kernel gives a killed process's back only when the
// last of its threads has ended, a moment after it no longer counts as running.
const portsGrace = time.Second

// Which port is advised in the place of one that is taken: the next one that leaves room for the others of a cluster, and is not for root.
const (
	otherPort = 134 // from the usual one to 4700
	firstFree = 1024
)

// checkPorts says on which ports a process of this cluster could not listen, and what to do about it. Those of processes that
// live are theirs.
func (c *Cluster) checkPorts(ports []port) error {
	var held []port
	process.Poll(portsGrace, func() bool {
		held = slices.DeleteFunc(slices.Clone(ports), func(p port) bool { return c.try(p) == nil || c.role(p).Lives() })
		return len(held) == 0
	})
	if len(held) == 0 {
		return nil
	}
	var names []string
	for _, p := range held[:min(len(held), 3)] {
		names = append(names, fmt.Sprintf("%s (%s)", p.addr, p.what))
	}
	what := strings.Join(names, ", ")
	if n := len(held) - len(names); n > 0 {
		what += fmt.Sprintf(" and %d more", n)
	}
	free := max(c.File.Port, firstFree) + otherPort
	elsewhere := fmt.Sprintf("`meridian up --port %d`, or `meridian serve --listen %s:%[1]d`", free, DefaultHost)
	err := c.try(held[0])
	if err != nil && !errors.Is(err, syscall.EADDRINUSE) {
		below := ""
		if errors.Is(err, fs.ErrPermission) {
			below = ". Ports below 1024 are for root. Choose another port: " + elsewhere
		}
		return fmt.Errorf("cannot listen on %s: %w; nothing was changed%s", what, err, below)
	}
	asking, cancel := context.WithTimeout(context.Background(), portsGrace) // the program there may never answer
	defer cancel()
	if o, err := frontdoor.Ask(asking, c.Client()); err == nil && o.Folder != "" && o.Folder != string(c.Dir) {
		return fmt.Errorf("another cluster runs on %s; nothing was changed. End it with `meridian down --data %s`, or choose another port: %s",
			c.File.Addr(c.File.Port), view.Quoted(o.Folder), elsewhere)
	}
	_, first, _ := net.SplitHostPort(held[0].addr)
	return fmt.Errorf("taken by another program: %s; nothing was changed. See which with `ss -ltnp 'sport = :%s'` (or `lsof -i :%s`), or choose another port: %s",
		what, first, first, elsewhere)
}

// movePorts gives a cluster that does not run other ports; 0: it keeps them. Those of nodes on other machines are known there, so such a cluster keeps its own.
func (c *Cluster) movePorts(to int) error {
	if to == 0 || to == c.File.Port {
		return nil
	}
	if c.File.ListenPeers != "" || len(c.File.Here()) < len(c.File.Nodes()) {
		return fmt.Errorf("%w: other machines know the ports of the cluster in %s, so it keeps port %d", ErrUsage, c.Dir, c.File.Port)
	}
	move := func(f *layout.Cluster) error {
		by := to - f.Port
		f.Port = to
		moveNodes(f, func(n *layout.Node) {
			for _, addr := range []*string{&n.KMS, &n.Internal, &n.NATS} {
				host, port, _ := net.SplitHostPort(*addr) // a file that was read has addresses
				number, _ := strconv.Atoi(port)
				*addr = net.JoinHostPort(host, strconv.Itoa(number+by))
			}
		})
		for i := range f.Regions {
			f.Regions[i].Port += by
		}
		if err := f.Validate(); err != nil {
			return fmt.Errorf("%w: %w", ErrUsage, err)
		}
		return c.checkPorts(allPorts(f))
	}
	from := c.File.Port
	if err := c.change("--port", move); err != nil {
		return err
	}
	c.Note("the cluster moves from port %d to %d, and its other ports with it", from, to)
	return nil
}

// moveNodes gives the nodes of a cluster other addresses. What shares its Regions with other copies of the file stays as it is there.
func moveNodes(f *layout.Cluster, move func(*layout.Node)) {
	f.Regions = slices.Clone(f.Regions)
	for i := range f.Regions {
		nodes := slices.Clone(f.Regions[i].Nodes)
		for j := range nodes {
			move(&nodes[j])
		}
		f.Regions[i].Nodes = nodes
	}
}

// movedTo is an address with another host.
func movedTo(host, addr string) string {
	_, port, _ := net.SplitHostPort(addr) // a file that was read has addresses
	return net.JoinHostPort(host, port)
}

// checkStart is checkPorts before a start. Once a cluster has worked, a port that one node lacks is that node's affair.
func (c *Cluster) checkStart() error {
	return c.checkPorts(slices.DeleteFunc(allPorts(c.File), func(p port) bool { return p.role != "" && c.founded() }))
}

// role returns the process that a port belongs to.
func (c *Cluster) role(p port) process.Role {
	if p.role == "" {
		return process.Front(c.Dir)
	}
	return c.node(p.role)
}

// try returns an error if the port cannot be listened on.
func (c *Cluster) try(p port) error {
	l, err := network.Or(c.Program.Network).Listen(layout.Bind(p.addr))
	if err != nil {
		return err
	}
	return l.Close()
}
