package controlapi

import (
	"encoding/json"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// maxLargeRequests is the number of requests that each large route serves at once.
const maxLargeRequests = 4

// encoded is a route's result as JSON, with a final newline.
type encoded []byte

// large limits the concurrency of a route whose memory grows with the cluster's keys or requests. The HTTP server
// bounds responses only once they are written, so a request keeps its slot until its result is encoded. It does not
// keep it while writing, which would let a client that does not read block the others.
func (rt route) large() route {
	slots := make(chan struct{}, maxLargeRequests)
	serve := rt.serve
	rt.serve = func(r request) (any, error) {
		httpserver.ReleaseSlot(r.Context())
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}

		result, err := serve(r)
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(result)
		return encoded(append(text, '\n')), err
	}
	return rt
}
