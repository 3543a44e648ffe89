package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/metrics"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

func (a *app) metrics() *cobra.Command {
	cmd := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "metrics",
		Short: "Print configuration for Prometheus and Grafana",
		Long: `Every node and the gateway serve Prometheus metrics at /metrics. The subcommands
print a scrape configuration, alerting rules and a Grafana dashboard.`,
		Example: `  meridian metrics scrape-config > prometheus.yml && prometheus --config.file prometheus.yml
  meridian metrics alerts > alerts.yaml       # for rule_files in prometheus.yml
  meridian metrics dashboard > meridian.json
  curl -s http://127.0.0.1:4577/metrics | grep meridian_`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	})
	cmd.AddCommand(a.scrapeConfig(), a.alerts(), a.dashboard())
	return cmd
}

func (a *app) scrapeConfig() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:     "scrape-config",
		Short:   "Print a scrape configuration for Prometheus",
		Example: `  meridian metrics scrape-config > prometheus.yml`,
		Args:    exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error {
			text := metrics.ScrapeConfig(c.Layout)
			if nodenet.InMemory(c.Network) {
				text = metrics.SingleProcessScrapeConfig(c.Layout)
			}
			return a.show(map[string]string{"config": text}, text)
		}),
	})
}

func (a *app) alerts() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:     "alerts",
		Short:   "Print alert rules for Prometheus",
		Example: `  meridian metrics alerts > alerts.yaml`,
		Args:    exactly(0),
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(a.out, metrics.Alerts())
			return err
		},
	})
}

func (a *app) dashboard() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:     "dashboard",
		Short:   "Print a dashboard to import into Grafana",
		Example: `  meridian metrics dashboard > meridian.json`,
		Args:    exactly(0),
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(a.out, metrics.Dashboard())
			return err
		},
	})
}
