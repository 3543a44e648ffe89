package adminapi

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
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxResponse limits the size of a non-streaming admin response, in bytes.
const maxResponse = 64 << 20 // large because a key ring grows with every deleted key

// MaxShared limits the total size in bytes of the shared configuration files sent to a node.
const MaxShared = 16 << 20

// CoordinatorLease is how long a node rejects other coordinators after a coordinator's request for its shared files.
// It exceeds the time between a supervisor's polls, also while another machine makes each poll time out.
const CoordinatorLease = 6 * time.Second

// Client calls the admin API of one node.
type Client struct {
	http *http.Client
	addr string
	// network is that of the latest Connect. A server that this process starts again has a new one.
	network atomic.Pointer[network.Network]
}

// Connect returns a client for the named node of the cluster in d. A nil network means TCP, or the
// socket of a cluster whose nodes are in memory. Connect does not dial, so the node need not be
// running.
//
// TLS clients are cached, so that their connections are reused. A cached client is replaced only if the
// cluster's ID, its CA or the node's entry in cluster.json has changed. A non-nil network also applies
// to the future dials of a cached client.
func Connect(over network.Network, d layout.Dir, name string) (*Client, error) {
	// Fast path: skip parsing cluster.json if its hash is unchanged.
	text, _ := os.ReadFile(d.ClusterFile()) // ReadCluster reports any error below
	to := target{d, name}
	version := sha256.Sum256(text)
	entry, _ := clientCache.Load(to)
	cached, _ := entry.(cachedClient)
	if cached.version == version {
		return cached.client.useNetwork(over), nil
	}
	file, err := layout.ReadCluster(d)
	if err != nil {
		return nil, err
	}
	node, ok := file.Node(name)
	if !ok {
		return nil, fmt.Errorf("the cluster has no node %s", name)
	}
	peer := peerIdentity{file.ID, string(file.Authority), *node}
	if cached.peer == peer { // the file changed in other ways, for example by a clock advance
		clientCache.Store(to, cachedClient{cached.client, version, peer})
		return cached.client.useNetwork(over), nil
	}
	credentials, err := trust.Load(d, file, trust.Name{Role: trust.Operator})
	if err != nil {
		return nil, err
	}
	if over == nil {
		over = nodenet.NewClient(d, net.Dialer{Timeout: dialTimeout})
	}
	c := newTLSClient(over, credentials, file.ID, *node)
	if replaced, ok := clientCache.Swap(to, cachedClient{c, version, peer}); ok {
		replaced.(cachedClient).client.http.CloseIdleConnections()
	}
	return c, nil
}

// newTLSClient returns a client that reaches node's admin API with mutual TLS, as self.
func newTLSClient(over network.Network, self *trust.Identity, clusterID string, node layout.Node) *Client {
	c := &Client{addr: node.Internal}
	c.network.Store(&over)
	c.http = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			dial := self.Dialer((*c.network.Load()).DialContext, func(string) string { return node.ID })
			return forward.DialAdmin(ctx, dial, clusterID, node)
		},
		IdleConnTimeout: idleTimeout,
		// Seeding sends this many requests at once, and each new connection costs a TLS handshake.
		MaxIdleConnsPerHost: 64,
	}}
	return c
}

// useNetwork makes c dial over n from now on, unless n is nil, and returns c.
func (c *Client) useNetwork(n network.Network) *Client {
	if n != nil {
		c.network.Store(&n)
	}
	return c
}

// Disconnect closes the idle connections to the nodes of the cluster in d, and releases the clients
// that [Connect] keeps for them.
func Disconnect(d layout.Dir) {
	for to, entry := range clientCache.Range {
		if to.(target).dir == d {
			clientCache.Delete(to)
			entry.(cachedClient).client.http.CloseIdleConnections()
		}
	}
}

// clientCache maps targets to cachedClients. Some commands poll every node many times per second, and
// a TLS handshake takes longer than most requests.
var clientCache sync.Map

type cachedClient struct {
	client  *Client
	version [sha256.Size]byte // hash of cluster.json, to avoid parsing the file for each request
	peer    peerIdentity
}

// peerIdentity is the part of cluster.json that a Client depends on.
type peerIdentity struct {
	cluster, authority string
	node               layout.Node
}

// idleTimeout is how long an idle admin connection stays open.
const idleTimeout = time.Second

// dialTimeout is shorter than most request timeouts, so that errors distinguish an unreachable
// machine from a slow node.
const dialTimeout = 1500 * time.Millisecond

type target struct {
	dir  layout.Dir
	node string
}

// Status returns the node's status.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/status", nil, &s)
}

// Lag returns the replication lag to each of the other Regions.
func (c *Client) Lag(ctx context.Context) (l []relay.Lag, err error) {
	return l, c.call(ctx, http.MethodGet, "/v1/lag", nil, &l)
}

// Backlog returns the leader's report for a wait for convergence. since is the mark of the previous
// report, or 0.
func (c *Client) Backlog(ctx context.Context, since uint64) (b relay.Backlog, err error) {
	return b, c.call(ctx, http.MethodGet, "/v1/backlog?since="+strconv.FormatUint(since, 10), nil, &b)
}

// AbortedHandoffs returns the keys that [relay.Backlog.AbortedHandoffs] counts, sorted by key ID.
func (c *Client) AbortedHandoffs(ctx context.Context) (h []AbortedHandoff, err error) {
	return h, c.call(ctx, http.MethodGet, "/v1/aborted-handoffs", nil, &h)
}

// Attempts returns the latest replication messages that the node sent while it was the leader.
func (c *Client) Attempts(ctx context.Context) (a []Attempt, err error) {
	return a, c.call(ctx, http.MethodGet, "/v1/attempts", nil, &a)
}

// Clock returns the Region's current time and clock offset.
func (c *Client) Clock(ctx context.Context) (k Clock, err error) {
	return k, c.call(ctx, http.MethodGet, "/v1/clock", nil, &k)
}

// AdvanceClock raises the Region's clock offset and returns the new time. The node must be the
// leader.
func (c *Client) AdvanceClock(ctx context.Context, offsetMillis int64) (k Clock, err error) {
	return c.StepClock(ctx, ClockOffset{OffsetMillis: offsetMillis})
}

// StepClock is like [Client.AdvanceClock], for one step of a longer advance.
func (c *Client) StepClock(ctx context.Context, step ClockOffset) (k Clock, err error) {
	return k, c.call(ctx, http.MethodPost, "/v1/clock", step, &k)
}

// SeedKey creates a key with a caller-chosen ID. The node must be the leader.
func (c *Client) SeedKey(ctx context.Context, k SeedKey) (s Seeded, err error) {
	return s, c.call(ctx, http.MethodPost, "/v1/seed", k, &s)
}

// Call executes a KMS operation on the leader. API errors are returned in the response's Err
// field.
func (c *Client) Call(ctx context.Context, call Call) (a CallResponse, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/call", call, &a)
}

// SetReplicationSettings updates the cross-Region replication settings and returns the active
// version.
func (c *Client) SetReplicationSettings(ctx context.Context, s replication.Settings) (uint64, error) {
	var now replication.Settings
	err := c.call(ctx, http.MethodPut, "/v1/dials", s, &now)
	return now.Version, err
}

// SetFaults installs a fault injection table and returns the active version.
func (c *Client) SetFaults(ctx context.Context, t fault.Table) (uint64, error) {
	var f Faults
	err := c.call(ctx, http.MethodPut, "/v1/faults", t, &f)
	return f.Version, err
}

// ReloadIdentity makes the node reload its identity file. An invalid file is reported in
// Identity.Error.
func (c *Client) ReloadIdentity(ctx context.Context) (i Identity, err error) {
	return i, c.call(ctx, http.MethodPost, "/v1/identity", nil, &i)
}

// ReloadThrottle makes the node reload its request quotas.
func (c *Client) ReloadThrottle(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/throttle", nil, nil)
}

// ReloadLayout makes the node reload cluster.json and use its list of nodes.
func (c *Client) ReloadLayout(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/layout", nil, nil)
}

// SharedDigest returns the [layout.Files.Digest] of the shared configuration files on the node's disk.
// coordinator is the caller's ID; see [FollowsOther].
func (c *Client) SharedDigest(ctx context.Context, coordinator string) (digest string, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/shared/digest?coordinator="+url.QueryEscape(coordinator), nil, &digest)
	return digest, err
}

// SetShared sends the shared configuration files to a node on another machine.
func (c *Client) SetShared(ctx context.Context, coordinator string, f layout.Files) error {
	return c.call(ctx, http.MethodPut, "/v1/shared?coordinator="+url.QueryEscape(coordinator), f, nil)
}

// FollowsOther reports whether SharedDigest or SetShared has failed because another coordinator has the node's
// [CoordinatorLease].
func FollowsOther(err error) bool {
	response, ok := errors.AsType[*ResponseError](err)
	return ok && response.Status == http.StatusLocked
}

// Ring returns a copy of the node's key ring under a fresh root key, for a new node of the Region.
func (c *Client) Ring(ctx context.Context) (f layout.Files, err error) {
	return f, c.call(ctx, http.MethodPost, "/v1/ring", nil, &f)
}

// Checkpoint creates a consistent on-disk copy of the node's state. The caller must remove it.
func (c *Client) Checkpoint(ctx context.Context) (cp Checkpoint, err error) {
	return cp, c.call(ctx, http.MethodPost, "/v1/checkpoint", nil, &cp)
}

// CheckRing makes the node unwrap all of its key material.
func (c *Client) CheckRing(ctx context.Context) (check RingCheck, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/ring/check", nil, &check)
	return check, err
}

// RemoveCheckpoint deletes the named checkpoint from the node's directory.
func (c *Client) RemoveCheckpoint(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, "/v1/checkpoint/"+url.PathEscape(name), nil, nil)
}

// Files lists the files in the node's directory that [Client.ReadFile] can download.
func (c *Client) Files(ctx context.Context) (f []File, err error) {
	return f, c.call(ctx, http.MethodGet, "/v1/files/", nil, &f)
}

// ReadFile copies a file in the node's directory to w, starting at byte offset from.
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

// Kill terminates the node's process immediately, like a crash. The resulting broken connection is
// not an error.
func (c *Client) Kill(ctx context.Context) error {
	err := c.call(ctx, http.MethodPost, "/v1/kill", nil, nil)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return err
}

// Pause suspends the node's process, possibly before it responds. Use Status to confirm the pause.
func (c *Client) Pause(ctx context.Context) error {
	defer c.http.CloseIdleConnections() // a paused process no longer serves existing connections
	return c.call(ctx, http.MethodPost, "/v1/pause", nil, nil)
}

// Resume resumes a paused node.
func (c *Client) Resume(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/resume", nil, nil)
}

// Backup streams a snapshot of the node's state, including the event log. The caller must verify
// the whole stream, because a node that stops midway sends a valid prefix.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	return c.state(ctx, "/v1/backup")
}

// RecoveryBackup is like Backup, for a Region that has lost quorum. The snapshot reflects every
// entry in the node's Raft log, including those not known to be committed.
func (c *Client) RecoveryBackup(ctx context.Context) (io.ReadCloser, error) {
	return c.state(ctx, "/v1/backup?log=all")
}

func (c *Client) state(ctx context.Context, path string) (io.ReadCloser, error) {
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Members returns the Raft configuration as this node knows it. A follower's view may be stale.
func (c *Client) Members(ctx context.Context) (m []Member, err error) {
	return m, c.call(ctx, http.MethodGet, "/v1/members", nil, &m)
}

// AddMember asks the leader to add a non-voter, or to promote one that has caught up. It is
// idempotent.
func (c *Client) AddMember(ctx context.Context, m Member) error {
	return c.call(ctx, http.MethodPost, "/v1/members", m, nil)
}

// RemoveMember asks the leader to remove a node from the Raft group. It is idempotent.
func (c *Client) RemoveMember(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/v1/members/"+url.PathEscape(id), nil, nil)
}

// Shutdown asks the node to transfer leadership and exit. It returns before the node exits.
func (c *Client) Shutdown(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/shutdown", nil, nil)
}

// ResponseError is an error response from a node's admin API.
type ResponseError struct {
	Status int // HTTP status code
	Reason string
}

// Error implements error.
func (r *ResponseError) Error() string { return r.Reason }

// EventQuery filters the event log. The zero value selects all events.
type EventQuery struct {
	Key    string // key ID or ARN; empty selects all keys
	From   uint64 // first sequence number to return
	Follow bool   // keep streaming new events until the context is canceled
	Raft   bool   // include each event's Raft term and index
	// KeyPrefix, if Key is empty, selects the keys whose IDs start with it.
	KeyPrefix string
	// Lives adds LifeBegun and PeerSeen to the events of the selected keys, to order them across a recovery.
	Lives bool
}

// Events yields the node's events in log order. If the stream ends early, the last item is an
// error.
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
	if q.KeyPrefix != "" {
		v.Set("prefix", q.KeyPrefix)
	}
	if q.Lives {
		v.Set("lives", "1")
	}
	if q.Raft {
		v.Set("raft", "1")
	}
	return lines[Event](ctx, c, "/v1/events?"+v.Encode())
}

// Records yields raw event log records from sequence number from to the current end. If the stream
// ends early, the last item is an error.
func (c *Client) Records(ctx context.Context, from uint64) iter.Seq2[Record, error] {
	return lines[Record](ctx, c, "/v1/records?from="+strconv.FormatUint(from, 10))
}

// MultiRegionKeys yields the Region's multi-Region keys, followed by a summary. It stops at the first
// error.
func (c *Client) MultiRegionKeys(ctx context.Context) iter.Seq2[KeyListing, error] {
	return lines[KeyListing](ctx, c, "/v1/keys")
}

// EveryKey is like MultiRegionKeys but includes single-Region keys and aliases. A nonzero atMillis selects
// the state at that past Region time.
func (c *Client) EveryKey(ctx context.Context, atMillis int64) iter.Seq2[KeyListing, error] {
	return lines[KeyListing](ctx, c, "/v1/keys?all=1&at="+strconv.FormatInt(atMillis, 10))
}

// CheckServing is a readiness probe. It returns nil if the node could serve an Encrypt request, or the
// reason why not.
func (c *Client) CheckServing(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/v1/serves", nil, nil)
}

// MissingTrailer is the HTTP trailer that explains why a JSON Lines response is incomplete.
const MissingTrailer = "X-Meridian-Missing"

// lines yields the values of a JSON Lines response, then an error if the response is incomplete.
func lines[T any](ctx context.Context, c *Client, path string) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		resp, err := c.do(ctx, http.MethodGet, path, nil)
		if err != nil {
			yield(*new(T), err)
			return
		}
		defer resp.Body.Close()
		in := json.NewDecoder(resp.Body)
		for {
			var v T
			err := in.Decode(&v)
			if errors.Is(err, io.EOF) {
				if missing := resp.Trailer.Get(MissingTrailer); missing != "" {
					yield(v, errors.New(missing))
				}
				return
			}
			if err != nil {
				yield(v, fmt.Errorf("%s: %w", path, err))
				return
			}
			if !yield(v, nil) {
				return
			}
		}
	}
}

// Key returns the state of a key in the node's Region, now or in the past. An unknown key is not an
// error; see KeyState.Known.
func (c *Client) Key(ctx context.Context, id string, at KeyQuery) (s KeyState, err error) {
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
	if at.Grants {
		v.Set("grants", "1")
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
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(out); err != nil {
		return fmt.Errorf("decode response to %s: %w", path, err)
	}
	_, _ = io.CopyN(io.Discard, resp.Body, 16) // drain the body so that the connection can be reused
	return nil
}

// do sends a request and converts an HTTP status of 400 or above into an error.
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
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode < 400 {
		return resp, nil
	}
	defer resp.Body.Close()
	var errBody struct {
		Error string `json:"error"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&errBody)
	if err != nil || errBody.Error == "" {
		errBody.Error = resp.Status
	}
	return nil, &ResponseError{Status: resp.StatusCode, Reason: errBody.Error}
}
