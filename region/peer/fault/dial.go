package fault

import (
	"context"
	"net"
	"time"
)

// Dialer wraps base so that its connections are subject to partitions and delays. It is meant for
// NATS, which handles drops and duplicates per message with [Layer.Fate].
func (l *Layer) Dialer(base Dial) Dial { return l.dialer(base, false) }

// RPCDialer is like Dialer, for RPC connections (Raft and forwarding). Drop and duplicate rules
// randomly reset the connection on a write, leaving the RPC's outcome unknown to the caller.
func (l *Layer) RPCDialer(base Dial) Dial { return l.dialer(base, true) }

func (l *Layer) dialer(base Dial, rpc bool) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		dst := (*l.names.Load())(addr)
		if dst == "" || dst == l.self {
			return base(ctx, network, addr)
		}
		if err := l.handshake(ctx, dst); err != nil {
			return nil, dialError(network, addr, err)
		}
		c, err := base(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		// If a partition started during the dial, block until it heals.
		if _, err := l.awaitHeal(ctx, dst); err != nil {
			c.Close()
			return nil, dialError(network, addr, err)
		}
		return newConn(l, c, dst, rpc), nil
	}
}

// handshake simulates the TCP handshake by waiting one round-trip time on the link.
func (l *Layer) handshake(ctx context.Context, dst string) error {
	k, err := l.awaitHeal(ctx, dst)
	if err != nil || k.clear() {
		return err
	}
	began := time.Now()
	out, in := l.sampleDelay(k.out), l.sampleDelay(k.in)
	for {
		s := l.current()
		k = s.link(l.self, dst)
		wait := k.out.limit(out) + k.in.limit(in) - time.Since(began)
		if wait <= 0 {
			break
		}
		waitAny(wait, s.replaced, ctx.Done(), nil, nil)
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	_, err = l.awaitHeal(ctx, dst)
	return err
}

// awaitHeal blocks until the link to dst is not partitioned.
func (l *Layer) awaitHeal(ctx context.Context, dst string) (link, error) {
	for {
		s := l.current()
		k := s.link(l.self, dst)
		if !k.partitioned {
			return k, nil
		}
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return k, ctx.Err()
		}
	}
}

// addr implements net.Addr for dial errors.
type addr struct{ network, s string }

func (a addr) Network() string { return a.network }
func (a addr) String() string  { return a.s }

func dialError(network, s string, err error) error {
	return &net.OpError{Op: "dial", Net: network, Addr: addr{network, s}, Err: err}
}
