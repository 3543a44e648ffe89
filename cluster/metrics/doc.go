// Package metrics provides monitoring configuration for a cluster: a Prometheus scrape
// configuration, alert rules and a Grafana dashboard.
//
// The page docs/metrics.md lists every metric of the nodes (see region/node/metrics) and the
// gateway. Tests check that the list matches the served metrics, and that the dashboard and
// alerts use only listed metrics.
package metrics
