package metrics_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node/metrics"
)

func newNode() *metrics.Node {
	return metrics.New(metrics.Identity{Region: "us-east-1", Node: "us-east-1/1", Version: "v1"})
}

// TestObserveRequestDoesNotAllocate guards the hot path that every API request takes.
func TestObserveRequestDoesNotAllocate(t *testing.T) {
	n := newNode()
	n.ObserveRequest("Encrypt", "", time.Millisecond, false) // creates the series
	n.ObserveRequest("Encrypt", "NotFoundException", time.Millisecond, true)
	allocated := testing.AllocsPerRun(200, func() {
		n.ObserveRequest("Encrypt", "", time.Millisecond, false)
		n.ObserveRequest("Encrypt", "NotFoundException", time.Millisecond, true)
	})
	if allocated != 0 {
		t.Errorf("%v allocations for two calls", allocated)
	}
}

// TestRequestCounters checks that requests from clients and forwarded requests are counted
// separately.
func TestRequestCounters(t *testing.T) {
	n := newNode()
	n.ObserveRequest("Encrypt", "", 3*time.Millisecond, false)
	n.ObserveRequest("Encrypt", "DisabledException", time.Millisecond, false)
	n.ObserveRequest("CreateKey", "", time.Second, true)
	n.ObserveRequest("Unheard", "UnknownOperationException", time.Millisecond, false)
	want := `
# HELP meridian_calls_total KMS API requests served by this node, by operation, error code (OK on success) and source (a client, or a node that forwarded the request).
# TYPE meridian_calls_total counter
meridian_calls_total{code="DisabledException",from="client",node="us-east-1/1",operation="Encrypt",region="us-east-1"} 1
meridian_calls_total{code="OK",from="client",node="us-east-1/1",operation="Encrypt",region="us-east-1"} 1
meridian_calls_total{code="OK",from="node",node="us-east-1/1",operation="CreateKey",region="us-east-1"} 1
meridian_calls_total{code="UnknownOperationException",from="client",node="us-east-1/1",operation="other",region="us-east-1"} 1
`
	if err := testutil.GatherAndCompare(n.Registry(), strings.NewReader(want), "meridian_calls_total"); err != nil {
		t.Error(err)
	}
	if n, err := testutil.GatherAndCount(n.Registry(), "meridian_call_duration_seconds"); n != 2 || err != nil {
		t.Errorf("latency histograms for %d operations, %v; want Encrypt and other", n, err)
	}
}

// TestSeriesAreBounded checks that unknown operations and excess error codes share the label
// "other".
func TestSeriesAreBounded(t *testing.T) {
	n := newNode()
	for i := range 500 {
		n.ObserveRequest(fmt.Sprintf("Operation%d", i), fmt.Sprintf("Code%d", i), time.Millisecond, false)
		n.ObserveSTSRequest(fmt.Sprintf("Operation%d", i), fmt.Sprintf("Code%d", i))
	}
	for _, name := range []string{"meridian_calls_total", "meridian_sts_calls_total"} {
		if n, err := testutil.GatherAndCount(n.Registry(), name); n != 101 || err != nil {
			t.Errorf("%s has %d series, %v; want a hundred codes and other", name, n, err)
		}
	}
}

// TestRounds checks that the proposer's commands are counted by outcome.
func TestRounds(t *testing.T) {
	n := newNode()
	n.ObserveRound(region.Round{Commands: 5, Appended: 3, Took: time.Millisecond})
	n.ObserveRound(region.Round{Commands: 2, Appended: 2, Took: time.Second, Err: errors.New("not the leader")})
	n.ObserveLogWrite(4, time.Millisecond)
	want := `
# HELP meridian_proposer_commands_total Commands processed by the leader, by outcome: logged, answered (rejected or duplicate) or failed (the append failed or its result is unknown).
# TYPE meridian_proposer_commands_total counter
meridian_proposer_commands_total{node="us-east-1/1",outcome="answered",region="us-east-1"} 2
meridian_proposer_commands_total{node="us-east-1/1",outcome="failed",region="us-east-1"} 2
meridian_proposer_commands_total{node="us-east-1/1",outcome="logged",region="us-east-1"} 3
# HELP meridian_raft_log_written_entries_total Entries written to this node's Raft log.
# TYPE meridian_raft_log_written_entries_total counter
meridian_raft_log_written_entries_total{node="us-east-1/1",region="us-east-1"} 4
`
	if err := testutil.GatherAndCompare(n.Registry(), strings.NewReader(want), "meridian_proposer_commands_total", "meridian_raft_log_written_entries_total"); err != nil {
		t.Error(err)
	}
}

// BenchmarkObserveRequest measures the metrics overhead per request.
func BenchmarkObserveRequest(b *testing.B) {
	n := newNode()
	for b.Loop() {
		n.ObserveRequest("Encrypt", "", time.Millisecond, false)
	}
}
