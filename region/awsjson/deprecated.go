package awsjson

import (
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/audit"
)

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// TurnAway is the former name of [Handler.Reject].
//
// Deprecated: Use [Handler.Reject].
func (h *Handler) TurnAway(w http.ResponseWriter, apiErr *kmsapi.Error) {
	h.Reject(w, apiErr)
}

// Undecided is the former name of [Outcome.AuditRejection].
//
// Deprecated: Use [Outcome.AuditRejection].
func (o *Outcome) Undecided(now func() int64) (audit.Call, bool) {
	return o.AuditRejection(now)
}
