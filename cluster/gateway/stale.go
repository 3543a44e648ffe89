package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// EventualConsistency returns the switch for eventual consistency inside a Region.
func (g *Gateway) EventualConsistency() *eventual.Switch { return g.eventual }

// forwardStale serves a request that matches stale-read fault rules. It serves an earlier state for
// the first rule that would change the response and whose skip, count and probability let it fire.
func (g *Gateway) forwardStale(e *exchange, matches []rules.Hit) response {
	alternatives, _ := g.probe(e) // if the probe fails, the request itself reports the cause
	for _, hit := range matches {
		i := slices.IndexFunc(alternatives, func(a stale.Alternative) bool {
			hasCause := hit.Rule.After == "" || slices.Contains(a.Causes, hit.Rule.After)
			hasError := hit.Rule.Error == "" || hit.Rule.Error == a.Error
			return hasCause && hasError
		})
		if i >= 0 && g.rules.Fire(hit, &e.Request) {
			e.staleRule = hit.Rule.ID
			return g.forward(e, inject.Directive{Before: alternatives[i].BeforeSeq})
		}
	}
	return g.forwardLagged(e)
}

// forwardLagged serves a request from a randomly lagging state if simulated eventual consistency is
// on, and normally otherwise.
func (g *Gateway) forwardLagged(e *exchange) response {
	return g.forward(e, inject.Directive{Lag: g.eventual.NextLag()})
}

// probe asks a node which responses the request would have received at earlier log positions. It
// has no side effects.
func (g *Gateway) probe(e *exchange) (alternatives []stale.Alternative, err error) {
	if !g.file.AllowsStaleReads() {
		return nil, eventual.ErrNotAllowed
	}
	resp := g.proxy(scratchWriter{header: http.Header{}}, e, inject.Directive{Probe: true})
	if resp.Status != http.StatusOK {
		return nil, fmt.Errorf("ask the node how earlier states would respond (simulated stale read): status %d: "+
			"%.200s", resp.Status, resp.Body)
	}
	if err := json.Unmarshal(resp.Body, &alternatives); err != nil {
		return nil, fmt.Errorf("ask the node how earlier states would respond (simulated stale read): %w", err)
	}
	return alternatives, nil
}

// scratchWriter receives the headers of a response that the client must not see. Gateway.proxy calls
// no other method.
type scratchWriter struct {
	http.ResponseWriter
	header http.Header
}

func (w scratchWriter) Header() http.Header { return w.header }

// pinsNode reports whether a Region's requests should all go to one node, as stale reads require.
// Once DescribeKey has shown a key past Creating or Updating, a stale read must not show those
// states again, and only the node that served the DescribeKey knows that it did.
func (g *Gateway) pinsNode() bool { return g.eventual.On() || g.rules.HasStaleReads() }
