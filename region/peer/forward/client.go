package forward

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
)

// Limits on a forwarded request.
const (
	MaxResponse = 4 << 20 // bytes
	maxWait     = time.Minute
)

// RequestIDHeader carries the request ID assigned by the node that first received the request.
const RequestIDHeader = "X-Meridian-Request-Id"

// SourceHeader carries the client's address as seen by the forwarding node or gateway. It is
// trusted only on the internal port.
const SourceHeader = "X-Meridian-Source"

// URL paths of the RPCs between nodes.
const (
	pathPosition     = "/internal/position"
	pathClock        = "/internal/clock"
	pathMemberStatus = "/internal/standing"
	pathUses         = "/internal/uses"
	pathCheckDisk    = "/internal/check-disk"
	pathInvite       = "/internal/invite"
	pathReach        = "/internal/reach"
)

// Call is a client request to forward, exactly as it was received.
type Call struct {
	Host      string
	Query     string // raw query string
	Header    http.Header
	Body      []byte
	RequestID string
	Source    string // client address; empty if unknown
	Injected  string // see kmsapi.Call.Injected
}

// Response is another node's response to a forwarded request.
type Response = httpserver.Response

// Position is a ReadIndex result: the leader's term and an upper bound on the log records that any
// client can have seen.
type Position struct {
	Term uint64 `json:"term"`
	Seq  uint64 `json:"seq"`
}

// MemberStatus describes a node's state as a member of its Region's Raft group.
type MemberStatus struct {
	ID      string `json:"id"`      // Raft server ID
	Last    uint64 `json:"last"`    // index of the last Raft entry on disk
	Joining bool   `json:"joining"` // the node has not yet persisted that it has joined
	Level   uint32 `json:"level"`   // highest feature level its binary supports; 0 means the first
	// ShreddedSeq is the log record up to which the node has completed crypto-shredding: it can no
	// longer decrypt key material deleted at or before that record.
	ShreddedSeq uint64 `json:"destroyed"`
	// Listed has the IDs of the Region's nodes in this node's cluster.json, separated by spaces. It is
	// read after Destroyed.
	Listed string `json:"listed,omitempty"`
	// Audit is the head of the node's audit log. It is zero if there is none.
	Audit audit.Head `json:"audit,omitzero"`
}

// Client sends requests to other nodes of the Region. It is safe for concurrent use.
type Client struct {
	port  *Port
	mu    sync.Mutex
	pools map[poolKey]*ConnPool // nil after Close
}

// poolKey selects a connection pool. The requests for a node's clocks have their own, because writes can depend on
// them: other requests close their connection when they time out, and a slow link may allow no new one.
// [Client.Invite] shares that pool, because it must work on slow links too.
type poolKey struct {
	addr   string
	clocks bool
}

// NewClient returns a Client that dials through port.
func NewClient(port *Port) *Client { return &Client{port: port, pools: map[poolKey]*ConnPool{}} }

// Close closes idle connections. Connections in use close when their request finishes.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pool := range c.pools {
		pool.Close()
	}
	c.pools = nil
}

// Forward sends call to the node at addr, preserving its signed headers and body. After an error,
// the request may or may not have been executed.
func (c *Client) Forward(ctx context.Context, addr string, call Call) (*Response, error) {
	received := inject.From(ctx)
	directive := inject.Directive{
		Effect: call.Injected,
		Via:    received.Via,
		Ticket: received.Ticket,
		Nonce:  received.Nonce,
	}
	extra := http.Header{RequestIDHeader: directive.Header(call.RequestID)}
	trace.Inject(ctx, extra)
	r := &http.Request{
		Method:     http.MethodPost,
		URL:        &url.URL{Path: "/", RawQuery: call.Query},
		Host:       call.Host,
		Header:     call.Header,
		RemoteAddr: call.Source,
	}
	return c.roundTrip(ctx, addr, r, call.Body, extra)
}

// Position requests a read index from the node at addr, which must be the leader.
func (c *Client) Position(ctx context.Context, addr string) (Position, error) {
	return get[Position](ctx, c, addr, pathPosition)
}

// Clock returns the clock of the node at addr, in Unix milliseconds.
func (c *Client) Clock(ctx context.Context, addr string) (int64, error) {
	return get[int64](ctx, c, addr, pathClock)
}

// MemberStatus returns the Raft membership status of the node at addr.
func (c *Client) MemberStatus(ctx context.Context, addr string) (MemberStatus, error) {
	return get[MemberStatus](ctx, c, addr, pathMemberStatus)
}

// ReportUses sends up to keyengine.MaxUses key usage reports to the leader at addr.
func (c *Client) ReportUses(ctx context.Context, addr string, uses []keyengine.Use) error {
	r := &http.Request{Method: http.MethodPost, URL: &url.URL{Path: pathUses}, Host: addr}
	resp, err := c.roundTrip(ctx, addr, r, writeUses(uses), nil)
	if err != nil {
		return err
	}
	if resp.Status != http.StatusNoContent {
		return fmt.Errorf("report uses: %s", bytes.TrimSpace(resp.Body))
	}
	return nil
}

// CheckDisk returns an error unless the node at addr responds, and its disks are fast enough for a Raft
// election.
func (c *Client) CheckDisk(ctx context.Context, addr string) error {
	r := &http.Request{Method: http.MethodPost, URL: &url.URL{Path: pathCheckDisk}, Host: addr}
	resp, err := c.roundTrip(ctx, addr, r, nil, nil)
	if err != nil {
		return err
	}
	if resp.Status != http.StatusNoContent {
		return fmt.Errorf("check disk: %s", bytes.TrimSpace(resp.Body))
	}
	return nil
}

// Invite asks the node at addr to replace the leader of term, if its own links are fast enough.
func (c *Client) Invite(ctx context.Context, addr string, term uint64) error {
	target := &url.URL{Path: pathInvite, RawQuery: strconv.FormatUint(term, 10)}
	r := &http.Request{Method: http.MethodPost, URL: target, Host: addr}
	resp, err := c.roundTrip(ctx, addr, r, nil, nil)
	if err != nil {
		return err
	}
	if resp.Status != http.StatusNoContent {
		return fmt.Errorf("invite: %s", bytes.TrimSpace(resp.Body))
	}
	return nil
}

// Reach returns the number of other Regions with which the node at addr could replicate as the leader.
func (c *Client) Reach(ctx context.Context, addr string) (int, error) {
	return get[int](ctx, c, addr, pathReach)
}

func get[T any](ctx context.Context, c *Client, addr, target string) (v T, err error) {
	path, query, _ := strings.Cut(target, "?")
	r := &http.Request{Method: http.MethodGet, URL: &url.URL{Path: path, RawQuery: query}, Host: addr}
	resp, err := c.roundTrip(ctx, addr, r, nil, nil)
	if err != nil {
		return v, err
	}
	if resp.Status != http.StatusOK {
		return v, fmt.Errorf("GET %s: %s", path, bytes.TrimSpace(resp.Body))
	}
	if err := json.Unmarshal(resp.Body, &v); err != nil {
		return v, fmt.Errorf("GET %s: decode response: %w", path, err)
	}
	return v, nil
}

// roundTrip sends a request to the node at addr and reads the whole response.
func (c *Client) roundTrip(
	ctx context.Context, addr string, r *http.Request, body []byte, extra http.Header,
) (*Response, error) {
	key := poolKey{addr: addr, clocks: r.URL.Path == pathClock || r.URL.Path == pathInvite}
	c.mu.Lock()
	pool := c.pools[key]
	if pool == nil && c.pools != nil {
		pool = c.port.PoolTo(addr)
		if key.clocks {
			pool.dialTimeout = 2 * helloTimeout // enough for every handshake that the peer accepts
		}
		c.pools[key] = pool
	}
	c.mu.Unlock()
	if pool == nil {
		return nil, fmt.Errorf("forward: %w", net.ErrClosed)
	}
	a := &Response{Header: http.Header{}}
	if _, err := pool.Exchange(ctx, maxWait, r, body, extra, a); err != nil {
		return nil, fmt.Errorf("forward: %w", err)
	}
	return a, nil
}
