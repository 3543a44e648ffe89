package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// A remote machine joins by presenting a token to the coordinator host. `meridian invite` accepts
// its token once, and the supervisor accepts its token repeatedly. The machine receives one node
// directory, and the coordinator keeps a copy until that node responds.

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
	// ExistingID is the ID of the node whose directory the machine already holds, if any.
	ExistingID string `json:"has,omitempty"`
	// ClusterID is the cluster of that node, and Life is its Region's life as the machine
	// knows it, or 0. Earlier releases send neither.
	ClusterID string `json:"clusterId,omitempty"`
	Life      uint64 `json:"life,omitempty"`
	// Network connects to the coordinator host. Nil means TCP.
	Network network.Network `json:"-"`
}

// foreignError means that the coordinator host has no say over the node that a machine already has.
type foreignError struct {
	error
	restored bool // the coordinator runs a restored cluster, but not one that descends from the node's
}

// restoredHeader carries foreignError.restored in a response.
const restoredHeader = "X-Meridian-Restored"

// advice tells the operator of the machine with the data directory d what to do.
func (e foreignError) advice(d layout.Dir) string {
	if e.restored {
		return fmt.Sprintf("The coordinator was restored from backups that the node's cluster did not take, "+
			"so the node may hold newer keys. To keep them, put the coordinator's previous data directory back. "+
			"To join this coordinator without them, stop the node, move %s aside, and run `join` again", d)
	}
	return fmt.Sprintf("Put the coordinator's data directory back, or restore it from backups. "+
		"To join this coordinator instead, stop the node and move %s aside", d)
}

// checkCoordinator returns a foreignError unless a coordinator host with the layout c may replace the machine's
// node. A node's absence from c proves that it was removed only if c continues the node's cluster. The join token
// does not prove that: a coordinator that lost its data directory creates a new cluster with the same token.
func (req *JoinRequest) checkCoordinator(c *layout.Cluster) error {
	if req.ClusterID == "" || slices.Contains(c.RestoredFrom, req.ClusterID) {
		return nil
	}
	if req.ClusterID != c.ID {
		err := fmt.Errorf("the node belongs to cluster %.40q, but the coordinator runs cluster %q", req.ClusterID, c.ID)
		return foreignError{error: err, restored: len(c.RestoredFrom) > 0}
	}
	if r, ok := c.Region(req.Region); ok && max(r.Life, 1) < req.Life {
		err := fmt.Errorf("the coordinator's data directory predates the last recovery of %s", r.Name)
		return foreignError{error: err}
	}
	return nil
}

// JoinResponse carries a node's files to a joining machine.
type JoinResponse struct {
	Node  string       `json:"node"`  // node name
	Files layout.Files `json:"files"` // contents of the machine's data directory
}

// packNode collects the files and certificates that a remote machine needs to run n: the cluster's shared
// configuration, the node's identity (node.json) and its key ring.
//
// Two processes with the same node ID could vote twice in a Raft term. packNode therefore records in node.json
// that the node is taken by attempt, the random ID of the joining process. Only that one can fetch it again.
func (m *Manager) packNode(n layout.Node, attempt string) (resp JoinResponse, err error) {
	resp.Node = n.Name
	// The shared files include the key for STS session tokens. Create it if no local node has done so.
	if _, err := keyring.OpenSessions(m.Dir.SessionKey(), m.Layout.ID, rand.Reader); err != nil {
		return resp, err
	}
	if resp.Files, err = m.Dir.Shared(); err != nil {
		return resp, err
	}
	nodeDir := m.Dir.Node(n.Name)
	nodeFile, err := layout.ReadNode(nodeDir)
	if err != nil {
		return resp, err
	}
	nodeFile.ClaimedBy = cmp.Or(attempt, rand.Text()) // without an attempt ID, no retry can match
	if err := layout.WriteNode(nodeDir, nodeFile); err != nil {
		return resp, err
	}
	ring := nodeDir.Ring()
	for _, file := range []string{nodeDir.NodeFile(), ring.Root, ring.Keystore} {
		text, err := os.ReadFile(file)
		if err != nil {
			return resp, err
		}
		resp.Files[path.Join(n.Name, filepath.Base(file))] = text
	}
	// Issue the node's certificate, and the client certificate that it presents to external key stores (XKS).
	issuer, err := trust.Load(m.Dir, m.Layout, trust.Name{Role: trust.Operator})
	if err != nil {
		return resp, err
	}
	name := trust.Name{Role: trust.Node, Node: n.Name, ID: n.ID}
	xksClientName := xks.KMSName(layout.RegionOf(n.Name))
	certificatesFile := filepath.Base(m.Dir.JoinedCert())
	resp.Files[certificatesFile], err = issuer.Grant(name, xksClientName)
	return resp, err
}

// canDeliver reports whether a remote node's staged directory may be sent to the joining process
// that attempt identifies. It may not if another process already received it: that node may have
// voted and then lost its disk, so reusing its ID could cast a second vote in one Raft term.
func (m *Manager) canDeliver(n layout.Node, attempt string) bool {
	f, err := layout.ReadNode(m.Dir.Node(n.Name))
	return err == nil && f.ID == n.ID && datadir.Exists(m.Dir.Node(n.Name).Keystore()) &&
		(f.ClaimedBy == "" || f.ClaimedBy == attempt)
}

// removeDelivered erases the coordinator's copy of a remote node's directory once the node is
// running. The supervisor and `meridian invite` may call it concurrently.
func (m *Manager) removeDelivered(n layout.Node) error {
	d := m.Dir.Node(n.Name)
	if !n.Remote || !datadir.Exists(d.Keystore()) {
		return nil
	}
	unlock, err := m.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	if !datadir.Exists(d.NodeFile()) {
		return nil
	}
	if err := d.Ring().Erase(); err != nil {
		return err
	}
	err = os.Remove(d.NodeFile())
	_ = os.Remove(string(d)) // succeeds only if the directory is empty
	return err
}

// ServeJoins starts a TLS server that authenticates join requests with token and passes them to
// handle. The returned function shuts the server down.
func (m *Manager) ServeJoins(
	token trust.Token, handle func(JoinRequest) (JoinResponse, error),
) (end func(context.Context), err error) {
	host, port, err := net.SplitHostPort(token.Addr)
	if err != nil {
		return nil, err
	}
	config, err := token.Server()
	if err != nil {
		return nil, err
	}
	listener, err := network.Or(m.Network).Listen(layout.Bind(net.JoinHostPort(PeersHost(m.Layout), port)))
	if err != nil {
		return nil, err
	}
	server := httpserver.New(httpserver.Config{Names: []string{host}, Handler: joinHandler(token, handle)})
	go func() { _ = server.Serve(tls.NewListener(listener, config)) }() // returns on Shutdown
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			server.Close()
		}
	}, nil
}

// joinHandler authenticates and decodes join requests, and passes them to handle. Of its error statuses,
// the joining machine retries only 409 Conflict.
func joinHandler(token trust.Token, handle func(JoinRequest) (JoinResponse, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		knownPath := r.URL.Path == joinPath || r.URL.Path == rejoinPath
		if !knownPath || !token.Matches(r.Header.Get("Authorization")) {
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
		if err := CheckHost(req.Host); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		resp, err := handle(req)
		foreign, isForeign := errors.AsType[foreignError](err)
		switch {
		case errors.Is(err, errTokenUsed):
			http.Error(w, err.Error(), http.StatusGone)
		case isForeign:
			w.Header().Set(restoredHeader, strconv.FormatBool(foreign.restored))
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		case err != nil:
			http.Error(w, err.Error(), http.StatusConflict)
		default:
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(resp) // the machine retries if the response is lost
		}
	}
}

// HandleJoin answers a machine that wants to run a node of a Region. If the machine's node is still in the
// cluster, the response has only its name. Otherwise it has the files of a node: one that was already prepared
// for that machine, a replacement for one that the machine lost, or a new one. A machine with a node of another
// cluster, or one that this host has no record of, is rejected before anything changes.
//
// HandleJoin fails instead of waiting for the Region's lock, so that it never delays a recovery; the machine
// retries.
func (m *Manager) HandleJoin(ctx context.Context, req JoinRequest) (resp JoinResponse, err error) {
	if err := req.checkCoordinator(m.Layout); err != nil {
		m.Logf("warning: the machine %s keeps its node and does not join: %v. "+
			"If this host lost its data directory, put it back or restore the backups", req.Host, err)
		return resp, err
	}
	region, ok := m.Layout.Region(req.Region)
	if !ok {
		return resp, fmt.Errorf("the cluster has no Region %.80q: choose one with --region", req.Region)
	}
	if req.ExistingID != "" {
		region, err = m.regionAfterRecovery(region) // a recovery may drop that node
		if err != nil {
			return resp, err
		}
		for _, name := range m.Layout.Nodes() { // of all Regions, because the machine may have named the wrong one
			if n, _ := m.Layout.Node(name); n.ID == req.ExistingID {
				return JoinResponse{Node: name}, nil
			}
		}
		if err := m.checkRemoved(req); err != nil {
			m.Logf("warning: the machine %s keeps its node and does not join: %v", req.Host, err)
			return resp, err
		}
	}
	// Adding a node to a running Raft group needs a leader, so fail early without one. The exception is a
	// prepared node: a Raft member whose files wait here, and have not gone to another joining process.
	existing, found := remoteNodeAt(region, req.Host)
	prepared := found && m.canDeliver(existing, req.Attempt)
	if region.Bootstrapped && !prepared {
		if _, err := m.client().Leader(ctx, region); err != nil {
			return resp, fmt.Errorf("%w and cannot accept nodes: "+
				"run `meridian status` on the coordinator host for advice", err)
		}
	}
	unlock, err := m.tryLockRegion(region.Name)
	if err != nil {
		return resp, err
	}
	defer unlock()
	region, _ = m.Layout.Region(req.Region) // locking has reloaded m.File
	n, err := m.assignNode(ctx, region, req)
	if err != nil {
		return resp, err
	}
	m.Logf("assigned node %s to %s", n.Name, req.Host)
	return m.packNode(n, req.Attempt)
}

// regionAfterRecovery returns region as a recent recovery has left it, or an error if a recovery may still be
// in progress. A recovery has a staging directory, and holds the Region's lock until it ends.
func (m *Manager) regionAfterRecovery(region *layout.Region) (*layout.Region, error) {
	if !datadir.Exists(datadir.NodeStaging(m.Dir, region.Name)) {
		return region, nil
	}
	unlock, err := m.tryLockRegion(region.Name) // also reloads m.File
	if err != nil {
		return nil, err
	}
	unlock()
	reloaded, _ := m.Layout.Region(region.Name)
	return reloaded, nil
}

// remoteNodeAt returns the Region's node on a remote host.
func remoteNodeAt(r *layout.Region, host string) (layout.Node, bool) {
	i := slices.IndexFunc(r.Nodes, func(n layout.Node) bool { return n.Remote && n.Host() == host })
	if i < 0 {
		return layout.Node{}, false
	}
	return r.Nodes[i], true
}

// assignNode returns the node for a joining machine, provisioning it unless it is already prepared.
// The caller must hold the Region's lock.
func (m *Manager) assignNode(ctx context.Context, region *layout.Region, req JoinRequest) (layout.Node, error) {
	n, found := remoteNodeAt(region, req.Host)
	if !found {
		place, readReplica := region.Name, false
		for _, slot := range region.Awaited {
			if slot.Host == req.Host {
				place, readReplica = slot.Name, slot.ReadReplica
			}
		}
		return m.provisionNew(ctx, place, readReplica, req.Host)
	}
	if m.canDeliver(n, req.Attempt) {
		return n, nil
	}
	// The machine has lost the node's files, so the node must be replaced.
	if _, err := m.client().NodeStatus(ctx, n.Name); err == nil {
		return n, fmt.Errorf("node %s is still running at %s, so another machine cannot replace it", n.Name, req.Host)
	}
	n, _, err := m.provision(ctx, n)
	if err != nil {
		return n, fmt.Errorf("node %s needs a new ID, because it may already have run and voted at %s: %w",
			n.Name, req.Host, err)
	}
	return n, nil
}
