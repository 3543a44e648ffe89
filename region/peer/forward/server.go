package forward

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/keyengine"
)

// Peer is the set of RPCs that a node serves to other nodes of its Region.
type Peer interface {
	// Position returns a read index (Raft ReadIndex), or an error if this node is not the leader.
	Position(ctx context.Context) (Position, error)
	// WallClock returns the node's clock in Unix milliseconds.
	WallClock() int64
	// Clocks returns the node's readings for a vote on the time.
	Clocks() Clocks
	// MemberStatus returns this node's Raft membership status.
	MemberStatus() MemberStatus
	// RecordUses records key usage reported by another node. It fails if this node is not the
	// leader.
	RecordUses(ctx context.Context, uses []keyengine.Use) error
	// CheckDisk returns an error unless the node's disks are fast enough for a Raft election.
	CheckDisk(ctx context.Context) error
	// Invite asks the node to replace the leader of term, which cannot serve.
	Invite(term uint64)
	// Reach returns the number of other Regions with which the node could replicate, or 0 if it could not lead.
	Reach(ctx context.Context) int
}

// Handler returns the handler for requests from the Region's other nodes, which arrive on [Port.RPCs]. It
// routes forwarded KMS requests to calls, and the internal RPCs to peer.
func Handler(calls http.Handler, peer Peer) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /{$}", calls)
	mux.HandleFunc("GET "+pathPosition, func(w http.ResponseWriter, r *http.Request) {
		pos, err := peer.Position(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeJSON(w, pos)
	})
	mux.HandleFunc("GET "+pathClock, func(w http.ResponseWriter, r *http.Request) {
		serveClocks(w, r, peer)
	})
	mux.HandleFunc("GET "+pathMemberStatus, func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, peer.MemberStatus())
	})
	mux.HandleFunc("GET "+pathReach, func(w http.ResponseWriter, r *http.Request) {
		writeJSON(w, peer.Reach(r.Context()))
	})

	mux.HandleFunc("POST "+pathUses, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxUsesBytes))
		var uses []keyengine.Use
		if err == nil {
			uses, err = readUses(body)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := peer.RecordUses(r.Context(), uses); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})

	mux.HandleFunc("POST "+pathCheckDisk, func(w http.ResponseWriter, r *http.Request) {
		if err := peer.CheckDisk(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("POST "+pathInvite, func(w http.ResponseWriter, r *http.Request) {
		term, err := strconv.ParseUint(r.URL.RawQuery, 10, 64)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		peer.Invite(term)
		w.WriteHeader(http.StatusNoContent)
	})
	return mux
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	// Encode fails only if the requesting node has disconnected.
	_ = json.NewEncoder(w).Encode(v)
}
