package httpserver

import (
	"bufio"
	"context"
	"net/http"
	"time"
)

// Room is the former name of [ResponseBuffer].
//
// Deprecated: Use [ResponseBuffer].
func Room(w http.ResponseWriter) []byte {
	return ResponseBuffer(w)
}

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// ReadAnswer is the former name of [ReadResponse].
//
// Deprecated: Use [ReadResponse].
func ReadAnswer(in *bufio.Reader, resp *Response) error {
	return ReadResponse(in, resp)
}

// Answer is the former name of [Server.ServeInProcess].
//
// Deprecated: Use [Server.ServeInProcess].
func (s *Server) Answer(ctx context.Context, r *http.Request, deadline time.Time, resp *Response) error {
	return s.ServeInProcess(ctx, r, deadline, resp)
}

// AwaitTurn is the former name of [AcquireSlot].
//
// Deprecated: Use [AcquireSlot].
func AwaitTurn(r *http.Request) error {
	return AcquireSlot(r)
}

// Waits is the former name of [ReleaseSlot].
//
// Deprecated: Use [ReleaseSlot].
func Waits(ctx context.Context) {
	ReleaseSlot(ctx)
}

// Know is the former name of [FairQueue.SetAccount].
//
// Deprecated: Use [FairQueue.SetAccount].
func (q *FairQueue) Know(accessKey string, account string) {
	q.SetAccount(accessKey, account)
}

// ErrTooLate is the former name of [ErrOverloaded].
//
// Deprecated: Use [ErrOverloaded].
var ErrTooLate = ErrOverloaded

// ErrNoRoom is the former name of [ErrBodyEvicted].
//
// Deprecated: Use [ErrBodyEvicted].
var ErrNoRoom = ErrBodyEvicted
