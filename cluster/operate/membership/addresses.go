package membership

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region/layout"
)

// PlanNode returns the layout of node number n of a Region. host is the node's machine, or empty
// for a local node. The Region's first node on a remote machine uses the Region's own port, so that
// all such machines can be configured alike.
func PlanNode(c *layout.Cluster, r *layout.Region, n int, host string) layout.Node {
	port := r.Port + n
	remote := host != ""
	callers := c.Host // the host in the address that clients use
	if remote {
		callers = ClientHost(c, host)
		isUsed := slices.ContainsFunc(r.Nodes, func(other layout.Node) bool { return other.Host() == host })
		if host != PeersHost(c) && !isUsed {
			port = r.Port
		}
	} else {
		host = PeersHost(c)
	}
	at := func(host string, offset int) string { return net.JoinHostPort(host, strconv.Itoa(port+offset)) }
	return layout.Node{
		Name: layout.NodeName(r.Name, n), ID: uuid.NewString(), Remote: remote,
		KMS: at(callers, 0), Internal: at(host, layout.InternalOffset), NATS: at(host, layout.NATSOffset),
	}
}

// ClientHost returns the address on which a remote node serves KMS requests: loopback, unless the
// gateway is exposed to other machines.
func ClientHost(c *layout.Cluster, host string) string {
	if c.Listen == "" || c.Listen == "localhost" || net.ParseIP(c.Listen).IsLoopback() {
		return c.Host
	}
	return host
}

// PeersHost returns the address on which local nodes listen for peers.
func PeersHost(c *layout.Cluster) string { return cmp.Or(c.ListenPeers, c.Host) }

// hostName matches DNS names. It also allows underscores, which occur in container names.
var hostName = regexp.MustCompile(
	`^[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?)*$`,
)

// CheckHost returns an error unless host is a DNS name or a specific IP address, without a port.
func CheckHost(host string) error {
	valid := len(host) <= 253 && hostName.MatchString(host)
	if ip := net.ParseIP(host); ip != nil {
		valid = !ip.IsUnspecified()
	}
	if valid {
		return nil
	}
	return fmt.Errorf(
		"%.100q is not a valid host: use a DNS name or a specific IP address, such as kms-1.example.com or 10.0.0.1",
		host,
	)
}
