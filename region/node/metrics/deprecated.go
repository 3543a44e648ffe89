package metrics

import (
	"time"

	"github.com/meridian-kms/meridian/region"
	"github.com/prometheus/client_golang/prometheus"
)

// Own is the former name of [NewRegisterer].
//
// Deprecated: Use [NewRegisterer].
func Own(r *prometheus.Registry, labels prometheus.Labels, version string) prometheus.Registerer {
	return NewRegisterer(r, labels, version)
}

// Durations is the former name of [DurationBuckets].
//
// Deprecated: Use [DurationBuckets].
func Durations() []float64 {
	return DurationBuckets()
}

// Called is the former name of [Node.ObserveRequest].
//
// Deprecated: Use [Node.ObserveRequest].
func (n *Node) Called(operation string, code string, took time.Duration, forwarded bool) {
	n.ObserveRequest(operation, code, took, forwarded)
}

// CalledSTS is the former name of [Node.ObserveSTSRequest].
//
// Deprecated: Use [Node.ObserveSTSRequest].
func (n *Node) CalledSTS(operation string, code string) {
	n.ObserveSTSRequest(operation, code)
}

// Decided is the former name of [Node.ObserveRound].
//
// Deprecated: Use [Node.ObserveRound].
func (n *Node) Decided(r region.Round) {
	n.ObserveRound(r)
}

// Wrote is the former name of [Node.ObserveLogWrite].
//
// Deprecated: Use [Node.ObserveLogWrite].
func (n *Node) Wrote(entries int, took time.Duration) {
	n.ObserveLogWrite(entries, took)
}
