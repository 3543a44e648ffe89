package natsbus

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"

	"github.com/meridian-kms/meridian/internal/fdlimit"
)

// accept proxies each connection from ServerConfig.Listener to the NATS server, until the listener is closed.
func (s *Server) accept(settings *tls.Config) {
	for {
		client, err := fdlimit.Accept(s.listener)
		if err != nil {
			return
		}
		go s.proxy(client, settings)
	}
}

// proxy connects client to the NATS server until either closes its end. It terminates TLS, unless settings is nil.
//
// NATS must not do the handshake. A reload writes to every client that has not logged in, and that write would wait
// for the handshake's mutex for as long as the link is slow or down. NATS's limits on the number of connections and on
// the time to log in still apply, because the in-process connection is opened first.
func (s *Server) proxy(client net.Conn, settings *tls.Config) {
	defer client.Close()
	server, err := s.nats.InProcessConn()
	if err != nil {
		return
	}
	defer server.Close()
	fromServer := bufio.NewReader(server)

	// Sending the INFO line before the handshake saves a round trip.
	info, err := fromServer.ReadSlice('\n')
	if err != nil {
		return
	}
	if _, err := client.Write(info); err != nil {
		return
	}

	stream := client
	if settings != nil {
		stream = tls.Server(client, settings)
	}
	var established atomic.Bool
	go func() {
		defer client.Close()
		defer server.Close()
		// Before the client has logged in, NATS sends nothing more, except to disconnect it.
		if _, err := fromServer.Peek(1); err == nil && established.Load() {
			_, _ = io.Copy(stream, fromServer) // an error or EOF in either direction closes both
		}
	}()

	if secure, ok := stream.(*tls.Conn); ok {
		if err := secure.Handshake(); err != nil {
			s.log.Warnf("TLS handshake: %v", err)
			return
		}
	}
	established.Store(true)
	_, _ = io.Copy(server, stream)
}
