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
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/scratch"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxAdminBody bounds the body of an admin request in bytes.
const maxAdminBody = 1 << 20

// checkpointPrefix begins the names of copies of the state.
const checkpointPrefix = "checkpoint-"

// adminHandler serves the admin protocol.
func (n *Node) adminHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.Status()) })
	mux.HandleFunc("GET /v1/serves", n.serves)
	mux.HandleFunc("GET /v1/lag", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.lag()) })
	mux.HandleFunc("GET /v1/clock", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.clock()) })
	mux.HandleFunc("POST /v1/clock", n.advanceClock)
	mux.HandleFunc("POST /v1/seed", n.seedKey)
	mux.HandleFunc("POST /v1/call", n.callAsRoot)
	mux.HandleFunc("POST /v1/fence", n.fenceLost)
	mux.HandleFunc("POST /v1/promote", n.forcePromote)
	mux.HandleFunc("PUT /v1/faults", n.putFaults)
	mux.HandleFunc("POST /v1/layout", n.postLayout)
	mux.HandleFunc("PUT /v1/shared", n.putShared)
	mux.HandleFunc("POST /v1/ring", n.copyRing)
	mux.HandleFunc("GET /v1/ring/check", n.checkRing)
	mux.HandleFunc("POST /v1/identity", n.reloadIdentity)
	mux.HandleFunc("GET /v1/dials", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.replicationSettings().Now()) })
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
		most := int64(maxAdminBody)
		if r.Method == http.MethodPut && r.URL.Path == "/v1/shared" {
			most = control.MaxShared
		}
		r.Body = http.MaxBytesReader(w, r.Body, most)
		mux.ServeHTTP(w, r)
	})
}

// authorized lets requests through that carry the token.
func (n *Node) authorized(h http.Handler) http.Handler {
	want := []byte("Bearer " + n.config.Token)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), want) != 1 {
			refuse(w, http.StatusUnauthorized, errors.New("the token of admin.json is needed"))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// Status returns what this node knows about itself.
func (n *Node) Status() control.Status {
	c, meta, lead := &n.config, n.store.Meta(), n.log.Leadership()
	s := control.Status{
		ClusterID: c.Cluster.ID, Region: c.Region.Name, Name: c.Node.Name, ID: c.Node.ID, PID: os.Getpid(), Version: c.Version,
		Role: control.Follower, Term: n.log.Term(), Ready: n.ready(),
		Seq: meta.Seq, Digest: hex.EncodeToString(meta.Digest[:]), Chain: hex.EncodeToString(meta.Chain[:]), Life: n.region.Life(), Archived: meta.Archived.Seq,
		FeatureLevel: n.region.Level(), KnownLevel: keyengine.FeatureLevel,
		Endpoint: "http://" + c.Node.KMS, FaultVersion: c.Faults.Version(), Identity: control.Identity(n.keys.State()), StartedAt: n.started.UnixMilli(),
	}
	if own, member := n.membership(context.Background()); member && !own.Voter {
		s.Role = control.Nonvoter
	}
	if lead.Leader {
		s.Role = control.Leader
	}
	if u := n.region.Undestroyed(); u != nil && len(u.Nodes) > 0 {
		s.Undestroyed = &control.Undestroyed{Materials: u.Materials, Nodes: u.Nodes}
	}
	for _, other := range n.currentRegion().Nodes { // by address: a node that was replaced has an id that this one never read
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
		refuse(w, http.StatusBadRequest, fmt.Errorf("fault table: %w", err))
		return
	}
	if err := n.config.Faults.Set(t); err != nil {
		refuse(w, http.StatusBadRequest, err)
		return
	}
	reply(w, control.Faults{Version: n.config.Faults.Version()})
}

func (n *Node) reloadIdentity(w http.ResponseWriter, _ *http.Request) {
	if err := n.keys.Reload(); err != nil {
		n.config.Logger.Warn("the identity file is not in force, the old one stays", "err", err)
	}
	reply(w, control.Identity(n.keys.State()))
}

// sweep removes copies of the state that a killed node or command left behind.
func (n *Node) sweep() error {
	if err := scratch.Sweep(string(n.config.Dir), checkpointPrefix); err != nil {
		n.config.Logger.Warn("old copies of the state stay: delete them by hand", "err", err)
	}
	return nil
}

// newCheckpoint is where a copy of the state may be made. What a killed node leaves there, sweep removes.
func (n *Node) newCheckpoint() string {
	return filepath.Join(string(n.config.Dir), checkpointPrefix+strconv.FormatInt(time.Now().UnixNano(), 36))
}

func (n *Node) checkpoint(w http.ResponseWriter, _ *http.Request) {
	path := n.newCheckpoint()
	if err := n.store.Checkpoint(path); err != nil {
		refuse(w, http.StatusInternalServerError, errors.Join(err, os.RemoveAll(path)))
		return
	}
	reply(w, control.Checkpoint{Path: path})
}

// checkRing serves `meridian verify` when it cannot open this node's key ring itself.
func (n *Node) checkRing(w http.ResponseWriter, _ *http.Request) {
	state := n.store.View()
	defer state.Close()
	reply(w, control.RingCheck(region.CheckRing(state, n.config.Ring)))
}

func (n *Node) getMembers(w http.ResponseWriter, r *http.Request) {
	list, err := n.log.Members(r.Context())
	if err != nil {
		refuse(w, statusOf(err), err)
		return
	}
	answer := make([]control.Member, 0, len(list))
	for _, m := range list {
		answer = append(answer, control.Member(m))
	}
	reply(w, answer)
}

func (n *Node) postMember(w http.ResponseWriter, r *http.Request) {
	var m control.Member
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		refuse(w, http.StatusBadRequest, fmt.Errorf("member: %w", err))
		return
	}
	n.changed(w, n.members.add(r.Context(), raftlog.Member(m)), "added", m.ID)
}

func (n *Node) deleteMember(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	n.changed(w, n.members.remove(r.Context(), id), "removed", id)
}

// changed answers a change of the membership.
func (n *Node) changed(w http.ResponseWriter, err error, what, id string) {
	if err != nil {
		refuse(w, statusOf(err), err)
		return
	}
	n.config.Logger.Info("membership changed", what, id)
	w.WriteHeader(http.StatusNoContent)
}

func (n *Node) shutdown(w http.ResponseWriter, _ *http.Request) {
	if n.config.Stop == nil {
		refuse(w, http.StatusNotImplemented, errors.New("this node is stopped by what started it"))
		return
	}
	w.WriteHeader(http.StatusAccepted)
	n.config.Stop()
}

// kill ends the process as a crash would. There is no answer.
func (n *Node) kill(w http.ResponseWriter, _ *http.Request) {
	if n.config.Stop == nil {
		refuse(w, http.StatusNotImplemented, errors.New("this node shares its process with others"))
		return
	}
	n.config.Logger.Warn("this node is killed, as an operator wants")
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	os.Exit(128 + int(syscall.SIGKILL)) // the first process of a container cannot kill itself
}

// getEvents streams the events of the log, and with follow=1 goes on with those to come.
func (n *Node) getEvents(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, err := seqOf(q.Get("from"))
	if err != nil {
		refuse(w, http.StatusBadRequest, err)
		return
	}
	key := q.Get("key")
	if i := strings.LastIndex(key, "/"); i >= 0 {
		key = key[i+1:] // of a key ARN
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	flush := http.NewResponseController(w)
	for {
		for stored := range n.history(r.Context(), from, missing(w)) {
			for _, e := range n.describe(stored) {
				if key != "" && e.Key != key {
					continue
				}
				if out.Encode(e) != nil {
					return
				}
			}
			from = stored.Seq + 1
		}
		if q.Get("follow") == "" || flush.Flush() != nil || n.store.WaitApplied(r.Context(), from) != nil {
			return
		}
	}
}

// getRecords streams the records of the log as they are stored, to the present end.
func (n *Node) getRecords(w http.ResponseWriter, r *http.Request) {
	from, err := seqOf(r.URL.Query().Get("from"))
	if err != nil {
		refuse(w, http.StatusBadRequest, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	for stored := range n.history(r.Context(), from, missing(w)) {
		if out.Encode(control.Record{Seq: stored.Seq, Record: stored.Record}) != nil {
			return
		}
	}
}

// missing says at the end of an answer why it lacks something.
func missing(w http.ResponseWriter) func(error) {
	return func(err error) {
		w.Header().Set(http.TrailerPrefix+control.MissingTrailer, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// seqOf is the seq that a query asks for; empty: the first.
func seqOf(text string) (uint64, error) {
	if text == "" {
		return 1, nil
	}
	seq, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("from=%s is not a seq", text)
	}
	return max(seq, 1), nil
}

// writeAdminFile writes the address and the token of the admin socket, for operators that may read the node's folder.
func (c *Config) writeAdminFile() error {
	return layout.WriteFile(c.Dir.Admin(), layout.AdminFile{Format: layout.Format, Addr: c.Admin.Addr().String(), Token: c.Token}, 0o600)
}

func reply(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client is gone
}

func refuse(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": err.Error()})
}
