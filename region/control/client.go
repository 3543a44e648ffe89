package control

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxAnswer bounds an answer, and one line of an answer of lines, in bytes.
const maxAnswer = 64 << 20 // a key ring grows with the keys that were deleted

// MaxShared bounds the files that every node reads, as they are sent to one, in bytes.
const MaxShared = 16 << 20

// Client commands one node.
type Client struct {
	http        *http.Client
	addr, token string
}

// Connect makes a client of the node with that name in the cluster of a folder, over a network; nil: TCP. The node need not run; asking it
// tells.
func Connect(over network.Network, d layout.Dir, name string) (*Client, error) {
	text, _ := os.ReadFile(d.ClusterFile()) // ReadCluster says what is wrong with it
	to := target{d, name, sha256.Sum256(text)}
	if c, ok := known.Load(to); ok {
		return c.(*Client), nil
	}
	file, err := layout.ReadCluster(d)
	if err != nil {
		return nil, err
	}
	node, ok := file.Node(name)
	if !ok {
		return nil, fmt.Errorf("the cluster has no node %s", name)
	}
	if len(file.Authority) == 0 {
		return connectPlain(d.Node(name))
	}
	self, err := trust.Load(d, file, trust.Name{Role: trust.Operator})
	if err != nil {
		return nil, err
	}
	if over == nil {
		over = &network.TCP{Dialer: net.Dialer{Timeout: dialTime}}
	}
	dial := self.Dialer(over.DialContext, func(string) string { return node.ID })
	c := &Client{addr: node.Internal, http: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return forward.DialAdmin(ctx, dial, file.ID, *node)
		},
		IdleConnTimeout: idleTimeout,
	}}}
	known.Store(to, c)
	return c, nil
}

// known has the clients of this process, by their targets. Some commands ask all nodes many times a second, and the
// handshake of a new connection takes longer than most answers.
var known sync.Map

// idleTimeout is how long a connection waits for the next question.
const idleTimeout = time.Second

// dialTime bounds the way to a node. Most questions wait longer, so that the error tells a machine that is off from a node that is slow.
const dialTime = 1500 * time.Millisecond

type target struct {
	dir     layout.Dir
	node    string
	cluster [sha256.Size]byte // of cluster.json, which takes longer to parse than a node to answer
}

// connectPlain finds the admin socket of a node whose cluster has no authority.
func connectPlain(d layout.NodeDir) (*Client, error) {
	f, err := layout.ReadAdmin(d)
	if err != nil {
		return nil, fmt.Errorf("find the admin socket: %w", err)
	}
	if host, _, err := net.SplitHostPort(f.Addr); err != nil || !net.ParseIP(host).IsLoopback() {
		return nil, fmt.Errorf("%s names %q: not an address of this machine alone", d.Admin(), f.Addr)
	}
	return &Client{addr: f.Addr, token: f.Token, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}, nil
}

// Status asks for what the node knows about itself.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/status", nil, &s)
}

// Lag asks for how far other Regions are behind.
func (c *Client) Lag(ctx context.Context) (l []relay.Lag, err error) {
	return l, c.call(ctx, http.MethodGet, "/v1/lag", nil, &l)
}

// Clock asks for what the Region's clock shows.
func (c *Client) Clock(ctx context.Context) (k Clock, err error) {
	return k, c.call(ctx, http.MethodGet, "/v1/clock", nil, &k)
}

// AdvanceClock asks a leader to raise the offset of its Region's time, and returns what the clock shows then.
func (c *Client) AdvanceClock(ctx context.Context, offsetMillis int64) (k Clock, err error) {
	return k, c.call(ctx, http.MethodPost, "/v1/clock", ClockOffset{OffsetMillis: offsetMillis}, &k)
}

// SeedKey asks a leader to make a key with an id that is given.
func (c *Client) SeedKey(ctx context.Context, k SeedKey) (s Seeded, err error) {
	return s, c.call(ctx, http.MethodPost, "/v1/seed", k, &s)
}

// Call asks a leader to make a call of the API. A fault is part of the answer.
func (c *Client) Call(ctx context.Context, k Call) (a Answer, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/call", k, &a)
}

// SetDials sets how Regions follow each other and returns the version that is in force then.
func (c *Client) SetDials(ctx context.Context, d replication.Settings) (uint64, error) {
	var now replication.Settings
	err := c.call(ctx, http.MethodPut, "/v1/dials", d, &now)
	return now.Version, err
}

// SetFaults puts a table of faults in force and returns the version that is in force then.
func (c *Client) SetFaults(ctx context.Context, t fault.Table) (uint64, error) {
	var f Faults
	err := c.call(ctx, http.MethodPut, "/v1/faults", t, &f)
	return f.Version, err
}

// ReloadIdentity asks the node to read its identity file again. A file that is wrong is part of the answer.
func (c *Client) ReloadIdentity(ctx context.Context) (i Identity, err error) {
	return i, c.call(ctx, http.MethodPost, "/v1/identity", nil, &i)
}

// ReloadLayout asks the node to read cluster.json again, and to use the nodes that it names.
func (c *Client) ReloadLayout(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/layout", nil, nil)
}

// SetShared gives a node on another machine the files that every node reads, as they are now.
func (c *Client) SetShared(ctx context.Context, f layout.Files) error {
	return c.call(ctx, http.MethodPut, "/v1/shared", f, nil)
}

// Ring asks for a copy of the node's key ring, under a root key of its own: for a new node of the Region.
func (c *Client) Ring(ctx context.Context) (f layout.Files, err error) {
	return f, c.call(ctx, http.MethodPost, "/v1/ring", nil, &f)
}

// Checkpoint asks for a copy of the node's state; the caller removes it.
func (c *Client) Checkpoint(ctx context.Context) (cp Checkpoint, err error) {
	return cp, c.call(ctx, http.MethodPost, "/v1/checkpoint", nil, &cp)
}

// CheckRing makes the node unwrap all of its key material.
func (c *Client) CheckRing(ctx context.Context) (check RingCheck, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/ring/check", nil, &check)
	return check, err
}

// RemoveCheckpoint removes such a copy, by its name in the node's folder.
func (c *Client) RemoveCheckpoint(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, "/v1/checkpoint/"+url.PathEscape(name), nil, nil)
}

// Files lists what others may read in the node's folder.
func (c *Client) Files(ctx context.Context) (f []File, err error) {
	return f, c.call(ctx, http.MethodGet, "/v1/files/", nil, &f)
}

// ReadFile writes one of them to w, from a byte on.
func (c *Client) ReadFile(ctx context.Context, path string, from int64, w io.Writer) error {
	resp, err := c.do(ctx, http.MethodGet, "/v1/files/"+path+"?from="+strconv.FormatInt(from, 10), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// Kill has the node's process end at once, as a crash would. So there is no answer, and its silence is no error.
func (c *Client) Kill(ctx context.Context) error {
	err := c.call(ctx, http.MethodPost, "/v1/kill", nil, nil)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return err
}

// Pause has the node's process stand still. It may do so before it has answered: Status says when it does.
func (c *Client) Pause(ctx context.Context) error {
	defer c.http.CloseIdleConnections() // the process answers none of them any more
	return c.call(ctx, http.MethodPost, "/v1/pause", nil, nil)
}

// Resume lets a paused node go on.
func (c *Client) Resume(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/resume", nil, nil)
}

// Backup reads the node's whole state, event log included, as one snapshot. The caller must check it to its end: a node
// that stops in the middle sends a beginning that is right.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	return c.state(ctx, "/v1/backup")
}

// Remains is Backup for a Region that lost its majority. The state has the effect of all entries in the node's log, also of those that it has
// not applied because nobody told it that they are committed.
func (c *Client) Remains(ctx context.Context) (io.ReadCloser, error) {
	return c.state(ctx, "/v1/backup?log=all")
}

func (c *Client) state(ctx context.Context, path string) (io.ReadCloser, error) {
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Members asks for the members of the Region's Raft group; the leader knows best.
func (c *Client) Members(ctx context.Context) (m []Member, err error) {
	return m, c.call(ctx, http.MethodGet, "/v1/members", nil, &m)
}

// AddMember asks the leader to add a server without a vote, or to give one that has caught up its vote. It may be
// repeated.
func (c *Client) AddMember(ctx context.Context, m Member) error {
	return c.call(ctx, http.MethodPost, "/v1/members", m, nil)
}

// RemoveMember asks the leader to end a membership. It may be repeated.
func (c *Client) RemoveMember(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/v1/members/"+url.PathEscape(id), nil, nil)
}

// Shutdown asks the node to hand its leadership over and end. It answers before it ends.
func (c *Client) Shutdown(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/shutdown", nil, nil)
}

// Refusal is a node's no.
type Refusal struct {
	Status int // of HTTP
	Reason string
}

// Error implements error.
func (r *Refusal) Error() string { return r.Reason }

// EventQuery says which events; the zero value: all there are.
type EventQuery struct {
	Key    string // key id or ARN; empty: of all keys
	From   uint64 // the first seq
	Follow bool   // go on with those to come, until the context ends
}

// Events yields events of the node's log in order, and an error at the end if it was not the end of the log.
func (c *Client) Events(ctx context.Context, q EventQuery) iter.Seq2[Event, error] {
	v := url.Values{}
	if q.Key != "" {
		v.Set("key", q.Key)
	}
	if q.From > 0 {
		v.Set("from", strconv.FormatUint(q.From, 10))
	}
	if q.Follow {
		v.Set("follow", "1")
	}
	return lines[Event](ctx, c, "/v1/events?"+v.Encode())
}

// Records yields the records of the node's log as they are stored, from a seq to the present end, and an error at the
// end if it was not the end of the log.
func (c *Client) Records(ctx context.Context, from uint64) iter.Seq2[Record, error] {
	return lines[Record](ctx, c, "/v1/records?from="+strconv.FormatUint(from, 10))
}

// Holdings yields what the node's Region holds: its multi-Region keys, and the rest. An error ends it.
func (c *Client) Holdings(ctx context.Context) iter.Seq2[Holding, error] {
	return lines[Holding](ctx, c, "/v1/keys")
}

// EveryKey is Holdings with the keys that are in one Region alone, and with aliases: now, or at a Region time (ms) of the past.
func (c *Client) EveryKey(ctx context.Context, atMillis int64) iter.Seq2[Holding, error] {
	return lines[Holding](ctx, c, "/v1/keys?all=1&at="+strconv.FormatInt(atMillis, 10))
}

// Serves returns when the node would have answered a client's Encrypt, or says why it would not.
func (c *Client) Serves(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/v1/serves", nil, nil)
}

// MissingTrailer says at the end of an answer of lines why it lacks some.
const MissingTrailer = "X-Meridian-Missing"

// lines yields the JSON values of an answer, and an error at its end if it broke off, or lacks something.
func lines[T any](ctx context.Context, c *Client, path string) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		resp, err := c.do(ctx, http.MethodGet, path, nil)
		if err != nil {
			yield(*new(T), err)
			return
		}
		defer resp.Body.Close()
		for in := json.NewDecoder(resp.Body); ; {
			var v T
			err := in.Decode(&v)
			if errors.Is(err, io.EOF) {
				if missing := resp.Trailer.Get(MissingTrailer); missing != "" {
					yield(v, errors.New(missing))
				}
				return
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", path, err)
			}
			if !yield(v, err) || err != nil {
				return
			}
		}
	}
}

// Key asks what the node's Region knows about a key, now or at a point of the past. A key that it does not know is an
// answer, too.
func (c *Client) Key(ctx context.Context, id string, at Point) (s KeyState, err error) {
	v := url.Values{}
	if at.Account != "" {
		v.Set("account", at.Account)
	}
	if at.Seq > 0 {
		v.Set("seq", strconv.FormatUint(at.Seq, 10))
	}
	if at.AtMillis > 0 {
		v.Set("at", strconv.FormatInt(at.AtMillis, 10))
	}
	return s, c.call(ctx, http.MethodGet, "/v1/keys/"+url.PathEscape(id)+"?"+v.Encode(), nil, &s)
}

func (c *Client) call(ctx context.Context, method, path string, in, out any) error {
	resp, err := c.do(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(out); err != nil {
		return fmt.Errorf("answer to %s: %w", path, err)
	}
	_, _ = io.CopyN(io.Discard, resp.Body, 16) // a connection whose answer has ended can be used again
	return nil
}

// do sends a request; a refusal is an error.
func (c *Client) do(ctx context.Context, method, path string, in any) (*http.Response, error) {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.addr+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode < 400 {
		return resp, nil
	}
	defer resp.Body.Close()
	var refusal struct {
		Error string `json:"error"`
	}
	if json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&refusal) != nil || refusal.Error == "" {
		refusal.Error = resp.Status
	}
	return nil, &Refusal{Status: resp.StatusCode, Reason: refusal.Error}
}
