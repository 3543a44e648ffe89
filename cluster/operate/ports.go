package operate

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

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// port is a listen address of one of the cluster's processes.
type port struct {
	addr  string
	label string // description for error messages
	owner string // owning node; empty for the gateway
}

// allPorts returns the local listen addresses of the gateway and all nodes.
func allPorts(c *layout.Cluster) []port {
	ports := []port{{addr: c.Addr(c.Port), label: "gateway"}}
	for _, r := range c.Regions {
		if !r.OnDemand {
			ports = append(ports, port{addr: c.Addr(r.Port), label: "endpoint of " + r.Name})
		}
		for _, n := range r.Nodes {
			ports = append(ports, nodePorts(n)...)
		}
	}
	return ports
}

// nodePorts returns a node's local listen addresses. A remote node has none.
func nodePorts(n layout.Node) []port {
	if n.Remote {
		return nil
	}
	label := "node " + n.Name
	return []port{
		{n.KMS, label, n.Name},
		{n.Internal, label + ", internal", n.Name},
		{n.NATS, label + ", NATS", n.Name},
	}
}

// allPortsFree reports whether all of the cluster's ports can be bound right now.
func (c *Cluster) allPortsFree() bool {
	return !slices.ContainsFunc(allPorts(c.snapshot()), func(p port) bool { return c.tryListen(p) != nil })
}

// portsGrace is how long to wait for a busy port. The kernel releases a killed process's ports only
// when its last thread exits, shortly after the process stops counting as running.
const portsGrace = time.Second

// When a port is in use, the error suggests an unprivileged alternative that leaves room for the
// cluster's other ports.
const (
	suggestedPortOffset   = 134 // turns the default 4566 into 4700
	firstUnprivilegedPort = 1024
)

// checkPorts returns an error with advice if any of the ports cannot be bound. It ignores ports
// whose own cluster process is already running.
func (c *Cluster) checkPorts(ports []port) error {
	return c.checkPortsWith(ports, func(port int) string {
		return fmt.Sprintf("`meridian up --port %d`, or `meridian serve --port %[1]d`", port)
	})
}

// lockAndCheckPorts is checkPorts for ports that another command may be starting nodes on. The check
// binds each port for a moment, and a node that tries to listen in that moment exits. Nodes are
// started under the directory lock, so while it is held, each one either has a PID file or has not
// been started.
func (c *Cluster) lockAndCheckPorts(ports []port) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	return c.checkPorts(ports)
}

// checkPortsWith waits up to portsGrace until all ports can be bound, ignoring those whose own cluster
// process is running. Otherwise its error names the cause for the first port: a failure to listen,
// another cluster or another program. suggest returns the commands that choose another port.
func (c *Cluster) checkPortsWith(ports []port, suggest func(port int) string) error {
	var unavailable []port
	process.Poll(portsGrace, func() bool {
		unavailable = slices.DeleteFunc(slices.Clone(ports), func(p port) bool {
			return c.portOwner(p).Alive() || c.tryListen(p) == nil // a live owner may be about to bind the port
		})
		return len(unavailable) == 0
	})
	if len(unavailable) == 0 {
		return nil
	}
	const maxListed = 3
	var names []string
	for _, p := range unavailable[:min(len(unavailable), maxListed)] {
		names = append(names, fmt.Sprintf("%s (%s)", p.addr, p.label))
	}
	what := strings.Join(names, ", ")
	if n := len(unavailable) - len(names); n > 0 {
		what += fmt.Sprintf(" and %d more", n)
	}
	suggestedPort := max(c.snapshot().Port, firstUnprivilegedPort) + suggestedPortOffset
	suggestion := suggest(suggestedPort)
	err := c.tryListen(unavailable[0])
	if err != nil && !errors.Is(err, syscall.EADDRINUSE) {
		advice := ""
		if errors.Is(err, fs.ErrPermission) {
			advice = ". Ports below 1024 require root. Choose another port: " + suggestion
		}
		return fmt.Errorf("cannot listen on %s: %w; nothing was changed%s", what, err, advice)
	}
	if stop := howToStopServerAt(c.Program.Network, unavailable[0].addr); stop != "" {
		return fmt.Errorf("another cluster runs on %s; nothing was changed. Stop it %s, or choose another port: %s",
			unavailable[0].addr, stop, suggestion)
	}
	_, firstPort, _ := net.SplitHostPort(unavailable[0].addr)
	return fmt.Errorf("taken by another program: %s; nothing was changed. "+
		"See which with `ss -ltnp 'sport = :%s'` (or `lsof -i :%s`), or choose another port: %s",
		what, firstPort, firstPort, suggestion)
}

// howToStopServerAt returns advice such as "with `meridian down`" if a Meridian gateway listens on
// addr, and otherwise "".
func howToStopServerAt(nw network.Network, addr string) string {
	ctx, cancel := context.WithTimeout(context.Background(), portsGrace) // the program on that port may never respond
	defer cancel()
	host, port, _ := net.SplitHostPort(addr) // addresses were validated on load
	number, _ := strconv.Atoi(port)
	o, err := gateway.FetchOverview(ctx, &client.Client{Network: nw, Layout: &layout.Cluster{Host: host, Port: number}})
	if err != nil || o.ClusterID == "" {
		return ""
	}
	file, err := layout.ReadCluster(layout.Dir(o.Dir))
	if err != nil || file.ID != o.ClusterID {
		return "where it runs, probably in a container or as another user"
	}
	return fmt.Sprintf("with `meridian down --data %s`", shellquote.Join(o.Dir))
}

// movePorts shifts all ports in cluster so that the gateway gets the given port; 0 is a no-op. It rejects
// a cluster that other machines can join, because they store its addresses.
func (c *Cluster) movePorts(cluster *layout.Cluster, to int) error {
	if to == 0 || to == cluster.Port {
		return nil
	}
	if !nodenet.Supports(cluster) {
		return fmt.Errorf("%w: cannot change the ports of the cluster in %s, because other machines depend on them; "+
			"keep port %d", ErrUsage, c.Dir, cluster.Port)
	}
	by := to - cluster.Port
	cluster.Port = to
	moveNodes(cluster, func(n *layout.Node) {
		for _, addr := range []*string{&n.KMS, &n.Internal, &n.NATS} {
			host, port, _ := net.SplitHostPort(*addr) // addresses were validated on load
			number, _ := strconv.Atoi(port)
			*addr = net.JoinHostPort(host, strconv.Itoa(number+by))
		}
	})
	for i := range cluster.Regions {
		cluster.Regions[i].Port += by
	}
	if err := cluster.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return nil
}

// moveNodes applies move to every node of c. It clones the Region and node slices first, because
// shallow copies of c share them.
func moveNodes(c *layout.Cluster, move func(*layout.Node)) {
	c.Regions = slices.Clone(c.Regions)
	for i := range c.Regions {
		nodes := slices.Clone(c.Regions[i].Nodes)
		for j := range nodes {
			move(&nodes[j])
		}
		c.Regions[i].Nodes = nodes
	}
}

// withHost returns addr with its host replaced.
func withHost(host, addr string) string {
	_, port, _ := net.SplitHostPort(addr) // addresses were validated on load
	return net.JoinHostPort(host, port)
}

// startPorts returns the ports needed to start the cluster. After the first successful start these
// are only the gateway's, so that one node's port conflict does not block the other nodes.
func (c *Cluster) startPorts() []port {
	return slices.DeleteFunc(allPorts(c.snapshot()), func(p port) bool { return p.owner != "" && c.everBootstrapped() })
}

// portOwner returns the cluster process that should listen on p.
func (c *Cluster) portOwner(p port) process.Role {
	if p.owner == "" {
		return process.Gateway(c.Dir)
	}
	return c.node(p.owner)
}

// tryListen binds p and releases it again.
func (c *Cluster) tryListen(p port) error {
	if p.owner != "" && nodenet.InMemory(c.Program.Network) {
		return nil
	}
	l, err := network.Or(c.Program.Network).Listen(layout.Bind(p.addr))
	if err != nil {
		return err
	}
	return l.Close()
}
