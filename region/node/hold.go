package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/httpserver"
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
	lease  atomic.Pointer[holdLease] // nil if there is no hold
	inside atomic.Int64              // requests that arrived while there was no hold, and have not ended
}

type holdLease struct {
	until time.Time
	scope *adminapi.HoldScope // nil holds all requests
}

// active returns the current lease, or nil.
func (h *clientHold) active() *holdLease {
	if lease := h.lease.Load(); lease != nil && !time.Now().After(lease.until) {
		return lease
	}
	return nil
}

// tryEnter lets a request in if there is no hold. The caller must then decrement h.inside.
func (h *clientHold) tryEnter() bool {
	h.inside.Add(1) // before the check, so that a new holder cannot miss the request
	if h.active() == nil {
		return true
	}
	h.inside.Add(-1)
	return false
}

// wrap applies the hold to next, which serves a Region, apart from its health checks and metrics.
func (h *clientHold) wrap(next http.Handler, api *awsjson.Handler, region string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost && r.URL.Path != "/" {
			next.ServeHTTP(w, r)
			return
		}
		if h.tryEnter() {
			defer h.inside.Add(-1)
			next.ServeHTTP(w, r)
			return
		}
		body, apiErr := awsjson.ReadBody(w, r, awsjson.DefaultMaxBody)
		if apiErr != nil {
			api.Reject(w, apiErr)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		op, _ := kmsapi.Lookup(operation)
		entered := false
		mayProceed := func() bool {
			const unknownAccount = "" // the request is not authenticated yet
			if lease := h.active(); lease != nil {
				return lease.scope != nil && !lease.scope.Covers(region, unknownAccount, op, body)
			}
			entered = h.tryEnter()
			return entered
		}
		httpserver.ReleaseSlot(r.Context()) // so that held requests cannot keep the others waiting
		if !pollUntil(r.Context(), mayProceed) {
			api.Reject(w, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Nothing was done: the server is applying its seed file. Try again."))
			return
		}
		if entered {
			defer h.inside.Add(-1)
		}
		next.ServeHTTP(w, r)
	})
}

// put starts, renews or ends the hold. Unless it ends it, it responds once the earlier requests have ended.
func (h *clientHold) put(w http.ResponseWriter, r *http.Request) {
	var hold adminapi.Hold
	if err := json.NewDecoder(r.Body).Decode(&hold); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode hold: %w", err))
		return
	}
	if hold.Millis <= 0 {
		h.lease.Store(nil)
		return
	}
	until := time.Now().Add(time.Duration(hold.Millis) * time.Millisecond)
	h.lease.Store(&holdLease{until: until, scope: hold.Scope})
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
