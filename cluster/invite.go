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

// A node on another machine comes with a token. Here the token is taken by `meridian invite`, once, or by the supervisor, for as long as
// it runs. Join, on the other machine, shows the token and gets the folder of one node. That folder waits here until the node answers.

// DefaultInvitation is how long an invitation waits.
const DefaultInvitation = time.Hour

const (
	joinPath   = "/_meridian/join"
	rejoinPath = "/_meridian/rejoin" // for a machine that has a node: the answer has no files if that is still one
	maxWelcome = 64 << 20            // bytes: a key ring grows with the keys that were deleted
)

// JoinRequest is what the other machine says of itself.
type JoinRequest struct {
	Region string `json:"region,omitempty"` // in which it is to have a node; empty: as the invitation says
	Host   string `json:"host,omitempty"`   // where others reach it; empty: where it comes from
	// Attempt is a random text that only the asking process has. As long as that asks, it has started no node: it may get the same one again.
	Attempt string `json:"attempt,omitempty"`
	// Has is the id of the node whose folder the machine has; empty: none.
	Has string `json:"has,omitempty"`
	// Network leads it to the home; nil: TCP.
	Network network.Network `json:"-"`
}

// joinResponse is what it gets.
type joinResponse struct {
	Node  string       `json:"node"`  // its name
	Files layout.Files `json:"files"` // of the cluster's folder there
}

// pack is what the machine of a node on another machine needs. The folder here says first which attempt to join gets it.
func (c *Cluster) pack(n layout.Node, attempt string) (w joinResponse, err error) {
	w.Node = n.Name
	if _, err := keyring.OpenSessions(c.Dir.SessionKey(), c.File.ID, rand.Reader); err != nil { // no node may have run here that made it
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

// waitsFor says whether the folder of a node on another machine is here, and no other attempt to join can have started the node. One that
// lost its disk since may have voted: under its old id it would not know.
func (c *Cluster) waitsFor(n layout.Node, attempt string) bool {
	f, err := layout.ReadNode(c.Dir.Node(n.Name))
	return err == nil && f.ID == n.ID && exists(c.Dir.Node(n.Name).Keystore()) && (f.TakenBy == "" || f.TakenBy == attempt)
}

// delivered removes the folder that waited here for the machine of a node, which has it. The supervisor and `meridian invite` may both do so.
func (c *Cluster) delivered(n layout.Node) error {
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
	_ = os.Remove(string(d)) // it stays if there is something in it
	return err
}

// takeToken listens for machines that come with a token, and answers each with what give returns.
func (c *Cluster) takeToken(token trust.Token, give func(JoinRequest) (joinResponse, error)) (end func(context.Context), err error) {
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
			http.Error(w, "the request is damaged: "+err.Error(), http.StatusBadRequest)
			return
		}
		if req.Host == "" {
			req.Host, _, _ = net.SplitHostPort(r.RemoteAddr) // of a connection
		}
		err := CheckHost(req.Host)
		var answer joinResponse
		if err == nil {
			answer, err = give(req)
		}
		switch {
		case errors.Is(err, errUsed):
			http.Error(w, err.Error(), http.StatusGone)
		case err != nil:
			http.Error(w, err.Error(), http.StatusConflict)
		default:
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(answer) // a machine that misses the answer asks again
		}
	})})
	go func() { _ = server.Serve(tls.NewListener(listener, config)) }() // it ends with Shutdown
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTime)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			server.Close()
		}
	}, nil
}

// errUsed is that a machine came with the token already.
var errUsed = errors.New("this token was used already: each lets in one node, and `meridian invite` makes another")

// Invite adds a node on the machine that comes with a token, which say passes on, and returns when that node is ready. Place and
// readReplica are as for Add. The token is good once, and until the time is over or ctx ends.
//
// If the node does not become ready, it is out of the cluster again when Invite returns.
func (c *Cluster) Invite(ctx context.Context, place string, readReplica bool, within time.Duration, say func(token string)) (Addition, error) {
	region, err := c.regionToGrow(place)
	if err != nil {
		return Addition{}, err
	}
	if len(c.File.Authority) == 0 {
		return Addition{}, errors.New("an earlier version made this cluster, and it has no authority yet: `meridian down` and `meridian up` once")
	}
	token := trust.NewToken(net.JoinHostPort(peersHost(c.File), strconv.Itoa(region.Port+layout.InternalOffset)))
	type reply struct {
		joinResponse
		err error
	}
	var used atomic.Bool
	came, replies := make(chan JoinRequest), make(chan reply)
	end, err := c.takeToken(token, func(req JoinRequest) (joinResponse, error) {
		if !used.CompareAndSwap(false, true) {
			return joinResponse{}, errUsed
		}
		came <- req
		r := <-replies
		return r.joinResponse, r.err
	})
	if err != nil {
		return Addition{}, fmt.Errorf("no machine can be invited to %s now, perhaps because another invitation waits: %w", region.Name, err)
	}
	defer end(ctx)
	say(token.String())
	waiting, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var req JoinRequest
	select {
	case req = <-came:
	case <-waiting.Done():
		if used.CompareAndSwap(false, true) {
			return Addition{}, cmp.Or(ctx.Err(), fmt.Errorf("%w: no machine joined within %v, and the token has expired", ErrUnknown, within))
		}
		req = <-came // in the last moment
	}
	return c.receive(ctx, place, readReplica, req, func(w joinResponse, err error) { replies <- reply{w, err} })
}

// receive answers a machine that came with a new node, and returns when that is ready, or out of the cluster again.
func (c *Cluster) receive(ctx context.Context, place string, readReplica bool, req JoinRequest, answer func(joinResponse, error)) (did Addition, err error) {
	c.Note("a machine came: %s", req.Host)
	unlock, err := c.claimRegion(ctx, layout.RegionOf(place))
	if err != nil {
		answer(joinResponse{}, err)
		return did, err
	}
	defer unlock()
	n, err := c.grow(ctx, place, readReplica, req.Host)
	if err != nil {
		answer(joinResponse{}, err)
		return did, err
	}
	did = Addition{Name: n.Name, ID: n.ID, ReadReplica: readReplica}
	w, err := c.pack(n, req.Attempt)
	answer(w, err)
	if err == nil {
		err = c.admit(ctx, n)
	}
	if err == nil {
		return did, nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTime)
	defer cancel()
	left := c.evict(undo, n)
	if left == nil {
		_, left = c.forget(undo, n, true)
	}
	if left != nil {
		return did, fmt.Errorf("%w; and node %s is still in the cluster: `meridian remove %s`: %w", err, n.Name, n.Name, left)
	}
	return did, fmt.Errorf("node %s did not become ready, and is out of the cluster again: %w", n.Name, err)
}

// Join makes the folder of a node for which a cluster on another machine waits, and returns the node's name. The folder must be empty, or
// not be there. If the token is refused, nothing is left in it.
func Join(ctx context.Context, dir string, token trust.Token, req JoinRequest) (d layout.Dir, name string, err error) {
	if d, err = client.Folder(dir); err != nil {
		return d, "", err
	}
	err = createAtomically(d, func(made layout.Dir) error {
		got, err := show(ctx, token, req)
		if err != nil {
			return err
		}
		name = got.Node
		return made.Take(got.Files)
	})
	if errors.Is(err, errMade) {
		err = fmt.Errorf("%w: %s holds a cluster, or a node, already: name another folder with --data", ErrUsage, d)
	}
	return d, name, err
}

// later is an error of what may succeed later.
type later struct{ error }

// Unwrap returns what is in the way.
func (l later) Unwrap() error { return l.error }

// JoinPatiently is Join for a machine that joins by itself whenever it starts: it waits for the cluster, and finds what an earlier call
// left in the folder.
func JoinPatiently(ctx context.Context, dir string, token trust.Token, req JoinRequest, note func(string, ...any)) (d layout.Dir, name string, err error) {
	if d, err = client.Folder(dir); err != nil {
		return d, "", err
	}
	req.Attempt = rand.Text()
	if err := completeAside(d); err != nil {
		return d, "", err
	}
	name, err = joined(d)
	if err == nil && name != "" {
		name, err = renew(ctx, d, name, token, req, note)
	}
	if name != "" || err != nil {
		return d, name, err
	}
	for said := ""; ; {
		if d, name, err = Join(ctx, dir, token, req); !errors.As(err, new(later)) {
			return d, name, err
		}
		if now := err.Error(); now != said {
			said = now
			note("waiting: %s", now)
		}
		if client.Wait(ctx, time.Second) != nil {
			return d, "", err
		}
	}
}

// renewTime is how long a machine waits for word whether its node is still one, while its Region is made anew.
const renewTime = time.Minute

// renew asks the home whether the node in a folder is still one. If its Region was made anew without it, the machine gets another node, and the
// old one's files are put aside. Where the home is away, or does not say, the node goes on as it is.
func renew(ctx context.Context, d layout.Dir, name string, token trust.Token, req JoinRequest, note func(string, ...any)) (string, error) {
	f, err := layout.ReadNode(d.Node(name))
	if err != nil {
		return name, nil // the node says by itself what is wrong with it
	}
	req.Has = f.ID
	asking, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	for {
		got, err := show(asking, token, req)
		switch {
		case err == nil && len(got.Files) > 0:
			aside, err := setAside(d)
			if err != nil {
				return "", err
			}
			note("node %s (%s) is in the cluster no more. Its files are in %s: delete them when you no longer need them, they hold keys", name, f.ID, aside)
			return got.Node, createAtomically(d, func(made layout.Dir) error { return made.Take(got.Files) })
		case !errors.As(err, new(busy)) || client.Wait(asking, time.Second) != nil:
			return name, ctx.Err()
		}
	}
}

// setAside moves all files of a machine that joined into a folder among them: the folder itself may be a mount. The mark of such a machine goes
// first: where it is gone, and others are still there, completeAside goes on.
func setAside(d layout.Dir) (aside string, err error) {
	aside = filepath.Join(string(d), asidePrefix+time.Now().UTC().Format(asideStamp))
	if err := os.Mkdir(aside, 0o700); err != nil {
		return "", err
	}
	if err := os.Rename(d.Joined(), filepath.Join(aside, filepath.Base(d.Joined()))); err != nil {
		return "", err
	}
	return aside, completeAside(d)
}

// completeAside moves what a setAside that was broken off left behind to where the mark is.
func completeAside(d layout.Dir) error {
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
		if strings.HasPrefix(e.Name(), asidePrefix) || strings.HasPrefix(e.Name(), unfinished) {
			continue
		}
		if err := os.Rename(filepath.Join(string(d), e.Name()), filepath.Join(aside, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// busy is a later of a home that answers.
type busy struct{ error }

// joined returns the name of the node that the folder of a machine that joined has; empty: none.
func joined(d layout.Dir) (string, error) {
	if !exists(d.Joined()) {
		return "", nil
	}
	files, _ := fs.Glob(os.DirFS(string(d)), "*/*/node.json") // fails only on a malformed pattern
	if len(files) != 1 {
		return "", fmt.Errorf("%s holds %d nodes, and not one: delete it, and the machine joins anew", d, len(files))
	}
	f, err := layout.ReadNode(d.Node(filepath.Dir(files[0])))
	return f.Name, err
}

// show presents the token to the cluster and returns the node's files.
func show(ctx context.Context, token trust.Token, req JoinRequest) (got joinResponse, err error) {
	about, err := json.Marshal(req)
	if err != nil {
		return got, err
	}
	way := joinPath
	if req.Has != "" {
		way = rejoinPath
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+token.Addr+way, bytes.NewReader(about))
	if err != nil {
		return got, err
	}
	r.Header.Set("Authorization", token.Bearer())
	transport := network.HTTP(req.Network)
	transport.TLSClientConfig, transport.DisableKeepAlives = token.Client(), true
	resp, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		return got, later{fmt.Errorf("cannot reach the cluster: %w. Does `meridian invite` still run there, and does a firewall block this machine?", err)}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxWelcome+1))
	switch {
	case err != nil:
		return got, later{fmt.Errorf("the cluster's answer broke off; a token of `meridian invite` is used then: ask for another: %w", err)}
	case resp.StatusCode == http.StatusConflict:
		return got, later{busy{fmt.Errorf("the cluster refused: %s", strings.TrimSpace(string(body[:min(len(body), 1000)])))}}
	case resp.StatusCode != http.StatusOK:
		return got, fmt.Errorf("the cluster refused: %s", strings.TrimSpace(string(body[:min(len(body), 1000)])))
	case len(body) > maxWelcome:
		return got, fmt.Errorf("the cluster's answer is longer than %d bytes", maxWelcome)
	}
	if err := json.Unmarshal(body, &got); err != nil {
		return got, fmt.Errorf("the cluster's answer is damaged: %w", err)
	}
	return got, nil
}
