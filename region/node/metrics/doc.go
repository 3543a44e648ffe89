// Package metrics exports one node's Prometheus metrics: API requests, Raft, the proposer, the
// state store, pending cross-Region replication, and the process.
//
//	m := metrics.New(metrics.Identity{Region: "eu-west-1", Node: "eu-west-1/2", Version: version})
//	m.ObserveRequest("Encrypt", "", took, false)
//	m.Watch(metrics.Parts{Log: log.Stats, Store: store.Stats, …})
//	mux.Handle("GET /metrics", m.Handler())
//
// Each [Node] has its own registry, so several can share a process. Cardinality is bounded, because
// label values come from fixed sets: operations, error codes and Regions. No label contains a key
// ID, account, user name or secret. Counting a request takes less than a microsecond; component
// statistics are read on each scrape.
//
// docs/metrics.md lists every metric name, and a test compares it with the
// served metrics. A Node is safe for concurrent use and starts no goroutines.
package metrics
