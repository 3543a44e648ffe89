package frontdoor

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meridian-kms/meridian/region/node/metrics"
)

// Outcomes of one attempt to forward a request to a node, used as metric label values.
const (
	answered = "answered"
	unsent   = "unsent"  // the node did not receive or did not process the request, so a retry is safe
	unknown  = "unknown" // the request was sent, but no response arrived
)

// proxyMetrics holds the front door's Prometheus metrics. Their cardinality is bounded, because no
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
		Name: "meridian_front_calls_total", Help: "Calls that the front door answered, by Region (none: it found no Region) and HTTP status.",
	}, []string{"region", "status"})
	c.duration = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "meridian_front_call_duration_seconds", Help: "Time in which the front door answered calls, by Region.",
		Buckets: metrics.Durations(),
	}, []string{"region"})
	c.attempts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_front_attempts_total", Help: "Calls that the front door passed to a node, by outcome: answered, unsent (another node was tried), unknown (no answer).",
	}, []string{"node", "outcome"})
	c.ready = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "meridian_front_node_ready", Help: "1 if the front door passes calls to the node.",
	}, []string{"node"})
	metrics.Own(c.registry, nil, version).MustRegister(c.calls, c.duration, c.attempts, c.ready)
	return c
}
