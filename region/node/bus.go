package node

import (
	"context"
	"net"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// openBus opens this node's end of the bus between Regions, with this node's NATS server.
func (n *Node) openBus() error {
	c := &n.config
	peers := map[string][]natsbus.Node{}
	for _, r := range c.Cluster.Regions {
		if r.Name != c.Region.Name {
			peers[r.Name] = natsNodes(&r)
		}
	}
	settings := natsbus.ServerConfig{
		Node: c.Node.Name, Region: c.Region.Name, Addr: layout.Bind(c.Node.NATS), Users: users(&c.Cluster), Logger: c.Logger, TLS: n.gate(trust.Node).Config(),
		Silent: n.allSpeakFirst(),
	}
	if _, ok := c.Machine.Network.(*network.TCP); !ok { // the server itself opens no other ports
		var err error
		if settings.Listener, err = c.Machine.Network.Listen(settings.Addr); err != nil {
			return err
		}
	}
	server, err := natsbus.StartServer(settings)
	if err != nil {
		return err
	}
	n.visitors = server
	n.later(server.Close)
	n.bus = natsbus.New(natsbus.Config{
		Region: c.Region.Name, NKey: c.Region.NKey, Sign: c.Ring.SignNonce, Server: server, Peers: peers,
		Dial: c.Faults.Dialer(n.knock), TLS: c.Trust.Client(n.idAt), Fate: c.Faults.Fate, Logger: c.Logger,
	})
	n.later(n.bus.Close)
	return nil
}

// knockTime is how long another Region's machine has to accept a connection. Linux doubles its pause after each attempt that is not
// answered (tcp(7), tcp_syn_retries), so one long dial would find a machine up to a minute after it is back.
const knockTime = 5 * time.Second

func (n *Node) knock(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, knockTime)
	defer cancel()
	return n.config.Machine.Network.DialContext(ctx, network, addr)
}

// allSpeakFirst says whether no Region has a program that waits for the first word of this node's port.
func (n *Node) allSpeakFirst() bool {
	return keyengine.NewView(n.store, n.place()).SharedLevel(n.config.Cluster.Names()) >= keyengine.Level14
}

// silence has the port for other Regions say nothing before TLS, and reports whether it does so now.
func (n *Node) silence() bool {
	n.rereading <- struct{}{}
	defer func() { <-n.rereading }()
	err := n.visitors.Silence()
	if err != nil {
		n.config.Logger.Warn("the port for other Regions still says what it is before TLS", "err", err)
	}
	return err == nil
}

// users are the Regions that may log in.
func users(c *layout.Cluster) (list []natsbus.User) {
	for _, r := range c.Regions {
		list = append(list, natsbus.User{Region: r.Name, NKey: r.NKey})
	}
	return list
}
