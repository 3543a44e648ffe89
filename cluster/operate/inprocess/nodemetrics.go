package inprocess

import (
	"io"
	"net/http"

	"github.com/meridian-kms/meridian/region/peer/network"
)

// serveNodeMetrics relays a node's /metrics, because nodes in memory have no port to scrape.
func (c *Cluster) serveNodeMetrics(w http.ResponseWriter, r *http.Request) {
	n, ok := c.Client().Layout.Node(r.PathValue("region") + "/" + r.PathValue("number"))
	if !ok {
		http.Error(w, "The cluster has no such node; GET /_meridian/ lists the nodes.", http.StatusNotFound)
		return
	}
	req, err := http.NewRequestWithContext(r.Context(), http.MethodGet, "http://"+n.KMS+"/metrics", nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	transport := network.HTTP(c.Program.Network)
	transport.DisableKeepAlives = true
	resp, err := transport.RoundTrip(req)
	if err != nil {
		http.Error(w, "Node "+n.Name+" does not respond.", http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, resp.Body) // fails only if a connection has closed
}
