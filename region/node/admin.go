package node

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/scratch"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxAdminBody is the maximum size of an admin request body, in bytes.
const maxAdminBody = 1 << 20

// checkpointPrefix is the name prefix of state store checkpoints in the node directory.
const checkpointPrefix = "checkpoint-"

// adminHandler returns the handler for the admin API, whose client is in package control. It also limits
// the size of request bodies.
func (n *Node) adminHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, n.Status()) })
	mux.HandleFunc("GET /v1/serves", n.serves)
	mux.HandleFunc("GET /v1/lag", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, n.lag()) })
	mux.HandleFunc("GET /v1/backlog", n.getBacklog)
	mux.HandleFunc("GET /v1/aborted-handoffs", n.getAbortedHandoffs)
	mux.HandleFunc("GET /v1/attempts", n.getAttempts)
	mux.HandleFunc("GET /v1/clock", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, n.clock()) })
	mux.HandleFunc("POST /v1/clock", n.advanceClock)
	mux.HandleFunc("POST /v1/seed", n.seedKey)
	mux.HandleFunc("PUT /v1/hold", n.hold.put)
	mux.HandleFunc("PUT /v1/lag/exempt", n.putLagExemption)
	mux.HandleFunc("POST /v1/call", n.callAsRoot)
	mux.HandleFunc("POST /v1/fence", n.fenceLost)
	mux.HandleFunc("POST /v1/promote", n.forcePromote)
	mux.HandleFunc("PUT /v1/faults", n.putFaults)
	mux.HandleFunc("POST /v1/throttle", n.reloadThrottle)
	mux.HandleFunc("POST /v1/layout", n.postLayout)
	mux.HandleFunc("PUT /v1/shared", n.putShared)
	mux.HandleFunc("POST /v1/ring", n.copyRing)
	mux.HandleFunc("GET /v1/ring/check", n.checkRing)
	mux.HandleFunc("POST /v1/identity", n.reloadIdentity)
	mux.HandleFunc("GET /v1/dials", n.getSettings)
	mux.HandleFunc("PUT /v1/dials", n.putSettings)
	mux.HandleFunc("GET /v1/events", n.getEvents)
	mux.HandleFunc("GET /v1/records", n.getRecords)
	mux.HandleFunc("GET /v1/keys", n.getHoldings)
	mux.HandleFunc("GET /v1/keys/{id}", n.getKey)
	mux.HandleFunc("POST /v1/explain", n.explain)
	mux.HandleFunc("POST /v1/checkpoint", n.checkpoint)
	mux.HandleFunc("DELETE /v1/checkpoint/{name}", n.deleteCheckpoint)
	mux.HandleFunc("GET /v1/files/{path...}", n.getFiles)
	mux.HandleFunc("GET /v1/backup", n.getBackup)
	mux.HandleFunc("GET /v1/members", n.getMembers)
	mux.HandleFunc("POST /v1/members", n.postMember)
	mux.HandleFunc("DELETE /v1/members/{id}", n.deleteMember)
	mux.HandleFunc("POST /v1/shutdown", n.shutdown)
	mux.HandleFunc("POST /v1/kill", n.kill)
	mux.HandleFunc("POST /v1/pause", n.pause)
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		limit := int64(maxAdminBody)
		if r.Method == http.MethodPut && r.URL.Path == "/v1/shared" { // uploads the cluster's configuration files
			limit = control.MaxShared
		}
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		mux.ServeHTTP(httpserver.WriteAtOwnPace(w), r) // a backup or a replay takes longer the larger the Region is
	})
}

// requireToken wraps h to reject requests that lack the admin bearer token.
func (n *Node) requireToken(h http.Handler) http.Handler {
	want := []byte("Bearer " + n.config.Token)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), want) != 1 {
			err := errors.New("missing or invalid admin token; use the token in admin.json")
			writeError(w, http.StatusUnauthorized, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// Status returns the node's identity, Raft role, readiness and applied log position.
func (n *Node) Status() control.Status {
	c := &n.config
	meta := n.store.Meta()
	lead := n.log.Leadership()
	s := control.Status{
		ClusterID:    c.Cluster.ID,
		Region:       c.Region.Name,
		Name:         c.Node.Name,
		ID:           c.Node.ID,
		PID:          os.Getpid(),
		Version:      c.Version,
		Role:         control.Follower,
		Term:         n.log.Term(),
		Ready:        n.ready(),
		Seq:          meta.Seq,
		Digest:       hex.EncodeToString(meta.Digest[:]), // hash of the state
		Chain:        hex.EncodeToString(meta.Chain[:]),  // head of the event log's hash chain
		Life:         n.region.Life(),                    // recovery epoch: rises when the Region loses part of its log
		Archived:     meta.Archived.Seq,                  // the last log record that has moved to the archive
		FeatureLevel: n.region.Level(),                   // version of the stored and wire formats in use
		KnownLevel:   keyengine.FeatureLevel,             // the highest one that this binary supports
		Endpoint:     "http://" + c.Node.KMS,
		FaultVersion: c.Faults.Version(), // of the injected network faults
		Identity:     control.Identity(n.identities.State()),
		StartedAt:    n.started.UnixMilli(),
	}
	raft := n.log.Stats()
	s.CommitIndex, s.AppliedIndex = raft.Commit, raft.Applied
	s.RecentElections = raft.RecentTerms
	if own, member := n.membership(context.Background()); member && !own.Voter {
		s.Role = control.Nonvoter
	}
	if lead.Leader {
		s.Role = control.Leader
	}
	// The leader also reports the nodes that may still be able to decrypt deleted key material.
	if backlog := n.region.ShredBacklog(); backlog != nil && len(backlog.Nodes) > 0 {
		s.Undestroyed = &control.Undestroyed{Materials: backlog.Materials, Nodes: backlog.Nodes}
	}
	// Match the leader by address, because a replaced node has a new ID that this node may not have
	// loaded yet.
	for _, other := range n.currentRegion().Nodes {
		if other.Internal == lead.Addr {
			s.Leader = other.Name
		}
	}
	return s
}

func (n *Node) lag() []relay.Lag { return append([]relay.Lag{}, n.region.Lag()...) }

func (n *Node) putFaults(w http.ResponseWriter, r *http.Request) {
	var t fault.Table
	if err := json.NewDecoder(r.Body).Decode(&t); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode fault table: %w", err))
		return
	}
	if err := n.config.Faults.Set(t); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	writeJSON(w, control.Faults{Version: n.config.Faults.Version()})
}

func (n *Node) reloadIdentity(w http.ResponseWriter, _ *http.Request) {
	if err := n.identities.Reload(); err != nil {
		n.config.Logger.Warn("failed to reload the identity file; keeping the previous one", "err", err)
	}
	writeJSON(w, control.Identity(n.identities.State()))
}

// sweepCheckpoints removes checkpoints left behind by a killed node or command. A failure is only
// logged.
func (n *Node) sweepCheckpoints() error {
	if err := scratch.Sweep(string(n.config.Dir), checkpointPrefix); err != nil {
		n.config.Logger.Warn("failed to remove old checkpoints; delete them manually", "err", err)
	}
	return nil
}

// newCheckpointPath returns an unused path for a checkpoint. After a crash, sweepCheckpoints
// removes anything left at that path.
func (n *Node) newCheckpointPath() string {
	return filepath.Join(string(n.config.Dir), checkpointPrefix+strconv.FormatInt(time.Now().UnixNano(), 36))
}

func (n *Node) checkpoint(w http.ResponseWriter, _ *http.Request) {
	path := n.newCheckpointPath()
	if err := n.store.Checkpoint(path); err != nil {
		writeError(w, http.StatusInternalServerError, errors.Join(err, os.RemoveAll(path)))
		return
	}
	writeJSON(w, control.Checkpoint{Path: path})
}

// checkRing checks that the key ring can unwrap the stored key material. `meridian verify` uses
// this endpoint when it cannot open the key ring itself.
func (n *Node) checkRing(w http.ResponseWriter, _ *http.Request) {
	state := n.store.View()
	defer state.Close()
	writeJSON(w, control.RingCheck(region.CheckRing(state, n.config.Ring)))
}

func (n *Node) getMembers(w http.ResponseWriter, r *http.Request) {
	list, err := n.log.Members(r.Context())
	if err != nil {
		writeError(w, statusOf(err), err)
		return
	}
	out := make([]control.Member, 0, len(list))
	for _, m := range list {
		out = append(out, control.Member(m))
	}
	writeJSON(w, out)
}

func (n *Node) postMember(w http.ResponseWriter, r *http.Request) {
	var m control.Member
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode Raft member: %w", err))
		return
	}
	n.writeMembershipResult(w, n.members.add(r.Context(), raftlog.Member(m)), "added", m.ID)
}

func (n *Node) deleteMember(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	n.writeMembershipResult(w, n.members.remove(r.Context(), id), "removed", id)
}

// writeMembershipResult writes the HTTP response to a Raft membership change and logs a success.
func (n *Node) writeMembershipResult(w http.ResponseWriter, err error, action, id string) {
	if err != nil {
		writeError(w, statusOf(err), err)
		return
	}
	n.config.Logger.Info("membership changed", action, id)
	w.WriteHeader(http.StatusNoContent)
}

func (n *Node) shutdown(w http.ResponseWriter, _ *http.Request) {
	if n.config.Stop == nil {
		err := errors.New("this node cannot be shut down through the admin API; stop the process that hosts it")
		writeError(w, http.StatusNotImplemented, err)
		return
	}
	w.WriteHeader(http.StatusAccepted)
	n.config.Stop()
}

// errSharedProcess rejects a request that would affect the other nodes in this node's process too.
var errSharedProcess = errors.New(
	"this node shares its process with other nodes, so it cannot be killed or paused on its own",
)

// kill terminates the process with SIGKILL to simulate a crash. The client gets no response.
func (n *Node) kill(w http.ResponseWriter, _ *http.Request) {
	if n.config.Stop == nil {
		writeError(w, http.StatusNotImplemented, errSharedProcess)
		return
	}
	n.config.Logger.Warn("killing this node at an operator's request")
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	os.Exit(128 + int(syscall.SIGKILL)) // PID 1 in a container cannot send itself SIGKILL
}

// getEvents streams the event log as JSON lines, starting at the record in the parameter "from". "key"
// selects the events of one key, "raft" adds Raft terms and indexes, and "follow" keeps streaming new
// events. An HTTP trailer reports records that could not be read.
func (n *Node) getEvents(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, err := parseSeq(q.Get("from"))
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	key := q.Get("key")
	if i := strings.LastIndex(key, "/"); i >= 0 {
		key = key[i+1:] // reduce a key ARN to its key ID
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	controller := http.NewResponseController(w)
	for {
		for stored := range n.history(r.Context(), from, missingTrailer(w)) {
			for _, e := range n.describe(stored) {
				if key != "" && e.Key != key {
					continue
				}
				if q.Has("raft") {
					e.Term, e.Index = stored.Term, stored.Index
				}
				if err := out.Encode(e); err != nil { // the client disconnected
					return
				}
			}
			from = stored.Seq + 1
		}
		if q.Get("follow") == "" {
			return
		}
		if err := controller.Flush(); err != nil {
			return
		}
		if err := n.store.WaitApplied(r.Context(), from); err != nil {
			return
		}
	}
}

// getRecords streams the encoded log records, up to the last one applied.
func (n *Node) getRecords(w http.ResponseWriter, r *http.Request) {
	from, err := parseSeq(r.URL.Query().Get("from"))
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	for stored := range n.history(r.Context(), from, missingTrailer(w)) {
		if err := out.Encode(control.Record{Seq: stored.Seq, Record: stored.Record}); err != nil {
			return
		}
	}
}

// missingTrailer returns a callback that reports, in an HTTP trailer, why a streamed response is
// incomplete.
func missingTrailer(w http.ResponseWriter) func(error) {
	return func(err error) {
		w.Header().Set(http.TrailerPrefix+control.MissingTrailer, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// parseSeq parses the "from" query parameter as a log sequence number. The default is 1.
func parseSeq(text string) (uint64, error) {
	if text == "" {
		return 1, nil
	}
	seq, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("from=%s is not a valid log sequence number", text)
	}
	return max(seq, 1), nil
}

// writeAdminFile writes the admin listener's address and token to admin.json, which only the file's
// owner can read.
func (c *Config) writeAdminFile() error {
	f := layout.AdminFile{Format: layout.Format, Addr: c.Admin.Addr().String(), Token: c.Token}
	return layout.WriteFile(c.Dir.Admin(), f, 0o600)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client disconnected
}

func writeError(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": err.Error()})
}
