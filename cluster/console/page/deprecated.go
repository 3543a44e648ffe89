package page

import (
	"context"
	"io"
	"net/url"

	"github.com/meridian-kms/meridian/region/audit"
)

// Act is the former name of [Action].
//
// Deprecated: Use [Action].
type Act = Action

// Done is the former name of [ActionResult].
//
// Deprecated: Use [ActionResult].
type Done = ActionResult

// More is the former name of [FeedDelta].
//
// Deprecated: Use [FeedDelta].
type More = FeedDelta

// Unclear is the former name of [BadRequestError].
//
// Deprecated: Use [BadRequestError].
type Unclear = BadRequestError

// Forget is the former name of [Handler.Reset].
//
// Deprecated: Use [Handler.Reset].
func (h *Handler) Forget() {
	h.Reset()
}

// Answer is the former name of [Handler.Handle].
//
// Deprecated: Use [Handler.Handle].
func (h *Handler) Answer(ctx context.Context, name string, q url.Values, body io.Reader) (any, error) {
	return h.Handle(ctx, name, q, body)
}

// News is the former name of [HistoryEntry].
//
// Deprecated: Use [HistoryEntry].
type News = HistoryEntry

// Refused is the former name of [History.AddRejected].
//
// Deprecated: Use [History.AddRejected].
func (h *History) Refused(r *audit.Record) {
	h.AddRejected(r)
}

// NewPast is the former name of [NewSnapshots].
//
// Deprecated: Use [NewSnapshots].
func NewPast(limit int) *Snapshots {
	return NewSnapshots(limit)
}

// Tried is the former name of [Exchange].
//
// Deprecated: Use [Exchange].
type Tried = Exchange

// Question is the former name of [AccessQuery].
//
// Deprecated: Use [AccessQuery].
type Question = AccessQuery
