package node

import (
	"net/http"
	"slices"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/internal/journal"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// journalChange adds an applied log record to the undo log that rebuilds earlier states. It does
// nothing unless injected stale reads are enabled.
func (n *Node) journalChange(c statedb.Change) {
	switch {
	case n.journal == nil:
	case c.All:
		n.journal.Clear()
	case c.Record != nil:
		erased := len(c.Erased) > 0 || slices.ContainsFunc(c.Record.Events, func(e eventlog.Event) bool {
			return codec.Name(e) == "KeyDeleted" // the key may have had no material
		})
		change := journal.Change{Seq: c.Seq, Record: c.Record, Keys: c.Keys, Before: c.Before, Erased: erased}
		n.journal.Append(change, n.config.Wall())
	}
}

// withProbes wraps the handler for requests from the gateway. A probe only lists the stale responses
// that a request could receive. It is authenticated like a request, but is not throttled, audited or
// counted.
func (n *Node) withProbes(next http.Handler, verifier awsjson.Verifier) http.Handler {
	if n.journal == nil {
		return next
	}
	probes := awsjson.New(awsjson.Config{
		Dispatch:  n.region.Dispatch,
		Verifier:  verifier,
		RequestID: uuid.NewString,
		Node:      n.config.Node.Name,
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if inject.From(r.Context()).Probe {
			probes.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}
