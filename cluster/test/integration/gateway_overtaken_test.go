package integration_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// lateWrites is a gateway with real nodes, on a network that can hold a request until after its client has left.
type lateWrites struct {
	*nodetest.Cluster
	t   *testing.T
	kms *kms.Client
	key *string

	mu      sync.Mutex
	holding bool
	held    *holdingConn
	unsent  []byte
}

type holdingNetwork struct {
	network.Network
	f *lateWrites
}

func (n holdingNetwork) DialContext(ctx context.Context, protocol, addr string) (net.Conn, error) {
	conn, err := n.Network.DialContext(ctx, protocol, addr)
	if err != nil {
		return nil, err
	}
	return &holdingConn{conn, n.f}, nil
}

type holdingConn struct {
	net.Conn
	f *lateWrites
}

func (c *holdingConn) Write(b []byte) (int, error) {
	const closeAlert, handshake = 30, 3000 // upper bounds on the sizes of these TLS records
	c.f.mu.Lock()
	if c.f.holding && len(b) > handshake {
		c.f.holding = false
		c.f.held = c
	}
	isHeld := c.f.held == c
	if isHeld && len(b) > closeAlert {
		c.f.unsent = append(c.f.unsent, b...)
	}
	c.f.mu.Unlock()
	if isHeld {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *holdingConn) Close() error {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	if c.f.held == c {
		return nil
	}
	return c.Conn.Close()
}

func withLateWrites(t *testing.T, regions []string, test func(*testing.T, *lateWrites)) {
	synctest.Test(t, func(t *testing.T) {
		f := &lateWrites{Cluster: nodetest.New(t, 3, regions...), t: t}
		f.Ready()
		f.AwaitFeatureLevel()
		file := f.File
		gw := gateway.New(gateway.Config{
			File: &file, Dir: f.Dir, Network: holdingNetwork{f.Network, f}, Log: nodetest.Log(t),
		})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- gw.Run(ctx) }()
		defer func() { stop(); kmstest.OK(t, <-ended) }()
		time.Sleep(time.Second) // until the gateway has probed the nodes

		f.kms = kms.NewFromConfig(f.Config(firstRegion+"/1", f.Caller), func(o *kms.Options) {
			o.BaseEndpoint = new("http://" + file.Addr(file.Port))
			o.Retryer = aws.NopRetryer{}
		})
		f.key = f.createKey()
		test(t, f)
	})
}

func (w *lateWrites) createKey() *string {
	created, err := w.kms.CreateKey(w.t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
	kmstest.OK(w.t, err)
	return created.KeyMetadata.KeyId
}

// shortTimeout returns the context of a client that gives up after 300 ms.
func (w *lateWrites) shortTimeout() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), 300*time.Millisecond)
	w.t.Cleanup(cancel)
	return ctx
}

// giveUpWrite sends a write that the network holds. Its description is so long that it gets its own connection.
func (w *lateWrites) giveUpWrite() {
	w.mu.Lock()
	w.holding = true
	w.unsent = nil
	w.mu.Unlock()
	in := &kms.UpdateKeyDescriptionInput{KeyId: w.key, Description: new(strings.Repeat("x", 8192))}
	if _, err := w.kms.UpdateKeyDescription(w.shortTimeout(), in); !errors.Is(err, context.DeadlineExceeded) {
		w.t.Fatalf("the held write returned %v, want a timeout", err)
	}
	synctest.Wait()
}

// deliver lets the held write reach its node, and reports whether it took effect.
func (w *lateWrites) deliver() bool {
	w.mu.Lock()
	conn, unsent := w.held.Conn, w.unsent
	w.mu.Unlock()
	defer conn.Close()
	kmstest.OK(w.t, conn.SetWriteDeadline(time.Time{}))
	_, err := conn.Write(unsent)
	kmstest.OK(w.t, err)
	time.Sleep(2 * time.Second)
	return *w.describe().Description != ""
}

func (w *lateWrites) describe() *types.KeyMetadata {
	described, err := w.kms.DescribeKey(w.t.Context(), &kms.DescribeKeyInput{KeyId: w.key})
	kmstest.OK(w.t, err)
	return described.KeyMetadata
}

func TestOvertakenWriteHasNoEffect(t *testing.T) {
	sizetest.Slow(t)
	for name, overtake := range map[string]func(*lateWrites){
		"by a write": func(w *lateWrites) { w.createKey() },
		"by a rejected write": func(w *lateWrites) {
			if _, err := w.kms.CancelKeyDeletion(w.t.Context(), &kms.CancelKeyDeletionInput{KeyId: w.key}); err == nil {
				w.t.Fatal("CancelKeyDeletion succeeded")
			}
		},
		"under an earlier leader": func(w *lateWrites) {
			w.createKey()
			w.Faults(fault.Rule{Kind: fault.Partition, A: w.Leader(firstRegion), B: firstRegion})
			time.Sleep(3 * time.Second)
			w.Faults()
			time.Sleep(3 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLateWrites(t, []string{firstRegion}, func(t *testing.T, w *lateWrites) {
				for range 3 { // the gateway moves on to another node
					w.giveUpWrite()
					overtake(w)
					if tookEffect := w.deliver(); tookEffect {
						t.Fatal("the write took effect after a later one")
					}
				}
			})
		})
	}
}

func TestLateWriteTakesEffectUnlessOvertaken(t *testing.T) {
	withLateWrites(t, []string{firstRegion}, func(t *testing.T, w *lateWrites) {
		w.giveUpWrite()
		w.describe()
		time.Sleep(3 * time.Second)
		if tookEffect := w.deliver(); !tookEffect {
			t.Error("the write was refused, although only a read and probes came after it")
		}
	})
}

// EnableKey times out while the leader waits for a follower's read lease to end. ReplicateKey checks the key's state
// before it proposes anything, and must not be rejected for a state that EnableKey then changes.
func TestRejectionWaitsForAbandonedWrite(t *testing.T) {
	sizetest.Slow(t)
	withLateWrites(t, []string{firstRegion, "eu-west-1"}, func(t *testing.T, w *lateWrites) {
		_, err := w.kms.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: w.key})
		kmstest.OK(t, err)
		leader := w.Leader(firstRegion)
		follower := firstRegion + "/1"
		if follower == leader {
			follower = firstRegion + "/2"
		}
		w.Faults(fault.Rule{Kind: fault.Partition, A: follower, B: firstRegion})
		defer w.Faults()

		client := w.Client(leader)
		if _, err := client.EnableKey(w.shortTimeout(), &kms.EnableKeyInput{KeyId: w.key}); err == nil {
			t.Fatal("EnableKey did not wait for the lease")
		}
		_, err = client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: w.key, ReplicaRegion: new("eu-west-1")})
		kmstest.OK(t, err)
	})
}

func TestTimeoutsCostOtherClientsNothing(t *testing.T) {
	sizetest.Slow(t)
	withLateWrites(t, []string{firstRegion, "eu-west-1"}, func(t *testing.T, w *lateWrites) {
		w.Faults(fault.Rule{Kind: fault.Delay, A: firstRegion, B: "eu-west-1", Latency: 400 * time.Millisecond})
		defer w.Faults()
		replicate := func(ctx context.Context, key *string) error {
			_, err := w.kms.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: new("eu-west-1")})
			return err
		}
		virtualTime := func() time.Duration {
			began := time.Now()
			kmstest.OK(t, replicate(t.Context(), w.createKey()))
			return time.Since(began).Round(100 * time.Millisecond)
		}
		alone := virtualTime()
		time.Sleep(5 * time.Second)

		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() {
			for range 10 {
				if err := replicate(w.shortTimeout(), w.key); err == nil {
					t.Error("the impatient client's write did not time out")
				}
			}
		})
		if got := virtualTime(); got > alone {
			t.Errorf("beside an impatient client, ReplicateKey took %v, and alone %v", got, alone)
		}
	})
}
