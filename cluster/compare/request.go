package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	maxLostResponses = 3 // consecutive requests without a response that end a run
	readRetries      = 6
	probeTimeout     = 30 * time.Second
)

// perform sends the request of a step. An import first fetches its parameters.
func (r *runner) perform(ctx context.Context, region string, st step, input map[string]any) (endpoint.Response, error) {
	if st.material != "" {
		if a, err := r.wrap(ctx, region, st.material, input); err != nil || a.Code != "" {
			return a, err
		}
	}
	return r.request(ctx, region, st, input)
}

// request sends the request of st, with backoff while it is throttled or, unless st.once is set, while
// the key is being created or updated. It never repeats a request whose outcome is unknown, because
// CreateKey is not idempotent.
//
// A transport error becomes a response with the code "unavailable", which fails only the current test case. It
// is returned as an error, which ends the run, if the endpoint seems to be down or not to be KMS at all.
func (r *runner) request(ctx context.Context, region string, st step, input map[string]any) (endpoint.Response, error) {
	if _, described := input["Description"]; st.operation == "CreateKey" && !described {
		input = maps.Clone(input)
		input["Description"] = r.runName // lets cleanup find the key if the response is lost
	}
	start := time.Now()
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		resp, err := r.send(ctx, region, st.operation, input)
		switch {
		case ctx.Err() != nil:
			return resp, ctx.Err()
		case err != nil:
			r.lostResponses++
			seemsDown := r.lostResponses == maxLostResponses // in a row
			noRegionFoundYet := r.region == ""
			wrongService := errors.Is(err, endpoint.ErrNotKMS) && noRegionFoundYet
			if seemsDown || wrongService {
				return resp, err
			}
			return endpoint.Response{Code: "unavailable", Message: err.Error()}, nil
		}
		r.lostResponses = 0
		transitional := resp.Code == kmsapi.KMSInvalidStateException &&
			(strings.HasSuffix(resp.Message, " is creating.") || strings.HasSuffix(resp.Message, " is updating."))
		retryable := resp.Code == kmsapi.ThrottlingException || (transitional && !st.once)
		if !retryable || time.Since(start) > r.Timeout {
			return resp, nil
		}
		if err := wake.Sleep(ctx, pause); err != nil {
			return resp, err
		}
	}
}

// send sends a request once and records what it created. A request that creates something is not
// canceled in flight, because only its response identifies the new key. Endpoint.Call still
// applies its own timeout.
func (r *runner) send(ctx context.Context, region, operation string, input map[string]any) (endpoint.Response, error) {
	if err := ctx.Err(); err != nil {
		return endpoint.Response{}, err
	}
	if slices.Contains([]string{"CreateKey", "ReplicateKey", "CreateAlias"}, operation) {
		ctx = context.WithoutCancel(ctx)
	}
	a, err := r.Call(ctx, region, operation, input)
	if unknown := outcomeUnknown(a, err); unknown || a.Code == "" {
		r.record(region, operation, input, a.Output, unknown)
	}
	return a, err
}

// outcomeUnknown reports whether a failed request may have taken effect.
func outcomeUnknown(r endpoint.Response, err error) bool {
	return err != nil || r.Status >= http.StatusInternalServerError && !r.Unimplemented()
}

// mayBeStale reports whether a response is a NotFoundException that AWS's eventual consistency
// explains: the request names a key or alias that the run created recently. Local endpoints are
// expected to be consistent.
func (r *runner) mayBeStale(resp endpoint.Response, input map[string]any) bool {
	if resp.Code != kmsapi.NotFoundException || r.IsLocal() {
		return false
	}
	for _, value := range input {
		name, _ := value.(string)
		if slices.ContainsFunc(r.created.resources, func(res *resource) bool {
			return res.name == resourceName(name) && time.Since(res.createdAt) < r.Timeout
		}) {
			return true
		}
	}
	return false
}

// probe returns up to limit Regions that respond. Its timeout keeps retries from delaying the
// error for an endpoint that hangs.
func (r *runner) probe(ctx context.Context, limit int) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	regions, err := r.reader().AvailableRegions(ctx, r.Regions, limit)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("ListKeys did not succeed within %s", probeTimeout)
	}
	return regions, err
}

// reader returns the endpoint for listing and describing keys outside claims, where transient
// errors are safe to retry.
func (r *runner) reader() endpoint.Endpoint {
	e := r.Endpoint
	e.Retries = max(e.Retries, readRetries)
	return e
}
