package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Special label values.
const (
	ok    = "OK"    // code label of a successful request
	other = "other" // an unknown operation, or an error code beyond maxCodes
)

// maxCodes limits the number of distinct error code labels. Clients cannot choose error codes.
const maxCodes = 100

func (n *Node) initRequestMetrics() {
	n.calls = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_calls_total",
		Help: "KMS API requests served by this node, " +
			"by operation, error code (OK on success) and source (a client, or a node that forwarded the request).",
	}, []string{"operation", "code", "from"})
	n.duration = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "meridian_call_duration_seconds",
		Help:    "Latency of KMS API requests that clients sent to this node, including any forwarding to the leader.",
		Buckets: DurationBuckets(),
	}, []string{"operation"})
	n.sts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "meridian_sts_calls_total", Help: "STS requests served by this node, by operation and error code.",
	}, []string{"operation", "code"})
}

// ObserveRequest counts a KMS request and, unless another node forwarded it, records its latency.
// An empty code means success. Unknown operations are labeled "other".
func (n *Node) ObserveRequest(operation, code string, took time.Duration, forwarded bool) {
	if _, known := kmsapi.Lookup(operation); !known {
		operation = other
	}
	code = n.code(code)
	if forwarded {
		n.calls.WithLabelValues(operation, code, "node").Inc()
		return
	}
	n.calls.WithLabelValues(operation, code, "client").Inc()
	n.duration.WithLabelValues(operation).Observe(took.Seconds())
}

// ObserveSTSRequest counts an STS request. An empty code means success.
func (n *Node) ObserveSTSRequest(operation, code string) {
	switch operation {
	case "GetCallerIdentity", "AssumeRole", "AssumeRoleWithWebIdentity", "GetSessionToken", "GetFederationToken":
	default:
		operation = other
	}
	n.sts.WithLabelValues(operation, n.code(code)).Inc()
}

func (n *Node) code(code string) string {
	if code == "" {
		return ok
	}
	return n.codes.value(code, maxCodes)
}

// labelLimiter limits the cardinality of one label.
type labelLimiter struct {
	mu   sync.RWMutex
	seen map[string]struct{}
}

// value returns v, or "other" if v is new and limit distinct values have already been seen.
func (l *labelLimiter) value(v string, limit int) string {
	l.mu.RLock()
	_, known := l.seen[v]
	l.mu.RUnlock()
	if known {
		return v
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.seen[v]; !known && len(l.seen) >= limit {
		return other
	}
	if l.seen == nil {
		l.seen = make(map[string]struct{})
	}
	l.seen[v] = struct{}{}
	return v
}
