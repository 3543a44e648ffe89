package nodenet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// acceptRetryDelay is the pause after a failed accept, such as one that ran out of file descriptors.
const acceptRetryDelay = 100 * time.Millisecond

// Expose lets other processes reach the nodes until stop is called. The caller must be the only
// process that runs the cluster, because Expose replaces the socket of an earlier one.
func (s *Server) Expose() (stop func() error, err error) {
	l, remove, err := listenSocket(socketPath(s.nodes.dir))
	if err != nil {
		return nil, fmt.Errorf("create the socket for commands: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for {
			conn, err := l.Accept()
			switch {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				time.Sleep(acceptRetryDelay)
			default:
				tasks.Go(func() { s.relay(ctx, conn) })
			}
		}
	})
	return func() error {
		cancel()
		err := l.Close()
		tasks.Wait()
		return errors.Join(err, remove())
	}, nil
}

// listenSocket listens on a Unix socket at path. Socket paths are limited to about 100 bytes, and
// some container volumes cannot hold sockets, so it falls back to a private temporary directory and
// makes path a symbolic link.
func listenSocket(path string) (l net.Listener, remove func() error, err error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	l, directErr := net.Listen("unix", path)
	if directErr == nil {
		return l, func() error { return nil }, nil // Close unlinks the socket
	}
	for _, parent := range []string{os.TempDir(), "/tmp"} { // TMPDIR may be too long as well
		l, remove, err = listenThroughLink(parent, path)
		if err == nil {
			return l, remove, nil
		}
	}
	return nil, nil, errors.Join(directErr, err)
}

// listenThroughLink listens on a socket in a new directory under parent, and makes path a symbolic
// link to it. remove deletes the directory and the link.
func listenThroughLink(parent, path string) (l net.Listener, remove func() error, err error) {
	temp, err := os.MkdirTemp(parent, "meridian-socket-")
	if err != nil {
		return nil, nil, err
	}
	target := filepath.Join(temp, filepath.Base(path))
	l, err = net.Listen("unix", target)
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(temp))
	}
	if err := os.Symlink(target, path); err != nil {
		l.Close()
		return nil, nil, errors.Join(err, os.RemoveAll(temp))
	}
	remove = func() error {
		if err := os.RemoveAll(temp); err != nil {
			return err
		}
		return os.RemoveAll(path)
	}
	return l, remove, nil
}

// relay connects a client to the node that it names, until either side closes or ctx is done.
func (s *Server) relay(ctx context.Context, client net.Conn) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	in := bufio.NewReader(client)
	line, err := in.ReadSlice('\n') // the buffer size limits the line
	if err != nil {
		return
	}
	node, err := s.memory.DialContext(ctx, "tcp", strings.TrimSuffix(string(line), "\n"))
	if err != nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer client.Close()
		if _, err := client.Write([]byte{'\n'}); err == nil {
			_, _ = io.Copy(client, node) // an error ends the connection, like EOF
		}
	}()
	_, _ = io.Copy(node, in)
	node.Close()
	<-done
}

// Client is the network of a process that administers a cluster.
type Client struct {
	network.TCP
	nodes addresses
}

// NewClient returns a network that reaches the nodes of the cluster in dir through its socket while
// a [Server] exposes one, and with tcp otherwise.
func NewClient(dir layout.Dir, tcp net.Dialer) *Client {
	return &Client{TCP: network.TCP{Dialer: tcp}, nodes: addresses{dir: dir}}
}

// Attach returns a [Client] if the nodes of the cluster in dir are running in memory, and nil
// otherwise.
func Attach(dir layout.Dir) network.Network {
	conn, err := dialSocket(context.Background(), dir)
	if err != nil {
		return nil
	}
	conn.Close()
	return NewClient(dir, net.Dialer{})
}

func dialSocket(ctx context.Context, dir layout.Dir) (net.Conn, error) {
	path := socketPath(dir)
	if target, err := os.Readlink(path); err == nil {
		path = target
	}
	return new(net.Dialer).DialContext(ctx, "unix", path)
}

// DialContext implements network.Network. If addr belongs to a node whose ports exist only in the
// memory of the cluster's process, it connects through that process's Unix socket. Otherwise it uses
// TCP.
func (c *Client) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := dialSocket(ctx, c.nodes.dir)
	if err != nil { // no process has the nodes in memory
		return c.TCP.DialContext(ctx, network, addr)
	}
	node, ok := c.nodes.lookup(addr)
	if !ok {
		conn.Close()
		return c.TCP.DialContext(ctx, network, addr)
	}
	// Name the node, and wait for the one byte that confirms the connection to it.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	_, err = io.WriteString(conn, node+"\n")
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	canceled := !stop()
	switch {
	case canceled:
		err = ctx.Err()
	case err == nil:
		return conn, nil
	default:
		conn.Close()
		err = os.NewSyscallError("connect", syscall.ECONNREFUSED) // callers recognize a stopped node by this error
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s: %w", addr, err)}
}
