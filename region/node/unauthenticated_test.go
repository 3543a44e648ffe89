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
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// These are regression tests for attacks by a local user who has no credentials and knows only the
// information that nodes publish.

// unauthenticatedDialer returns a dialer that connects to a node's internal port without TLS and
// sends the hello for the given stream kind.
func unauthenticatedDialer(c *nodetest.Cluster, node string, kind byte) func(context.Context, string, string) (net.Conn, error) {
	c.T.Helper()
	n, _ := c.File.Node(node)
	_, info := getProbe(c, node, "info")
	hello := canonical.Marshal(forward.Hello{Version: forward.Version, Cluster: info["clusterId"].(string), Region: info["region"].(string), Node: node})
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := c.Network.DialContext(ctx, "tcp", n.Internal)
		if err == nil {
			_, err = conn.Write(append(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(hello))), hello...))
		}
		return conn, err
	}
}

// unauthenticatedRaft is a raft.StreamLayer that connects without a certificate.
type unauthenticatedRaft struct {
	net.Listener
	dial func(context.Context, string, string) (net.Conn, error)
}

func (r unauthenticatedRaft) Dial(_ raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return r.dial(context.Background(), "", "")
}

// TestAttackForgedAppendEntries checks that a node rejects an unauthenticated AppendEntries with a
// higher term, which could otherwise write any policy or key to its log.
func TestAttackForgedAppendEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		before := c.Nodes[eastNode].Status()
		transport := raft.NewNetworkTransport(unauthenticatedRaft{must(c.Network.Listen("127.0.0.1:0"))(t), unauthenticatedDialer(c, eastNode, 'R')}, 1, 2*time.Second, io.Discard)
		defer transport.Close()
		var resp raft.AppendEntriesResponse
		err := transport.AppendEntries(raft.ServerID(before.ID), "x", &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(before.ID), Addr: []byte("x")},
			Term:      before.Term + 100,
		}, &resp)
		if after := c.Nodes[eastNode].Status(); err == nil || after.Term != before.Term {
			t.Errorf("unauthenticated AppendEntries returned %+v (%v) and changed term %d to %d", resp, err, before.Term, after.Term)
		}
	})
}

// TestAttackForgedSourceIP poses as a forwarding node to claim a source IP that the key policy
// allows. Such a request would bypass both the policy and the audit log.
func TestAttackForgedSourceIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		key := create(c, kms.CreateKeyInput{BypassPolicyLockoutSafetyCheck: true, Policy: new(`{"Version": "2012-10-17", "Statement": [{
			"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*", "Condition": {"IpAddress": {"aws:SourceIp": "10.1.2.3"}}}]}`)})
		n, _ := c.File.Node(eastNode)
		for route, dial := range map[string]func(context.Context, string, string) (net.Conn, error){
			"over the nodes' own port": unauthenticatedDialer(c, eastNode, 'F'), "over the port for callers": c.Network.DialContext,
		} {
			r := signed(t, c.Caller, n, "DescribeKey", `{"KeyId": "`+*key.KeyId+`"}`)
			r.Header.Set("x-meridian-source", "10.1.2.3")
			r.Header.Set("x-meridian-request-id", "5a3f1f4e-0f0b-4b5e-9d0e-0d6f3c1b2a39")
			resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
			if err != nil {
				continue // expected: the node drops unauthenticated connections
			}
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				t.Errorf("%s: the forged request succeeded", route)
			}
		}
	})
}

// TestAttackNATSImpostor runs a fake NATS server on a stopped node's address, and checks that the
// other Region sends it no plaintext messages, which would expose key policies, tags and caller
// names.
func TestAttackNATSImpostor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		c.AwaitFeatureLevel()
		c.Stop(westNode)
		dead, _ := c.File.Node(westNode)
		l := must(c.Network.Listen(dead.NATS))(t)
		visits := make(chan string, 1000)
		go impostor(l, visits)
		id := create(c, kms.CreateKeyInput{MultiRegion: new(true), Tags: []types.Tag{{TagKey: new("secret"), TagValue: new("in-clear")}}}).KeyId
		ok(t, replicateToWest(t, c.Client(eastNode), id))
		time.Sleep(time.Minute)
		l.Close()
		if len(visits) < 3 {
			t.Errorf("the Region made only %d connection attempts in a minute", len(visits))
		}
		for len(visits) > 0 {
			if output := <-visits; output != "" {
				t.Errorf("the impostor received plaintext: %.300q", output)
			}
		}
	})
}

// TestNATSPortSendsNoGreeting checks that the NATS port does not reveal the node's name or the
// server version before the TLS handshake.
func TestNATSPortSendsNoGreeting(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1", "eu-west-1") // real sockets, because NATS treats in-memory connections as in-process
	c.Ready()
	own, _ := c.File.Node(westNode)
	greeting := func() string {
		conn := must(c.Network.DialContext(t.Context(), "tcp", own.NATS))(t)
		defer conn.Close()
		_, _ = io.WriteString(conn, "PING\r\n") // makes the server close the connection
		output, _ := io.ReadAll(conn)
		return string(output)
	}
	c.Eventually("the port is silent", func() bool { return greeting() == "" })
	c.Stop(westNode)
	c.Start(westNode)
	if output := greeting(); output != "" {
		t.Errorf("right after a restart the port sent %.60q", output)
	}
	c.Ready()
	id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
	ok(t, replicateToWest(t, c.Client(eastNode), id))
	c.Eventually("the replica arrives", func() bool {
		_, err := c.Client(westNode).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id})
		return err == nil
	})
}

// impostor runs a fake NATS server that accepts every client. For each connection it sends the
// plaintext that the client published, or "" if there was none, to visits.
func impostor(l net.Listener, visits chan<- string) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			io.WriteString(conn, `INFO {"server_id":"x","version":"2.15.0","proto":1,"headers":true,"max_payload":1048576,"nonce":"abcdefghijk"}`+"\r\n")
			var output []byte
			for b := make([]byte, 64<<10); ; {
				n, err := conn.Read(b)
				output = append(output, b[:n]...)
				switch {
				case bytes.Contains(output, []byte("PUB mr.v1.")):
					visits <- string(output)
					return
				case err != nil || output[0] == 0x16: // 0x16 starts a TLS handshake record
					visits <- ""
					return
				case bytes.Contains(b[:n], []byte("PING\r\n")):
					io.WriteString(conn, "PONG\r\n")
				}
			}
		}()
	}
}
