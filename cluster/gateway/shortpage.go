package gateway

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/region/api/inject"
)

// forwardShortPage serves the first page of a list with no items, and a marker that leads to all of
// them. The node still executes the request, so that one that must fail gets its error.
func (g *Gateway) forwardShortPage(e *exchange) response {
	resp := g.forward(e, inject.Directive{})
	if resp.Status != http.StatusOK {
		e.outcome.Injected, e.outcome.Rule = "", ""
		return resp
	}
	page := map[string]any{e.op.ItemsField: []any{}, "Truncated": true, "NextMarker": inject.StartMarker}
	resp.Body, _ = json.Marshal(page) // these values always encode
	resp.Header.Set("Content-Length", strconv.Itoa(len(resp.Body)))
	return resp
}
