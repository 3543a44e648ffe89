package e2e

import (
	"bufio"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/compare/bench"
)

// The metrics that count Raft commits, and requests between Regions.
const (
	commitsMetric  = "meridian_proposer_round_commands_count"
	requestsMetric = "meridian_replication_requests_sent_total"
)

// measureLifecycle measures CreateKey, ReplicateKey and UpdatePrimaryRegion under `up`, with one client and with many.
// All figures but the latency include the replication that follows.
func (f *footprint) measureLifecycle(t *testing.T, s subject) {
	c := startPair(t, s.path)
	l := newLoadTarget(t, c.gatewayAddr())
	l.awaitConvergence()

	const keysPerLoad = 300
	keys := make([]*string, keysPerLoad)
	client := l.client(east)
	operations := []struct {
		name string
		call func(i int) error
	}{
		{"CreateKey", func(i int) error {
			out, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
			if err == nil {
				keys[i] = out.KeyMetadata.KeyId
			}
			return err
		}},
		{"ReplicateKey", func(i int) error {
			_, err := client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: keys[i], ReplicaRegion: new(west)})
			return err
		}},
		{"UpdatePrimaryRegion", func(i int) error {
			in := &kms.UpdatePrimaryRegionInput{KeyId: keys[i], PrimaryRegion: new(west)}
			_, err := client.UpdatePrimaryRegion(t.Context(), in)
			return err
		}},
	}

	for _, load := range []struct {
		name          string
		clients, keys int
	}{{"1 client", 1, keysPerLoad / 5}, {"32 clients", 32, keysPerLoad}} {
		for _, op := range operations {
			before := sumMetrics(t, c)
			latency, elapsed := l.timeCalls(load.keys, load.clients, op.call)
			after := sumMetrics(t, c)

			label := "`up`, " + op.name + ", " + load.name
			perCall := func(metric string) float64 { return (after[metric] - before[metric]) / float64(load.keys) }
			f.add(label+": median latency, ms", s.name, latency)
			f.add(label+": per second", s.name, float64(load.keys)/elapsed.Seconds())
			f.add(label+": Raft commits", s.name, perCall(commitsMetric))
			f.add(label+": NATS requests", s.name, perCall(requestsMetric))
		}
	}
}

// timeCalls makes n calls from the given number of clients. It returns their median latency in milliseconds, and the
// time until the Regions have converged.
func (l *loadTarget) timeCalls(n, clients int, call func(i int) error) (latency float64, elapsed time.Duration) {
	start := time.Now()
	latencies := make([]float64, n)
	succeeded := forEach(n, clients, func(i int) error {
		began := time.Now()
		err := call(i)
		latencies[i] = millisecondsSince(began)
		return err
	})
	if succeeded < n {
		l.t.Fatalf("only %d of %d calls succeeded", succeeded, n)
	}
	l.awaitConvergence()
	return bench.SpreadOf(latencies).Median, time.Since(start)
}

// sumMetrics adds up commitsMetric and requestsMetric over the nodes of a pair of Regions.
func sumMetrics(t *testing.T, c *cluster) map[string]float64 {
	sums := map[string]float64{}
	for _, region := range []string{east, west} {
		for i := range nodes {
			resp, err := httpClient.Get("http://" + c.node(region, i+1) + "/metrics")
			ok(t, err)
			lines := bufio.NewScanner(resp.Body)
			for lines.Scan() {
				series, text, _ := strings.Cut(lines.Text(), " ")
				name, _, _ := strings.Cut(series, "{")
				if name == commitsMetric || name == requestsMetric {
					value, err := strconv.ParseFloat(text, 64)
					ok(t, err)
					sums[name] += value
				}
			}
			resp.Body.Close()
			ok(t, lines.Err())
		}
	}
	if len(sums) != 2 {
		t.Fatalf("the nodes report %v, want %s and %s", sums, commitsMetric, requestsMetric)
	}
	return sums
}
