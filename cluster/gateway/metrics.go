package gateway

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meridian-kms/meridian/region/node/metrics"
)

// Outcomes of one attempt to forward a request to a node, used as metric label values.
const (
	responded = "answered"
	unsent    = "unsent"  // the node did not receive or did not process the request, so a retry is safe
	unknown   = "unknown" // the request was sent, but no response arrived
)

// proxyMetrics holds the gateway's Prometheus metrics. Their cardinality is bounded, because no
// label value comes from a client.
type proxyMetrics struct {
	registry *prometheus.Registry
	calls    *prometheus.CounterVec
	duration *prometheus.HistogramVec
	attempts *prometheus.CounterVec
	ready    *prometheus.GaugeVec
}

func newProxyMetrics(version string) *proxyMetrics {
	c := &proxyMetrics{registry: prometheus.NewRegistry()}
	c.calls = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_front_calls_total",
		Help: "Requests served by the gateway, by Region (none if the request could not be routed) and HTTP status.",
	}, []string{"region", "status"})
	c.duration = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "meridian_front_call_duration_seconds", Help: "Latency of requests served by the gateway, by Region.",
		Buckets: metrics.DurationBuckets(),
	}, []string{"region"})
	c.attempts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_front_attempts_total",
		Help: "Attempts to forward a request to a node, by outcome: " +
			"answered, unsent (not processed, safe to retry) or unknown (no response).",
	}, []string{"node", "outcome"})
	c.ready = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "meridian_front_node_ready", Help: "1 if the node passes the gateway's readiness probe, otherwise 0.",
	}, []string{"node"})
	metrics.NewRegisterer(c.registry, nil, version).MustRegister(c.calls, c.duration, c.attempts, c.ready)
	return c
}
