// Package clustertest provides fake node processes for testing code that starts, stops and queries
// a cluster.
//
// A fake node has a real directory, real ports and an admin API, but stores no keys. The running
// voter with the lowest number is the leader. Nodes are ready immediately, and a partitioned link
// reports one key pending replication. Marker files in a node's directory inject failures: see
// [Crash] and [NeverReady]. Raft membership is kept in a file in the Region's directory.
//
// Call [Main] from TestMain, and reserve ports with [FreePort]. [Node] stops all its goroutines
// before it returns.
package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Marker files in a fake node's directory. With Crash the node exits at startup with CrashCode;
// with NeverReady it never becomes ready.
const (
	Crash      = "crash"
	NeverReady = "deaf"
)

// CrashCode is the exit code of a fake node whose directory contains the Crash file.
const CrashCode = 7

// node is a fake cluster node.
type node struct {
	file     *layout.Cluster
	self     *layout.Node
	dir      layout.NodeDir
	faults   *fault.Layer
	settings replication.LiveSettings
	trust    *trust.Identity
	stop     context.CancelFunc
}

// Node runs a fake node until ctx is canceled or the admin API requests a shutdown.
func Node(ctx context.Context, d layout.Dir, name string, log *slog.Logger) error {
	file, err := layout.ReadCluster(d)
	if err != nil {
		return err
	}
	n := &node{file: file, dir: d.Node(name)}
	var ok bool
	n.self, ok = file.Node(name)
	if !ok {
		return fmt.Errorf("no node %s", name)
	}
	own, err := layout.ReadNode(n.dir)
	if err != nil {
		return err
	}
	if own.ID != n.self.ID {
		return fmt.Errorf("directory belongs to node %s, not %s", own.ID, n.self.ID)
	}
	if n.hasMarker(Crash) { // a test has put this file in the node's directory to make the start fail
		log.Error("as it was told, this node ends")
		os.Exit(CrashCode)
	}
	// Load the node's identity for mutual TLS.
	n.trust, err = trust.Load(d, file, trust.Name{Role: trust.Node, Node: name, ID: n.self.ID})
	if err != nil {
		return err
	}
	const faultSeed = 1
	n.faults = fault.New(name, fault.Names(file), faultSeed) // holds the injected network faults
	if err := n.loadFaultsAndSettings(d); err != nil {
		return err
	}
	ctx, n.stop = context.WithCancel(ctx)
	defer n.stop()
	log.Info("node started", "node", name)
	return n.serve(ctx, log)
}

// loadFaultsAndSettings applies the injected faults and replication settings saved in d.
func (n *node) loadFaultsAndSettings(d layout.Dir) error {
	table, err := fault.Load(d.FaultsFile())
	if err != nil {
		return err
	}
	if err := n.faults.Set(table); err != nil {
		return err
	}
	settings, err := replication.LoadSettings(d.ReplicationFile())
	if err != nil {
		return err
	}
	return n.settings.Set(settings)
}

func (n *node) hasMarker(name string) bool {
	_, err := os.Stat(filepath.Join(string(n.dir), name))
	return err == nil
}

// serve runs the fake node's listeners until ctx is done or a server fails. The internal port
// multiplexes the admin API and the KMS requests from the gateway. The KMS port serves clients directly.
func (n *node) serve(ctx context.Context, log *slog.Logger) error {
	g, ctx := errgroup.WithContext(ctx)
	serve := func(l net.Listener, h http.Handler) {
		s := &http.Server{Handler: h}
		g.Go(func() error {
			if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
		g.Go(func() error {
			<-ctx.Done()
			grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			return s.Shutdown(grace)
		})
	}
	internal, err := net.Listen("tcp", n.self.Internal)
	if err != nil {
		return err
	}
	self := forward.Hello{Cluster: n.file.ID, Region: layout.RegionOf(n.self.Name)} // for the handshake
	admitAll := func(trust.Name) error { return nil }
	mutualTLS := n.trust.Gate(admitAll) // accepts any certificate from the cluster's CA
	port := forward.Listen(internal, self, mutualTLS, new(net.Dialer).DialContext, log)
	defer port.Close()
	serve(port.Admin(), n.admin())
	serve(port.Gateway(), n.kms()) // requests from the gateway
	// Bind the KMS port last, as a real node does, so that an open KMS port implies a working admin API.
	kms, err := net.Listen("tcp", n.self.KMS)
	if err != nil {
		n.stop()
		return errors.Join(err, g.Wait())
	}
	serve(kms, n.kms())
	return g.Wait()
}

// kms returns the handler for the KMS port. It serves health checks and echoes other requests
// together with the node's name.
func (n *node) kms() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /_meridian/health", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /_meridian/ready", func(w http.ResponseWriter, _ *http.Request) {
		if !n.ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		reply(w, map[string]string{"node": n.self.Name, "host": r.Host, "body": string(body)})
	})
	return mux
}

// admin returns the handler for the fake node's admin API. Its routes report status, replication lag and
// events, set the injected network faults and the replication settings ("dials"), and stop the node.
func (n *node) admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.status()) })
	mux.HandleFunc("GET /v1/lag", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.lag()) })
	mux.HandleFunc("GET /v1/backlog", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.backlog()) })
	mux.HandleFunc("PUT /v1/faults", func(w http.ResponseWriter, r *http.Request) {
		var t fault.Table
		err := json.NewDecoder(r.Body).Decode(&t)
		if err == nil {
			err = n.faults.Set(t)
		}
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		reply(w, adminapi.Faults{Version: n.faults.Version()})
	})
	mux.HandleFunc("PUT /v1/dials", func(w http.ResponseWriter, r *http.Request) {
		var d replication.Settings
		err := json.NewDecoder(r.Body).Decode(&d)
		if err == nil {
			err = n.settings.Set(d)
		}
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		reply(w, n.settings.Current())
	})
	mux.HandleFunc("GET /v1/events", n.events)
	// This tells a node that cluster.json has changed. The fake rereads that file on each use anyway.
	mux.HandleFunc("POST /v1/layout", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	})
	members := &membership{node: n}
	members.handle(mux) // adds the routes that list, add and remove Raft members
	mux.HandleFunc("POST /v1/shutdown", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusAccepted)
		n.stop()
	})
	return mux
}

func (n *node) ready() bool {
	n.finishJoin()
	return !n.hasMarker(NeverReady) && n.isActiveMember()
}

// status returns the node's status. The leader is the Region's first voter that responds.
func (n *node) status() adminapi.Status {
	s := adminapi.Status{
		ClusterID: n.file.ID, Region: layout.RegionOf(n.self.Name), Name: n.self.Name, ID: n.self.ID, PID: os.Getpid(),
		Role: adminapi.Follower, Term: 1, Ready: n.ready(), Seq: 1, Life: 1,
		Endpoint: "http://" + n.self.KMS, FaultVersion: n.faults.Version(),
	}
	if n.self.ReadReplica {
		s.Role = adminapi.Nonvoter
	}
	for i, other := range n.region().Nodes {
		if !n.isVoter(&other) {
			continue
		}
		if other.Name == n.self.Name {
			s.Role, s.Term = adminapi.Leader, uint64(i+1)
			break
		}
		if n.responds(other) {
			break
		}
	}
	return s
}

// responds reports whether another node passes a health check. A paused node is recognized by its
// process state, because a timeout cannot tell it from a node that waits for a CPU.
func (n *node) responds(other layout.Node) bool {
	if p, _ := process.Node(n.root(), other.Name).Find(); p.Paused {
		return false
	}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + other.KMS + "/_meridian/health")
	if err != nil {
		return false
	}
	resp.Body.Close()
	return true
}

// lag reports replication lag: one pending key for each Region that is partitioned from this one.
func (n *node) lag() []relay.Lag {
	lags := []relay.Lag{}
	table, _ := fault.Load(n.root().FaultsFile())
	for _, r := range n.file.Regions {
		if r.Name == layout.RegionOf(n.self.Name) {
			continue
		}
		l := relay.Lag{From: layout.RegionOf(n.self.Name), To: r.Name, LinkUp: true}
		for _, rule := range table.Live(time.Now()) {
			onLink := (rule.A == l.From && rule.B == l.To) || (rule.A == l.To && rule.B == l.From)
			if rule.Kind == fault.Partition && onLink {
				l.LinkUp = false
				l.PendingKeys = 1
				l.OldestMillis = 1500
			}
		}
		lags = append(lags, l)
	}
	return lags
}

// backlog reports the same work as lag, for a wait for convergence. The pending keys have no IDs to list.
func (n *node) backlog() relay.Backlog {
	links := n.lag()
	hasPending := slices.ContainsFunc(links, func(l relay.Lag) bool { return l.PendingKeys > 0 })
	return relay.Backlog{Mark: 1, ReceivedAll: true, PendingAll: !hasPending, Links: links}
}

// events serves two fixed KeyCreated events an hour apart, the same on every node of the Region.
func (n *node) events(w http.ResponseWriter, r *http.Request) {
	out := json.NewEncoder(w)
	for i, at := range []string{"2026-01-01T00:00:00.000Z", "2026-01-01T01:00:00.000Z"} {
		e := adminapi.Event{
			Region: layout.RegionOf(n.self.Name),
			Seq:    uint64(i + 1),
			Time:   at,
			Type:   "KeyCreated",
			Key:    fmt.Sprintf("mrk-%032x", i+1),
			Data:   json.RawMessage(`{}`),
		}
		if key := r.URL.Query().Get("key"); key == "" || key == e.Key {
			_ = out.Encode(e)
		}
	}
}

func reply(w http.ResponseWriter, v any) {
	_ = json.NewEncoder(w).Encode(v) // fails only if the client disconnected
}
