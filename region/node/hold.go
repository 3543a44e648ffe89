package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/control"
)

const (
	// holdPoll is the interval at which a held request, or the holder, checks whether it may proceed.
	holdPoll = 20 * time.Millisecond
	// holdTimeout is how long a request waits. It is below the timeouts of the AWS SDKs.
	holdTimeout = 20 * time.Second
)

// clientHold makes the requests on the node's own port wait while a seed file is applied, as the gateway
// does with the others. The hold is a lease, so it also ends if the holder is killed.
type clientHold struct {
	until  atomic.Pointer[time.Time] // nil if there is no hold
	inside atomic.Int64              // requests that have passed the hold and not ended
}

// tryEnter lets a request in unless it is held. The caller must then decrement h.inside.
func (h *clientHold) tryEnter() bool {
	h.inside.Add(1) // before the check, so that a new holder cannot miss the request
	if until := h.until.Load(); until == nil || time.Now().After(*until) {
		return true
	}
	h.inside.Add(-1)
	return false
}

// wrap applies the hold to next, apart from its health checks and metrics.
func (h *clientHold) wrap(next http.Handler, api *awsjson.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost && r.URL.Path != "/" {
			next.ServeHTTP(w, r)
			return
		}
		if !pollUntil(r.Context(), h.tryEnter) {
			api.Reject(w, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Nothing was done: the server is applying its seed file. Try again."))
			return
		}
		defer h.inside.Add(-1)
		next.ServeHTTP(w, r)
	})
}

// put starts, renews or ends the hold. Unless it ends it, it responds once the earlier requests have ended.
func (h *clientHold) put(w http.ResponseWriter, r *http.Request) {
	var hold control.Hold
	if err := json.NewDecoder(r.Body).Decode(&hold); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode hold: %w", err))
		return
	}
	if hold.Millis <= 0 {
		h.until.Store(nil)
		return
	}
	h.until.Store(new(time.Now().Add(time.Duration(hold.Millis) * time.Millisecond)))
	pollUntil(r.Context(), func() bool { return h.inside.Load() == 0 })
}

// pollUntil calls done until it returns true, for at most holdTimeout, and returns its last result.
func pollUntil(ctx context.Context, done func() bool) bool {
	for waited := time.Duration(0); !done(); waited += holdPoll {
		if waited >= holdTimeout {
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(holdPoll):
		}
	}
	return true
}
