package replication_test

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// TestOverNATS replicates a key and moves its primary over real NATS servers. Each Region has two
// nodes, and the second is the leader.
func TestOverNATS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx, n := &fixture{t: t, regions: make(map[string]*fakeRegion)}, memnet.New().Host()
		regions := []string{east, west, south}
		var peers []replication.Peer
		var users []natsbus.User
		for _, region := range regions {
			ring, err := keyring.New(cluster, region, rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			fx.regions[region] = &fakeRegion{place: keyengine.Place{Partition: "aws", Region: region}, ring: ring, life: 1}
			peers = append(peers, replication.Peer{Region: region, SigningKey: ring.Public().Signing})
			users = append(users, natsbus.User{Region: region, NKey: ring.Public().NKey})
		}
		nodes, leaders := make(map[string][]natsbus.Node), make(map[string]*natsbus.Server)
		for _, region := range regions {
			for _, name := range []string{region + "/1", region + "/2"} {
				port, err := n.Listen("127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				s, err := natsbus.StartServer(natsbus.ServerConfig{Node: name, Region: region, Addr: "127.0.0.1:0", Users: users, Listener: port})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(s.Close)
				nodes[region] = append(nodes[region], natsbus.Node{Name: name, Addr: s.Addr()})
				leaders[region] = s
			}
		}
		for _, region := range regions {
			s := fx.regions[region]
			bus := natsbus.New(natsbus.Config{
				Region: region, NKey: s.ring.Public().NKey, Sign: s.ring.SignNonce, Server: leaders[region], Peers: nodes, Dial: n.DialContext,
			})
			t.Cleanup(bus.Close)
			s.bus = bus
			s.relay = fx.newRelay(s, peers)
			fx.startRelay(s)
			t.Cleanup(s.relay.Stop)
		}
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(10*time.Second, "replicas are enabled", func() bool { return fx.converged(ref, east, west, south) })
		fx.handOff(east, ref, west)
		fx.within(10*time.Second, "the primary has moved", func() bool {
			return fx.regions[west].family(ref).Record.Primary == west && fx.converged(ref, east, west, south)
		})
		fx.sameMaterials(ref, west, east, south)
	})
}
