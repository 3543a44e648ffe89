package metrics

import (
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/meridian-kms/meridian/region"
)

// Identity identifies the node in metric labels.
type Identity struct {
	Region  string
	Node    string
	Version string // version of the binary
}

// Node holds the metrics of one node.
type Node struct {
	registry   *prometheus.Registry
	registerer prometheus.Registerer // adds the region and node labels

	calls    *prometheus.CounterVec
	duration *prometheus.HistogramVec
	sts      *prometheus.CounterVec
	codes    labelLimiter

	rounds      prometheus.Histogram
	batches     prometheus.Histogram
	commands    *prometheus.CounterVec
	writes      prometheus.Histogram
	writtenLogs prometheus.Counter
}

// New returns the metrics for a node, in a new registry.
func New(id Identity) *Node {
	n := &Node{registry: prometheus.NewRegistry()}
	n.registerer = NewRegisterer(n.registry, prometheus.Labels{"region": id.Region, "node": id.Node}, id.Version)
	n.initRequestMetrics()
	n.initLogMetrics()
	n.registerer.MustRegister(n.calls, n.duration, n.sts, n.rounds, n.batches, n.commands, n.writes, n.writtenLogs)
	return n
}

// NewRegisterer returns a Registerer that adds labels to every metric it registers in r. It also
// registers the build info, Go runtime and process collectors.
func NewRegisterer(r *prometheus.Registry, labels prometheus.Labels, version string) prometheus.Registerer {
	registerer := prometheus.WrapRegistererWith(labels, r)
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "meridian_build_info", Help: "Always 1. The labels give the Meridian and Go versions.",
		ConstLabels: prometheus.Labels{"version": version, "go_version": runtime.Version()},
	})
	info.Set(1)
	process := collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
	registerer.MustRegister(info, collectors.NewGoCollector(), process)
	return registerer
}

// Handler returns the HTTP handler for Prometheus scrapes of this node.
func (n *Node) Handler() http.Handler { return Handler(n.registry) }

// Handler returns an HTTP handler that serves r. If a collector fails, the other metrics are still
// served.
func Handler(r *prometheus.Registry) http.Handler {
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
	})
}

// Registry returns the node's registry, for tests and for components that add their own metrics.
func (n *Node) Registry() *prometheus.Registry { return n.registry }

// initLogMetrics creates the metrics for the proposer and for Raft log writes.
func (n *Node) initLogMetrics() {
	n.rounds = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "meridian_proposer_round_duration_seconds",
		Help: "Duration of one group commit on the leader: " +
			"evaluating commands, then appending and applying one log record.",
		Buckets: DurationBuckets(),
	})
	n.batches = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "meridian_proposer_round_commands", Help: "Number of commands in one group commit on the leader.",
		Buckets: prometheus.ExponentialBuckets(1, 2, 8),
	})
	n.commands = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_proposer_commands_total",
		Help: "Commands processed by the leader, by outcome: " +
			"logged, answered (rejected or duplicate) or failed (the append failed or its result is unknown).",
	}, []string{"outcome"})
	n.writes = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "meridian_raft_log_write_duration_seconds", Help: "Duration of one synced write to this node's Raft log.",
		Buckets: DurationBuckets(),
	})
	n.writtenLogs = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "meridian_raft_log_written_entries_total", Help: "Entries written to this node's Raft log.",
	})
	for _, outcome := range []string{"logged", "answered", "failed"} {
		n.commands.WithLabelValues(outcome) // export the series from the start, at zero
	}
}

// ObserveRound records the duration, size and outcome of one group commit by the leader's proposer.
func (n *Node) ObserveRound(r region.Round) {
	n.rounds.Observe(r.Took.Seconds())
	n.batches.Observe(float64(r.Commands))
	if r.Err != nil {
		n.commands.WithLabelValues("failed").Add(float64(r.Commands))
		return
	}
	n.commands.WithLabelValues("logged").Add(float64(r.Appended))
	n.commands.WithLabelValues("answered").Add(float64(r.Commands - r.Appended))
}

// ObserveLogWrite records one synced write to the Raft log.
func (n *Node) ObserveLogWrite(entries int, took time.Duration) {
	n.writes.Observe(took.Seconds())
	n.writtenLogs.Add(float64(entries))
}

// DurationBuckets returns the bucket bounds for latency histograms, in seconds: from 250 µs to 10
// s, by when clients have timed out.
func DurationBuckets() []float64 {
	return []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}
}
