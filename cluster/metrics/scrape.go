package metrics

import (
	_ "embed"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

//go:embed dashboard.json
var dashboard string

// Dashboard returns the Grafana dashboard as importable JSON.
func Dashboard() string { return dashboard }

//go:embed alerts.yaml
var alerts string

// Alerts returns the Prometheus alert rules as a YAML rule file.
func Alerts() string { return alerts }

// ScrapeConfig returns a Prometheus configuration that scrapes the gateway and every node. A
// replaced node keeps its address, so the configuration must be regenerated only when Regions or
// nodes are added.
func ScrapeConfig(file *layout.Cluster) string {
	var b strings.Builder
	b.WriteString(scrapeHeader(file))
	for _, r := range file.Regions {
		var addrs []string
		for _, n := range r.Nodes {
			host, _, _ := net.SplitHostPort(n.KMS)
			if n.Remote && net.ParseIP(host).IsLoopback() {
				fmt.Fprintf(&b, "      # %s is omitted because it accepts connections only from its own host, %s. "+
					"Use `up --listen` to expose its port.\n", n.Name, n.Host())
				continue
			}
			addrs = append(addrs, fmt.Sprintf("%q", n.KMS))
		}
		fmt.Fprintf(&b, "      - targets: [%s] # %s\n", strings.Join(slices.Compact(addrs), ", "), r.Name)
	}
	return b.String()
}

// SingleProcessScrapeConfig is like [ScrapeConfig] for `meridian serve`, whose nodes have no ports
// and are scraped through the gateway.
func SingleProcessScrapeConfig(file *layout.Cluster) string {
	var b strings.Builder
	b.WriteString(scrapeHeader(file))
	for _, name := range file.Nodes() {
		path := "/_meridian/nodes/" + name + "/metrics"
		fmt.Fprintf(&b, "      - targets: [%q]\n", file.Addr(file.Port))
		fmt.Fprintf(&b, "        labels: {instance: %q, __metrics_path__: %q}\n", name, path)
	}
	return b.String()
}

// scrapeHeader returns a configuration up to the list of node targets.
func scrapeHeader(file *layout.Cluster) string {
	return "global:\n  scrape_interval: 5s\n\nscrape_configs:\n" +
		"  - job_name: meridian-front\n    static_configs:\n" +
		fmt.Sprintf("      - targets: [%q]\n", file.Addr(file.Port)) +
		"  - job_name: meridian-nodes\n    static_configs:\n"
}
