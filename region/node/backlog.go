package node

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
)

// getBacklog serves the leader's report for a wait for convergence. A node that is not sure to know
// the Region's backlog responds with an error, never with an empty report.
func (a *adminAPI) getBacklog(w http.ResponseWriter, r *http.Request) {
	since, err := strconv.ParseUint(r.URL.Query().Get("since"), 10, 64)
	if err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("since must be 0 or the mark of an earlier report: %w", err))
		return
	}
	term := a.log.Leadership().Term
	backlog, err := a.relay.Backlog(term, since, func() ([]keyengine.Ref, error) {
		return a.region.OverdueKeys(r.Context())
	})
	if now := a.log.Leadership(); err == nil && (!now.Leader || now.Term != term) {
		err = eventlog.ErrNotLeader // the read barrier also succeeds on a follower
	}
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, err)
		return
	}
	backlog.AbortedHandoffs = len(a.repeatableHandoffs())
	backlog.Halted = a.haltedKeys() // last, because an alarm removes its key from the pending ones
	writeJSON(w, backlog)
}
