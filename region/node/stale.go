package node

import (
	"net/http"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/stale"
)

// journalChange adds an applied log record to the undo log that rebuilds earlier states. It does
// nothing unless injected stale reads are enabled.
func (n *Node) journalChange(c keystore.Change) {
	switch {
	case n.journal == nil:
	case c.All:
		n.journal.Clear()
	case c.Record != nil:
		n.journal.Append(stale.Change{Seq: c.Seq, Record: c.Record, Keys: c.Keys, Before: c.Before, Erased: len(c.Erased) > 0}, n.config.Wall())
	}
}

// acceptStaleQueries wraps next so that the gateway (front door) can ask for a request to be served
// from an earlier state. Use it only on the gateway's listener, because reading an earlier state
// bypasses DisableKey and RevokeGrant.
func (n *Node) acceptStaleQueries(next http.Handler, verifier awsjson.Verifier) http.Handler {
	if n.journal == nil {
		return next
	}
	// A probe only lists the stale responses that a request could receive. It is authenticated like
	// a request, but is not throttled, audited or counted.
	probes := fromFront(awsjson.New(awsjson.Config{Dispatch: n.region.Dispatch, Verifier: verifier, RequestID: uuid.NewString, Node: n.config.Node.Name}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, directive := range r.Header[forward.RequestIDHeader] {
			q, ok := stale.ParseDirective(directive)
			if !ok {
				continue
			}
			r = r.WithContext(stale.WithQuery(r.Context(), q))
			if q.Probe {
				probes.ServeHTTP(w, r)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
