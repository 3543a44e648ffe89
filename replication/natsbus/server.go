package natsbus

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/meridian-kms/meridian/replication"
)

// Limits of a server.
const (
	maxPayload   = 1 << 20
	pingInterval = 20 * time.Second
	maxPings     = int(slowestTrip / pingInterval) // that are not answered: the link may be slow
	readyWithin  = 10 * time.Second
	maxClients   = 256
)

// User is a Region that may log in.
type User struct {
	Region string
	NKey   string // public user key
}

// ServerConfig is what a Server is made of.
type ServerConfig struct {
	Node   string      // name of the node, for logs
	Region string      // whose node it is
	Addr   string      // host:port to listen on; port 0 asks the kernel
	Users  []User      // the Regions of the cluster
	TLS    *tls.Config // by which other processes come in; nil: in plain
	Silent bool        // the port says nothing before TLS; programs below feature level 14 wait for its first word
	Logger *slog.Logger
	// Listener is the port, where that is not the operating system's; nil: the server opens Addr. StartServer takes it over.
	Listener net.Listener
}

// Server is one node's NATS server.
type Server struct {
	nats   *server.Server
	region string
	local  string // password of the in-process user
	log    *serverLog
	port   net.Listener // nil: the server's own
	config ServerConfig

	// One goroutine at a time changes the server's settings or the node's own connection: a change ends a connection that is logging in.
	turn   chan struct{}
	own    *nats.Conn
	closed chan struct{} // when own has ended
	ended  bool
}

const localUser = "leader"

// StartServer starts a node's server and returns when it listens.
func StartServer(c ServerConfig) (*Server, error) {
	s := &Server{region: c.Region, local: rand.Text(), log: newServerLog(c.Logger), port: c.Listener, config: c, turn: make(chan struct{}, 1)}
	o, err := s.options(c)
	if err == nil {
		s.nats, err = server.NewServer(o)
	}
	if err != nil {
		return nil, fmt.Errorf("nats server: %w", err)
	}
	s.nats.SetLoggerV2(s.log, false, false, false)
	s.nats.Start()
	go s.conn() // now, and not when the node leads: a silent server lets it wait for 50 ms (createClientEx of nats-server)
	if s.port != nil {
		go s.accept()
		return s, nil
	}
	if err := s.ready(); err != nil {
		s.Close()
		return nil, fmt.Errorf("nats server: listen on %s: %w", c.Addr, err)
	}
	return s, nil
}

// lock waits for the turn, and returns what ends it. It is no mutex, for that would stop virtual time while a connection waits.
func (s *Server) lock() (unlock func()) {
	s.turn <- struct{}{}
	return func() { <-s.turn }
}

// conn returns the node's own connection, and makes it if there is none.
func (s *Server) conn() (*nats.Conn, error) {
	defer s.lock()()
	if s.ended {
		return nil, net.ErrClosed
	}
	if s.own == nil || s.own.IsClosed() {
		closed := make(chan struct{})
		own, err := nats.Connect("nats://in-process", nats.InProcessServer(s.nats), nats.UserInfo(localUser, s.local), nats.Name("leader"),
			nats.Timeout(readyWithin), nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { close(closed) }),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { s.log.Errorf("%v", err) }))
		if err != nil {
			return nil, err
		}
		s.own, s.closed = own, closed
	}
	return s.own, nil
}

// accept brings the server the connections of a port that is not its own, until that is closed.
func (s *Server) accept() {
	for {
		visitor, err := s.port.Accept()
		if err != nil {
			return
		}
		conn, err := s.nats.InProcessConn()
		if err != nil {
			visitor.Close()
			continue
		}
		for _, way := range [][2]net.Conn{{visitor, conn}, {conn, visitor}} {
			go func() {
				_, _ = io.Copy(way[1], way[0]) // either side may end it
				visitor.Close()
				conn.Close()
			}()
		}
	}
}

// SetUsers changes who may log in. Connections of others end. One goroutine calls it at a time.
func (s *Server) SetUsers(users []User) error {
	if slices.Equal(users, s.config.Users) {
		return nil
	}
	next := s.config
	next.Users = users
	return s.change(next)
}

// Silence has the port say nothing before TLS from now on. One goroutine calls it or SetUsers at a time.
func (s *Server) Silence() error {
	if s.config.Silent {
		return nil
	}
	next := s.config
	next.Silent = true
	return s.change(next)
}

func (s *Server) change(next ServerConfig) error {
	defer s.lock()()
	o, err := s.options(next)
	if err == nil {
		err = s.nats.ReloadOptions(o)
	}
	if err != nil {
		return fmt.Errorf("nats server: %w", err)
	}
	s.config = next
	return nil
}

// ready waits until the server listens. Where it cannot, it has said so by now.
func (s *Server) ready() error {
	select {
	case err := <-s.log.fatal:
		return err
	default:
	}
	if !s.nats.ReadyForConnections(readyWithin) || s.nats.Addr() == nil {
		return errors.New("not ready in time")
	}
	return nil
}

func (s *Server) options(c ServerConfig) (*server.Options, error) {
	host, text, err := net.SplitHostPort(c.Addr)
	if err != nil {
		return nil, err
	}
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("port of %q: %w", c.Addr, err)
	}
	port := int(number)
	if port == 0 {
		port = server.RANDOM_PORT
	}
	o := &server.Options{
		ServerName: c.Node, Host: host, Port: port, DontListen: c.Listener != nil,
		NoSigs: true, NoSystemAccount: true,
		MaxPayload: maxPayload, MaxConn: maxClients, MaxSubs: maxClients * 8,
		MaxControlLine: 1024, AuthTimeout: slowestTrip.Seconds(),
		PingInterval: pingInterval, MaxPingsOut: maxPings, WriteDeadline: 2 * time.Second,
		DisableShortFirstPing: true, // a ping before the visitor's hello has come ends its connection
		TLSConfig:             c.TLS, TLSTimeout: slowestTrip.Seconds(), TLSHandshakeFirst: c.Silent && c.TLS != nil,
	}
	for _, u := range c.Users {
		o.Nkeys = append(o.Nkeys, &server.NkeyUser{Nkey: u.NKey, Permissions: visitor(u.Region)})
	}
	o.Users = []*server.User{{
		Username: localUser, Password: s.local, Permissions: leader(c.Region),
		AllowedConnectionTypes: map[string]struct{}{"IN_PROCESS": {}},
	}}
	return o, nil
}

// visitor is what another Region's leader may do here: ask in its own name, hear answers to itself.
func visitor(region string) *server.Permissions {
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: []string{"mr.v1.*.*." + region}},
		Subscribe: &server.SubjectPermission{Allow: []string{inbox(region) + ".>"}},
	}
}

// leader is what this Region's own leader may do here: hear questions to its Region and answer.
func leader(region string) *server.Permissions {
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: []string{"_INBOX.*.>"}},
		Subscribe: &server.SubjectPermission{Allow: []string{questions(region)}},
	}
}

// Addr is where the server listens, host:port.
func (s *Server) Addr() string {
	if s.port != nil {
		return s.port.Addr().String()
	}
	return s.nats.Addr().String()
}

// Close ends every connection and waits for the server's goroutines.
func (s *Server) Close() {
	if s.port != nil {
		s.port.Close()
	}
	defer s.lock()()
	if s.ended = true; s.own != nil {
		s.own.Close()
		<-s.closed
	}
	s.nats.Shutdown()
	s.nats.WaitForShutdown()
}

// Subjects: mr.v1.<dst>.<kind>.<src>. Names of Regions and kinds have no dots.
func subject(dst string, kind replication.Kind, src string) string {
	return "mr.v1." + dst + "." + string(kind) + "." + src
}

func questions(region string) string { return "mr.v1." + region + ".*.*" }

func inbox(region string) string { return "_INBOX." + region }

// serverLog passes the NATS server's lines on and keeps the first fatal one, which the server
// expects to end the process.
type serverLog struct {
	log   *slog.Logger
	fatal chan error
}

func newServerLog(l *slog.Logger) *serverLog {
	if l == nil {
		l = slog.New(slog.DiscardHandler)
	}
	return &serverLog{log: l.With("part", "nats"), fatal: make(chan error, 1)}
}

// Noticef and the rest implement server.Logger.
func (l *serverLog) Noticef(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// Warnf implements server.Logger.
func (l *serverLog) Warnf(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// Errorf implements server.Logger.
func (l *serverLog) Errorf(format string, v ...any) { l.log.Warn(fmt.Sprintf(format, v...)) }

// Debugf implements server.Logger.
func (l *serverLog) Debugf(string, ...any) {}

// Tracef implements server.Logger.
func (l *serverLog) Tracef(string, ...any) {}

// Fatalf implements server.Logger.
func (l *serverLog) Fatalf(format string, v ...any) {
	err := fmt.Errorf(format, v...)
	l.log.Error(err.Error())
	select {
	case l.fatal <- err:
	default:
	}
}
