package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/region/xks"
)

// A remote machine joins by presenting a token to the coordinator host. `meridian invite` accepts
// its token once, and the supervisor accepts its token repeatedly. The machine receives one node
// directory, and the coordinator keeps a copy until that node responds.

// DefaultInvitation is the default validity period of an invitation token.
const DefaultInvitation = time.Hour

const (
	joinPath = "/_meridian/join"
	// rejoinPath is for a machine that already has a node. The response has no files if that node
	// is still in the cluster.
	rejoinPath      = "/_meridian/rejoin"
	maxJoinResponse = 64 << 20 // bytes; key rings grow with each deleted key
)

// JoinRequest describes a remote machine that wants to run a node.
type JoinRequest struct {
	Region string `json:"region,omitempty"` // Region to join; empty to use the invitation's
	Host   string `json:"host,omitempty"`   // address for peers; empty to use the source address
	// Attempt is a random ID of the requesting process. A retry with the same ID may receive the
	// same node again, because that process cannot have started the node yet.
	Attempt string `json:"attempt,omitempty"`
	// Has is the ID of the node whose directory the machine already holds, if any.
	Has string `json:"has,omitempty"`
	// Network connects to the coordinator host. Nil means TCP.
	Network network.Network `json:"-"`
}

// joinResponse carries a node's files to a joining machine.
type joinResponse struct {
	Node  string       `json:"node"`  // node name
	Files layout.Files `json:"files"` // contents of the machine's data directory
}

// packNode collects the files and certificate that a remote machine needs to run n. It first
// records the join attempt in node.json, so that no other attempt gets the same node ID.
func (c *Cluster) packNode(n layout.Node, attempt string) (w joinResponse, err error) {
	w.Node = n.Name
	if _, err := keyring.OpenSessions(c.Dir.SessionKey(), c.File.ID, rand.Reader); err != nil { // create the session key if no local node has done so
		return w, err
	}
	if w.Files, err = c.Dir.Shared(); err != nil {
		return w, err
	}
	d := c.Dir.Node(n.Name)
	f, err := layout.ReadNode(d)
	if err != nil {
		return w, err
	}
	f.TakenBy = cmp.Or(attempt, rand.Text())
	if err := layout.WriteNode(d, f); err != nil {
		return w, err
	}
	ring := d.Ring()
	for _, file := range []string{d.NodeFile(), ring.Root, ring.Keystore} {
		text, err := os.ReadFile(file)
		if err != nil {
			return w, err
		}
		w.Files[path.Join(n.Name, filepath.Base(file))] = text
	}
	self, err := trust.Load(c.Dir, c.File, trust.Name{Role: trust.Operator})
	if err != nil {
		return w, err
	}
	w.Files[filepath.Base(c.Dir.Joined())], err = self.Grant(trust.Name{Role: trust.Node, Node: n.Name, ID: n.ID}, xks.KMSName(layout.RegionOf(n.Name)))
	return w, err
}

// canDeliver reports whether a remote node's staged directory may be sent to this join attempt. It
// may not if another attempt received it: that copy may have voted and then lost its disk, so
// reusing the ID could cast a second vote.
func (c *Cluster) canDeliver(n layout.Node, attempt string) bool {
	f, err := layout.ReadNode(c.Dir.Node(n.Name))
	return err == nil && f.ID == n.ID && exists(c.Dir.Node(n.Name).Keystore()) && (f.TakenBy == "" || f.TakenBy == attempt)
}

// removeDelivered erases the coordinator's copy of a remote node's directory once the node is
// running. The supervisor and `meridian invite` may call it concurrently.
func (c *Cluster) removeDelivered(n layout.Node) error {
	d := c.Dir.Node(n.Name)
	if !n.Remote || !exists(d.Keystore()) {
		return nil
	}
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	if !exists(d.NodeFile()) {
		return nil
	}
	if err := d.Ring().Erase(); err != nil {
		return err
	}
	err = os.Remove(d.NodeFile())
	_ = os.Remove(string(d)) // succeeds only if the directory is empty
	return err
}

// serveJoins starts a TLS server that authenticates join requests with token and passes them to
// handle. The returned function shuts the server down.
func (c *Cluster) serveJoins(token trust.Token, handle func(JoinRequest) (joinResponse, error)) (end func(context.Context), err error) {
	_, port, err := net.SplitHostPort(token.Addr)
	if err != nil {
		return nil, err
	}
	config, err := token.Server()
	if err != nil {
		return nil, err
	}
	listener, err := network.Or(c.Program.Network).Listen(layout.Bind(net.JoinHostPort(peersHost(c.File), port)))
	if err != nil {
		return nil, err
	}
	known, _, _ := net.SplitHostPort(token.Addr)
	server := httpserver.New(httpserver.Config{Names: []string{known}, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != joinPath && r.URL.Path != rejoinPath || !token.Shown(r.Header.Get("Authorization")) {
			http.Error(w, "this token is not valid", http.StatusForbidden)
			return
		}
		var req JoinRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&req); err != nil {
			http.Error(w, "malformed join request: "+err.Error(), http.StatusBadRequest)
			return
		}
		if req.Host == "" {
			req.Host, _, _ = net.SplitHostPort(r.RemoteAddr) // RemoteAddr is always host:port
		}
		err := CheckHost(req.Host)
		var resp joinResponse
		if err == nil {
			resp, err = handle(req)
		}
		switch {
		case errors.Is(err, errTokenUsed):
			http.Error(w, err.Error(), http.StatusGone)
		case err != nil:
			http.Error(w, err.Error(), http.StatusConflict)
		default:
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(resp) // the machine retries if the response is lost
		}
	})})
	go func() { _ = server.Serve(tls.NewListener(listener, config)) }() // returns on Shutdown
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			server.Close()
		}
	}, nil
}

// errTokenUsed means that a single-use invitation token was presented a second time.
var errTokenUsed = errors.New("this token was already used: each token admits one node; create another with `meridian invite`")

// Invite issues a single-use join token, passes it to onToken, and adds a node on the machine that
// presents it. It returns when the node is ready. place and readReplica are as for Add. The token
// expires after within, or when ctx is canceled.
//
// If the node does not become ready, Invite removes it from the cluster before returning.
func (c *Cluster) Invite(ctx context.Context, place string, readReplica bool, within time.Duration, onToken func(token string)) (Addition, error) {
	region, err := c.targetRegion(place)
	if err != nil {
		return Addition{}, err
	}
	if len(c.File.Authority) == 0 {
		return Addition{}, errors.New("this cluster was created by an earlier release and has no certificate authority: run `meridian down` and `meridian up` to create one")
	}
	token := trust.NewToken(net.JoinHostPort(peersHost(c.File), strconv.Itoa(region.Port+layout.InternalOffset)))
	type reply struct {
		joinResponse
		err error
	}
	var used atomic.Bool
	requests, replies := make(chan JoinRequest), make(chan reply)
	end, err := c.serveJoins(token, func(req JoinRequest) (joinResponse, error) {
		if !used.CompareAndSwap(false, true) {
			return joinResponse{}, errTokenUsed
		}
		requests <- req
		r := <-replies
		return r.joinResponse, r.err
	})
	if err != nil {
		return Addition{}, fmt.Errorf("cannot listen for a machine to join %s; another invitation may be pending: %w", region.Name, err)
	}
	defer end(ctx)
	onToken(token.String())
	waitCtx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var req JoinRequest
	select {
	case req = <-requests:
	case <-waitCtx.Done():
		if used.CompareAndSwap(false, true) {
			return Addition{}, cmp.Or(ctx.Err(), fmt.Errorf("%w: no machine joined within %v, and the token has expired", ErrUnknown, within))
		}
		req = <-requests // a request arrived just before the deadline
	}
	return c.addInvited(ctx, place, readReplica, req, func(w joinResponse, err error) { replies <- reply{w, err} })
}

// addInvited provisions a node for an invited machine, sends its files through respond, and admits
// it. It rolls the addition back if the node does not become ready.
func (c *Cluster) addInvited(ctx context.Context, place string, readReplica bool, req JoinRequest, respond func(joinResponse, error)) (result Addition, err error) {
	c.Note("received a join request from %s", req.Host)
	unlock, err := c.lockRegion(ctx, layout.RegionOf(place))
	if err != nil {
		respond(joinResponse{}, err)
		return result, err
	}
	defer unlock()
	n, err := c.provisionNew(ctx, place, readReplica, req.Host)
	if err != nil {
		respond(joinResponse{}, err)
		return result, err
	}
	result = Addition{Name: n.Name, ID: n.ID, ReadReplica: readReplica}
	w, err := c.packNode(n, req.Attempt)
	respond(w, err)
	if err == nil {
		err = c.admit(ctx, n)
	}
	if err == nil {
		return result, nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	undoErr := c.evict(undo, n)
	if undoErr == nil {
		_, undoErr = c.unregister(undo, n, true)
	}
	if undoErr != nil {
		return result, fmt.Errorf("%w; node %s is still in the cluster, so run `meridian remove %s`: %w", err, n.Name, n.Name, undoErr)
	}
	return result, fmt.Errorf("node %s did not become ready and was removed from the cluster: %w", n.Name, err)
}

// Join presents token to a cluster's coordinator host, stores the node that it receives in dir, and
// returns the node's name. dir must be empty or absent, and stays that way if the token is
// rejected.
func Join(ctx context.Context, dir string, token trust.Token, req JoinRequest) (d layout.Dir, name string, err error) {
	if d, err = client.Folder(dir); err != nil {
		return d, "", err
	}
	err = createAtomically(d, func(staged layout.Dir) error {
		got, err := requestJoin(ctx, token, req)
		if err != nil {
			return err
		}
		name = got.Node
		return staged.Take(got.Files)
	})
	if errors.Is(err, errExists) {
		err = fmt.Errorf("%w: %s already holds a cluster or a node: choose another directory with --data", ErrUsage, d)
	}
	return d, name, err
}

// retryableError marks a join failure that may succeed on a retry.
type retryableError struct{ error }

// Unwrap returns the cause.
func (l retryableError) Unwrap() error { return l.error }

// JoinWithRetry is an idempotent Join for machines that join at every startup. It retries until the
// cluster accepts it, and reuses the node already in dir if that is still in the cluster.
func JoinPatiently(ctx context.Context, dir string, token trust.Token, req JoinRequest, note func(string, ...any)) (d layout.Dir, name string, err error) {
	if d, err = client.Folder(dir); err != nil {
		return d, "", err
	}
	req.Attempt = rand.Text()
	if err := finishMoveAside(d); err != nil {
		return d, "", err
	}
	name, err = joinedNode(d)
	if err == nil && name != "" {
		name, err = rejoin(ctx, d, name, token, req, note)
	}
	if name != "" || err != nil {
		return d, name, err
	}
	for lastMessage := ""; ; {
		if d, name, err = Join(ctx, dir, token, req); !errors.As(err, new(retryableError)) {
			return d, name, err
		}
		if now := err.Error(); now != lastMessage {
			lastMessage = now
			note("waiting: %s", now)
		}
		if client.Wait(ctx, time.Second) != nil {
			return d, "", err
		}
	}
}

// rejoinTimeout limits how long a restarting machine retries while the coordinator host is busy,
// for example recovering the Region.
const rejoinTimeout = time.Minute

// rejoin asks the coordinator host whether the node in d is still in the cluster. If the Region was
// recovered without it, rejoin moves the old files aside and stores a new node. If the coordinator
// gives no verdict, the machine keeps its node.
func rejoin(ctx context.Context, d layout.Dir, name string, token trust.Token, req JoinRequest, note func(string, ...any)) (string, error) {
	f, err := layout.ReadNode(d.Node(name))
	if err != nil {
		return name, nil // the node reports the error itself at startup
	}
	req.Has = f.ID
	reqCtx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	for {
		got, err := requestJoin(reqCtx, token, req)
		switch {
		case err == nil && len(got.Files) > 0:
			aside, err := moveJoinedAside(d)
			if err != nil {
				return "", err
			}
			note("node %s (%s) is no longer in the cluster. Its files were moved to %s; they contain keys, so delete them when you no longer need them", name, f.ID, aside)
			return got.Node, createAtomically(d, func(staged layout.Dir) error { return staged.Take(got.Files) })
		case !errors.As(err, new(busyError)) || client.Wait(reqCtx, time.Second) != nil:
			return name, ctx.Err()
		}
	}
}

// moveJoinedAside moves a remote machine's files into a subdirectory, because d itself may be a
// mount point. The join marker moves first, which lets finishMoveAside detect and complete an
// interrupted move.
func moveJoinedAside(d layout.Dir) (aside string, err error) {
	aside = filepath.Join(string(d), asidePrefix+time.Now().UTC().Format(asideStamp))
	if err := os.Mkdir(aside, 0o700); err != nil {
		return "", err
	}
	if err := os.Rename(d.Joined(), filepath.Join(aside, filepath.Base(d.Joined()))); err != nil {
		return "", err
	}
	return aside, finishMoveAside(d)
}

// finishMoveAside completes an interrupted moveJoinedAside by moving the remaining files to the
// subdirectory that holds the join marker.
func finishMoveAside(d layout.Dir) error {
	if exists(d.Joined()) {
		return nil
	}
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var aside string
	for _, e := range entries { // sorted by name, so the newest wins
		dir := filepath.Join(string(d), e.Name())
		if strings.HasPrefix(e.Name(), asidePrefix) && exists(layout.Dir(dir).Joined()) {
			aside = dir
		}
	}
	if aside == "" {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), asidePrefix) || strings.HasPrefix(e.Name(), stagingPrefix) {
			continue
		}
		if err := os.Rename(filepath.Join(string(d), e.Name()), filepath.Join(aside, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// busyError marks a retryable join failure from a coordinator host that did respond.
type busyError struct{ error }

// joinedNode returns the name of the node in a remote machine's data directory, or "" if the
// machine has not joined.
func joinedNode(d layout.Dir) (string, error) {
	if !exists(d.Joined()) {
		return "", nil
	}
	files, _ := fs.Glob(os.DirFS(string(d)), "*/*/node.json") // fails only on a malformed pattern
	if len(files) != 1 {
		return "", fmt.Errorf("%s holds %d nodes instead of one: delete it, and the machine will join again", d, len(files))
	}
	f, err := layout.ReadNode(d.Node(filepath.Dir(files[0])))
	return f.Name, err
}

// requestJoin sends a join request to the coordinator host and returns the node's files.
func requestJoin(ctx context.Context, token trust.Token, req JoinRequest) (got joinResponse, err error) {
	payload, err := json.Marshal(req)
	if err != nil {
		return got, err
	}
	urlPath := joinPath
	if req.Has != "" {
		urlPath = rejoinPath
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+token.Addr+urlPath, bytes.NewReader(payload))
	if err != nil {
		return got, err
	}
	r.Header.Set("Authorization", token.Bearer())
	transport := network.HTTP(req.Network)
	transport.TLSClientConfig, transport.DisableKeepAlives = token.Client(), true
	resp, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		return got, retryableError{fmt.Errorf("cannot reach the cluster: %w. Check that `meridian invite` is still running and that no firewall blocks this machine", err)}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxJoinResponse+1))
	switch {
	case err != nil:
		return got, retryableError{fmt.Errorf("the cluster's response was cut off; a token from `meridian invite` is now used up, so create another: %w", err)}
	case resp.StatusCode == http.StatusConflict:
		return got, retryableError{busyError{fmt.Errorf("the cluster rejected the join request: %s", strings.TrimSpace(string(body[:min(len(body), 1000)])))}}
	case resp.StatusCode != http.StatusOK:
		return got, fmt.Errorf("the cluster rejected the join request: %s", strings.TrimSpace(string(body[:min(len(body), 1000)])))
	case len(body) > maxJoinResponse:
		return got, fmt.Errorf("the cluster's response exceeds %d bytes", maxJoinResponse)
	}
	if err := json.Unmarshal(body, &got); err != nil {
		return got, fmt.Errorf("malformed response from the cluster: %w", err)
	}
	return got, nil
}
