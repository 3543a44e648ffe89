package controlapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
)

// sourceHeader is the response header that has a freshness.Notice, in JSON, for each Region that a view has read.
// Unlike the messages in noteHeader, a client can omit these, or print them once for several requests.
const sourceHeader = "Meridian-Source"

// writeNotices adds the notices of the queries that used ctx to a response.
func writeNotices(ctx context.Context, h http.Header) {
	for _, n := range freshness.Latest(ctx) {
		text, _ := json.Marshal(n) // it has only strings
		h.Add(sourceHeader, string(text))
	}
}

// readNotices reports the notices of a response as if its queries had run in this process.
func readNotices(ctx context.Context, h http.Header) {
	for _, text := range h.Values(sourceHeader) {
		var n freshness.Notice
		if err := json.Unmarshal([]byte(text), &n); err == nil {
			freshness.Report(ctx, n)
		}
	}
}

// noticeLine returns n as a line of a stream. It always has a warning, because clients of earlier releases take
// any other line for an item.
func noticeLine(n freshness.Notice) StreamLine {
	return StreamLine{Warning: cmp.Or(n.Text, n.Region+" is current again"), Source: &n}
}
