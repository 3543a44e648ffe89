package node

import (
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sts"
	"github.com/meridian-kms/meridian/region/node/metrics"
)

// registerMetrics registers the node's components as metric sources.
func (n *Node) registerMetrics() {
	n.metrics.Watch(metrics.Parts{
		Log: n.log.Stats, Region: n.region.Stats, Store: n.store.Stats, Audit: n.auditor.log.Stats,
		Relay: n.relay.Stats, Lag: n.relay.Lag, Ready: n.ready,
	})
}

// observeRequest updates the metrics and the audit log for a completed KMS request.
func (n *Node) observeRequest(o awsjson.Outcome) {
	n.metrics.ObserveRequest(o.Operation, o.Code, o.Took, o.Call.Forwarded)
	n.auditor.auditRejectedRequest(o)
}

// observeSTSRequest updates the metrics and the audit log for a completed STS request.
func (n *Node) observeSTSRequest(o sts.Outcome) {
	code := ""
	if o.Err != nil {
		code = o.Err.Code
	}
	n.metrics.ObserveSTSRequest(o.Operation, code)
	n.auditor.auditSTSRequest(o)
}

// Metrics returns the node's Prometheus metrics.
func (n *Node) Metrics() *metrics.Node { return n.metrics }
