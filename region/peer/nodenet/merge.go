package nodenet

import (
	"errors"
	"net"
	"sync"
	"time"
)

// mergedListener accepts the connections of a node's listener in memory and of its TCP port. Unlike a
// relay from one to the other, it preserves the client's address, which policies can test.
type mergedListener struct {
	net.Listener // in memory
	conns        chan net.Conn
	closed       chan struct{}
	close        func() error
}

func merge(inMemory, tcp net.Listener) net.Listener {
	m := &mergedListener{Listener: inMemory, conns: make(chan net.Conn), closed: make(chan struct{})}
	var tasks sync.WaitGroup
	tasks.Go(func() { m.acceptFrom(inMemory) })
	tasks.Go(func() { m.acceptFrom(tcp) })
	m.close = sync.OnceValue(func() error {
		close(m.closed)
		err := errors.Join(inMemory.Close(), tcp.Close())
		tasks.Wait()
		return err
	})
	return m
}

func (m *mergedListener) acceptFrom(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			select {
			case <-m.closed:
				return
			case <-time.After(acceptRetryDelay):
				continue
			}
		}
		select {
		case m.conns <- conn:
		case <-m.closed:
			conn.Close()
			return
		}
	}
}

func (m *mergedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-m.conns:
		return conn, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *mergedListener) Close() error { return m.close() }
