// Package bench compares the per-request cost of KMS API servers. A server can be a Meridian
// cluster of any version, another endpoint that accepts signed requests, or a [Baseline], which
// does only the unavoidable work.
//
//	result, err := bench.Run(ctx, bench.Options{…}, bench.Workloads()[0], servers)
//
// One client sends the same workload to each server in turn, for several rounds. Because a shared
// machine's speed varies from second to second, the result is the median of the per-round ratios to
// the first server. CPU time per request is the most stable metric. Throughput and latency are also
// reported, and are flagged as noisy if the first server's throughput varies too much.
//
// Server.Background adds background load from another account, to measure noisy-neighbor effects.
//
// Requests are signed in advance. Any error response aborts the run, because rejections are cheap
// and would skew the results. Run stops its goroutines before returning.
package bench
