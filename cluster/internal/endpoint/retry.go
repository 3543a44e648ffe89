package endpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
)

// The delay before a retry doubles from minBackoff up to maxBackoff.
const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 20 * time.Second
)

// Call sends a request, and repeats it as [Endpoint.Retries] allows. An API error is returned as a
// Response with a Code; a non-nil error means that no KMS response arrived.
func (e Endpoint) Call(ctx context.Context, region, operation string, input any) (Response, error) {
	backoff := minBackoff
	for attempt := 0; ; attempt++ {
		a, err := e.send(ctx, region, operation, input)
		if attempt >= e.Retries || !readOnly(operation) || !transient(a, err) {
			return a, err
		}
		// Jitter keeps clients that share a request quota from retrying in step.
		if wake.Sleep(ctx, backoff/2+rand.N(backoff/2)) != nil {
			return Response{}, ctx.Err()
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

func readOnly(operation string) bool {
	return strings.HasPrefix(operation, "Describe") || strings.HasPrefix(operation, "Get") ||
		strings.HasPrefix(operation, "List")
}

// transient reports whether another attempt may succeed. Refused connections and DNS or TLS errors
// do not count: they usually mean a wrong address, which the user should learn at once.
func transient(r Response, err error) bool {
	switch {
	case r.Status == http.StatusTooManyRequests: // a proxy may send this status without a KMS error code
		return true
	case err != nil:
		return errors.As(err, new(timeoutError)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
			errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	}
	return r.Code == "ThrottlingException" || (r.Status >= http.StatusInternalServerError && !r.Unimplemented())
}

// timeoutError reports that one attempt exceeded requestTimeout.
type timeoutError struct{ operation string }

// Error implements error.
func (e timeoutError) Error() string {
	return fmt.Sprintf("no response to %s within %s", e.operation, requestTimeout)
}
