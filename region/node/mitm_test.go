package node_test

import (
	"bufio"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// TestManInTheMiddle proxies every connection between nodes, within and across Regions, and
// corrupts, repeats, reorders, drops and truncates TLS records. Connections may break, but every
// request must succeed and all nodes must converge.
func TestManInTheMiddle(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		var m mitmProxy
		c := nodetest.NewWith(t, func(c *node.Config) {
			// Move the nodes to other ports, and put the proxy on their advertised addresses.
			behind := must(c.Machine.Network.Listen("127.0.0.1:0"))(t)
			m.proxy(t, c.Machine.Network, c.Internal, behind.Addr().String())
			c.Internal = aliasedListener{behind, c.Internal.Addr()}
			l, free := must(c.Machine.Network.Listen(c.Node.NATS))(t), must(c.Machine.Network.Listen("127.0.0.1:0"))(t)
			c.Node.NATS = free.Addr().String()
			free.Close()
			m.proxy(t, c.Machine.Network, l, c.Node.NATS)
		}, 3, "us-east-1", "eu-west-1")
		c.Ready()
		c.AwaitFeatureLevel()
		withRetries := func(o *kms.Options) { o.RetryMaxAttempts = 20 }
		client := c.Client(eastNode)
		var ids []*string
		for range 10 {
			id := must(client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)}, withRetries))(t).KeyMetadata.KeyId
			must(client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: new("eu-west-1")}, withRetries))(t)
			ids = append(ids, id)
			time.Sleep(time.Second)
		}
		time.Sleep(30 * time.Second)
		for _, id := range ids {
			remote, err := c.Client("eu-west-1/2").DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id}, withRetries)
			if err != nil || remote.KeyMetadata.KeyState != types.KeyStateEnabled {
				t.Errorf("a replica: %+v, %v", remote, err)
			}
		}
		for _, r := range c.File.Regions {
			c.Eventually("all nodes of "+r.Name+" have the same state", func() bool {
				first := c.Nodes[r.Nodes[0].Name].Status()
				return !slices.ContainsFunc(r.Nodes, func(n layout.Node) bool {
					s := c.Nodes[n.Name].Status()
					return s.Seq != first.Seq || s.Digest != first.Digest || s.Chain != first.Chain
				})
			})
		}
		if m.tampered.Load() < 20 {
			t.Errorf("the proxy tampered with only %d records", m.tampered.Load())
		}
	})
}

// aliasedListener is a listener that reports another address than the one it is bound to.
type aliasedListener struct {
	net.Listener
	known net.Addr
}

func (l aliasedListener) Addr() net.Addr { return l.known }

// mitmProxy tampers with whole TLS records, which it cannot decrypt.
type mitmProxy struct{ tampered atomic.Int64 }

// proxy forwards the connections accepted on l to the address to.
func (m *mitmProxy) proxy(t *testing.T, n network.Network, l net.Listener, to string) {
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := n.DialContext(t.Context(), "tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			go m.copyRecords(far, bufio.NewReader(near), near)
			go m.copyRecords(near, bufio.NewReader(far), far)
		}
	}()
}

// copyRecords forwards TLS records in one direction, and tampers with one after 30 to 199 records.
func (m *mitmProxy) copyRecords(to net.Conn, from *bufio.Reader, end io.Closer) {
	defer to.Close()
	defer end.Close()
	if start, err := from.Peek(4); err == nil && string(start) == "INFO" { // NATS may send a plaintext INFO line before TLS
		line, _ := from.ReadBytes('\n')
		_, _ = to.Write(line)
	}
	var held []byte
	for left := 30 + rand.IntN(170); ; left-- {
		record := make([]byte, 5, 1<<10)
		if _, err := io.ReadFull(from, record); err != nil {
			return
		}
		record = append(record, make([]byte, binary.BigEndian.Uint16(record[3:]))...)
		if _, err := io.ReadFull(from, record[5:]); err != nil {
			return
		}
		out := record
		if left == 0 {
			switch []string{"change", "repeat", "swap", "withhold", "cut off"}[m.tampered.Add(1)%5] {
			case "change":
				record[5+rand.IntN(len(record)-5)] ^= 1
			case "repeat":
				out = append(record[:len(record):len(record)], record...)
			case "swap":
				held, out = record, nil
			case "withhold":
				out = nil
			case "cut off":
				_, _ = to.Write(record[:len(record)/2])
				return
			}
		} else if held != nil {
			out, held = append(record[:len(record):len(record)], held...), nil
		}
		if _, err := to.Write(out); err != nil {
			return
		}
	}
}
