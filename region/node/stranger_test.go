package node_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// The attacks of these tests worked once. Each is made by a user of the same machine that has no credentials and knows what every
// node publishes.

// stranger says the hello of a node at an internal port, for a kind of it.
func stranger(c *nodetest.Cluster, node string, kind byte) func(context.Context, string, string) (net.Conn, error) {
	c.T.Helper()
	n, _ := c.File.Node(node)
	_, told := ask(c, node, "info")
	hello := canonical.Marshal(forward.Hello{Version: forward.Version, Cluster: told["clusterId"].(string), Region: told["region"].(string), Node: node})
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := c.Network.DialContext(ctx, "tcp", n.Internal)
		if err == nil {
			_, err = conn.Write(append(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(hello))), hello...))
		}
		return conn, err
	}
}

// strangerRaft is a Raft transport of a stranger.
type strangerRaft struct {
	net.Listener
	dial func(context.Context, string, string) (net.Conn, error)
}

func (s strangerRaft) Dial(_ raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return s.dial(context.Background(), "", "")
}

// TestAttackForgedAppendEntries sends a node entries in the name of a leader of a later term. It used to write what it was sent to
// its log: any policy, any key.
func TestAttackForgedAppendEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		before := c.Nodes[east].Status()
		transport := raft.NewNetworkTransport(strangerRaft{must(c.Network.Listen("127.0.0.1:0"))(t), stranger(c, east, 'R')}, 1, 2*time.Second, io.Discard)
		defer transport.Close()
		var answer raft.AppendEntriesResponse
		err := transport.AppendEntries(raft.ServerID(before.ID), "x", &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(before.ID), Addr: []byte("x")},
			Term:      before.Term + 100,
		}, &answer)
		if after := c.Nodes[east].Status(); err == nil || after.Term != before.Term {
			t.Errorf("a stranger was answered by %+v (%v), and moved term %d to %d", answer, err, before.Term, after.Term)
		}
	})
}

// TestAttackInventedSource calls as if another node had received the call, and names an address that a policy allows. The call was
// carried out, and in no audit record.
func TestAttackInventedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		key := create(c, kms.CreateKeyInput{BypassPolicyLockoutSafetyCheck: true, Policy: new(`{"Version": "2012-10-17", "Statement": [{
			"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*", "Condition": {"IpAddress": {"aws:SourceIp": "10.1.2.3"}}}]}`)})
		n, _ := c.File.Node(east)
		for way, dial := range map[string]func(context.Context, string, string) (net.Conn, error){
			"over the nodes' own port": stranger(c, east, 'F'), "over the port for callers": c.Network.DialContext,
		} {
			r := signed(t, c.Caller, n, "DescribeKey", `{"KeyId": "`+*key.KeyId+`"}`)
			r.Header.Set("x-meridian-source", "10.1.2.3")
			r.Header.Set("x-meridian-request-id", "5a3f1f4e-0f0b-4b5e-9d0e-0d6f3c1b2a39")
			answer, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
			if err != nil {
				continue // as it should be: no node talks to a stranger
			}
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				t.Errorf("%s the call is carried out", way)
			}
		}
	})
}

// TestAttackNATSImpostor listens in the place of a dead node's NATS server, accepts every client, and writes down what it is sent. That
// used to be key policies, tags and names of callers in clear.
func TestAttackNATSImpostor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		c.Leveled()
		c.Stop(west)
		dead, _ := c.File.Node(west)
		l := must(c.Network.Listen(dead.NATS))(t)
		visits := make(chan string, 1000)
		go impostor(l, visits)
		id := create(c, kms.CreateKeyInput{MultiRegion: new(true), Tags: []types.Tag{{TagKey: new("secret"), TagValue: new("in-clear")}}}).KeyId
		ok(t, copyWest(t, c.Client(east), id))
		time.Sleep(time.Minute)
		l.Close()
		if len(visits) < 3 {
			t.Errorf("in a minute the Region has tried %d times to tell the impostor", len(visits))
		}
		for len(visits) > 0 {
			if said := <-visits; said != "" {
				t.Errorf("the impostor was told: %.300q", said)
			}
		}
	})
}

// TestPortsSayNothingToStrangers: the port for other Regions used to name the node and its NATS server's version.
func TestPortsSayNothingToStrangers(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1", "eu-west-1") // on real ports: in a bubble, NATS takes everybody for its own process
	c.Ready()
	own, _ := c.File.Node(west)
	says := func() string {
		conn := must(c.Network.DialContext(t.Context(), "tcp", own.NATS))(t)
		defer conn.Close()
		_, _ = io.WriteString(conn, "PING\r\n") // the server ends the connection at that
		said, _ := io.ReadAll(conn)
		return string(said)
	}
	c.Eventually("the port is silent", func() bool { return says() == "" })
	c.Stop(west)
	c.Start(west)
	if said := says(); said != "" {
		t.Errorf("right after a start the port says %.60q", said)
	}
	c.Ready()
	id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
	ok(t, copyWest(t, c.Client(east), id))
	c.Eventually("the replica arrives", func() bool {
		_, err := c.Client(west).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id})
		return err == nil
	})
}

// impostor plays a NATS server that accepts every client. It reports the messages that clients send in clear.
func impostor(l net.Listener, visits chan<- string) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			io.WriteString(conn, `INFO {"server_id":"x","version":"2.15.0","proto":1,"headers":true,"max_payload":1048576,"nonce":"abcdefghijk"}`+"\r\n")
			var said []byte
			for b := make([]byte, 64<<10); ; {
				n, err := conn.Read(b)
				said = append(said, b[:n]...)
				switch {
				case bytes.Contains(said, []byte("PUB mr.v1.")):
					visits <- string(said)
					return
				case err != nil || said[0] == 0x16: // a record of TLS, which it cannot answer
					visits <- ""
					return
				case bytes.Contains(b[:n], []byte("PING\r\n")):
					io.WriteString(conn, "PONG\r\n")
				}
			}
		}()
	}
}
