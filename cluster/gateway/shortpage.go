package gateway

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/region/api/inject"
)

// forwardShortPage serves the first page of a list with no items, and a marker that leads to all of
// them. The node still executes the request, so that one that must fail gets its error.
func (g *Gateway) forwardShortPage(x *exchange) response {
	resp := g.forward(x, inject.Directive{})
	if resp.Status != http.StatusOK {
		x.outcome.Injected, x.outcome.Rule = "", ""
		return resp
	}
	page := map[string]any{x.op.Page: []any{}, "Truncated": true, "NextMarker": inject.StartMarker}
	resp.Body, _ = json.Marshal(page) // these values always encode
	resp.Header.Set("Content-Length", strconv.Itoa(len(resp.Body)))
	return resp
}
