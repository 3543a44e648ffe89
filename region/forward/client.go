package forward

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Limits of a forwarded call.
const (
	MaxAnswer = 4 << 20 // bytes
	maxWait   = time.Minute
)

// RequestIDHeader carries the request id that the entry node gave a call.
const RequestIDHeader = "X-Meridian-Request-Id"

// SourceHeader carries the address of the caller, as the entry node or the front door saw it. It counts on their connections alone.
const SourceHeader = "X-Meridian-Source"

// Paths of the calls between nodes.
const (
	pathPosition = "/internal/position"
	pathClock    = "/internal/clock"
	pathStanding = "/internal/standing"
	pathUses     = "/internal/uses"
)

// Call is a caller's request as it was received.
type Call struct {
	Host      string
	Query     string // as received
	Header    http.Header
	Body      []byte
	RequestID string
	Source    string // address of the caller; empty: it is not known
}

// Answer is what another node said to a call.
type Answer = httpserver.Answer

// Position is the newest record that a caller can have seen, as the leader of a term knows.
type Position struct {
	Term uint64 `json:"term"`
	Seq  uint64 `json:"seq"`
}

// MemberStatus is how a node takes part in its Region's log.
type MemberStatus struct {
	ID      string `json:"id"`      // in the log's membership
	Last    uint64 `json:"last"`    // newest entry on its disk
	Joining bool   `json:"joining"` // it has not written down yet that the Region counts on it
	Level   uint32 `json:"level"`   // the newest feature level that its program knows; 0: the first
	// Destroyed is the record up to which nothing that the Region erased can be opened with what the node has.
	Destroyed uint64 `json:"destroyed"`
	// Audit is where its record of calls ends; zero: it has none, or runs an older program.
	Audit audit.Head `json:"audit,omitzero"`
}

// Client makes calls to other nodes of the Region. It is safe for concurrent use.
type Client struct {
	port  *Port
	mu    sync.Mutex
	pools map[string]*ConnPool // by address; nil after Close
}

// NewClient returns a Client that dials through port.
func NewClient(port *Port) *Client { return &Client{port: port, pools: map[string]*ConnPool{}} }

// Close closes the connections that no call is on.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.pools {
		w.Close()
	}
	c.pools = nil
}

// Forward sends call to the node at addr, headers and body as they are: they are signed. An error
// means that the outcome is unknown.
func (c *Client) Forward(ctx context.Context, addr string, call Call) (*Answer, error) {
	more := http.Header{RequestIDHeader: {call.RequestID}}
	trace.Depart(ctx, more)
	return c.ask(ctx, addr, &http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: "/", RawQuery: call.Query}, Host: call.Host, Header: call.Header, RemoteAddr: call.Source,
	}, call.Body, more)
}

// Position asks the node at addr, which must lead, for the newest record that a caller can have seen.
func (c *Client) Position(ctx context.Context, addr string) (Position, error) {
	return get[Position](ctx, c, addr, pathPosition)
}

// Clock asks the node at addr for its wall clock, ms since 1970 UTC.
func (c *Client) Clock(ctx context.Context, addr string) (int64, error) {
	return get[int64](ctx, c, addr, pathClock)
}

// Standing asks the node at addr for its MemberStatus.
func (c *Client) Standing(ctx context.Context, addr string) (MemberStatus, error) {
	return get[MemberStatus](ctx, c, addr, pathStanding)
}

// ReportUses tells the node at addr, which must lead, about uses of keys: at most keyengine.MaxUses.
func (c *Client) ReportUses(ctx context.Context, addr string, uses []keyengine.Use) error {
	answer, err := c.ask(ctx, addr, &http.Request{Method: http.MethodPost, URL: &url.URL{Path: pathUses}, Host: addr}, writeUses(uses), nil)
	if err != nil {
		return err
	}
	if answer.Status != http.StatusNoContent {
		return fmt.Errorf("report uses: %s", bytes.TrimSpace(answer.Body))
	}
	return nil
}

func get[T any](ctx context.Context, c *Client, addr, path string) (v T, err error) {
	answer, err := c.ask(ctx, addr, &http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}, Host: addr}, nil, nil)
	if err != nil {
		return v, err
	}
	if answer.Status != http.StatusOK {
		return v, fmt.Errorf("ask %s: %s", path, bytes.TrimSpace(answer.Body))
	}
	if err := json.Unmarshal(answer.Body, &v); err != nil {
		return v, fmt.Errorf("ask %s: %w", path, err)
	}
	return v, nil
}

// ask sends a request to the node at addr.
func (c *Client) ask(ctx context.Context, addr string, r *http.Request, body []byte, more http.Header) (*Answer, error) {
	c.mu.Lock()
	w := c.pools[addr]
	if w == nil && c.pools != nil {
		w = c.port.PoolTo(addr)
		c.pools[addr] = w
	}
	c.mu.Unlock()
	if w == nil {
		return nil, fmt.Errorf("forward: %w", net.ErrClosed)
	}
	a := &Answer{Header: http.Header{}}
	if _, err := w.Exchange(ctx, maxWait, r, body, more, a); err != nil {
		return nil, fmt.Errorf("forward: %w", err)
	}
	return a, nil
}
