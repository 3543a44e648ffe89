package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

// with returns a cobra RunE function that opens a cluster or client and passes it to do.
func with[C any](open func() (C, error), do func(context.Context, C, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := open()
		if err != nil {
			return err
		}
		return do(cmd.Context(), c, args)
	}
}

// open opens the cluster in --data for administration, including starting and stopping its
// processes.
func (a *app) open() (*cluster.Cluster, error) {
	p, err := process.ThisProgram()
	if err != nil {
		return nil, err
	}
	c, err := cluster.Open(a.dataDir(), p, a.note)
	if err != nil {
		return nil, a.explainOpenError(err)
	}
	if p, _ := process.Supervisor(c.Dir).Find(); p.Shared {
		c.Program.Keeper = console.NodeRunner(c.Client())
	}
	return c, nil
}

// client returns a client for querying the cluster in --data.
func (a *app) client() (*client.Client, error) {
	c, err := client.Open(a.dataDir(), a.note)
	return c, a.explainOpenError(err)
}

// openPartial is like client, but also accepts the data directory of a machine that joined the
// cluster, which holds only one node.
func (a *app) openPartial() (*client.Client, error) { return client.OpenAny(a.dataDir(), a.note) }

// dataDir returns the data directory of the target cluster. If --data has its default value and
// holds no cluster, dataDir asks the local front door for its directory. This finds the temporary
// directory of an in-memory `serve` cluster.
func (a *app) dataDir() string {
	if _, err := os.Stat(layout.Dir(a.data).ClusterFile()); err == nil || a.data != process.DefaultDataDir {
		return a.data
	}
	endpoint, local := a.defaultEndpoint()
	if !local {
		return a.data
	}
	if o, err := frontdoor.FetchOverviewAt(context.Background(), endpoint); err == nil && o.Folder != "" {
		return o.Folder
	}
	return a.data
}

// defaultEndpoint returns the URL in AWS_ENDPOINT_URL_KMS, or else the default front door URL, and
// whether it is a loopback address.
func (a *app) defaultEndpoint() (endpoint string, local bool) {
	endpoint = cmp.Or(a.env("AWS_ENDPOINT_URL_KMS"), fmt.Sprintf("http://%s:%d", cluster.DefaultHost, cluster.DefaultPort))
	u, err := url.Parse(endpoint)
	return endpoint, err == nil && net.ParseIP(u.Hostname()).IsLoopback()
}

// explainOpenError replaces err with advice if a local front door responds but its data directory
// cannot be opened, as when the cluster runs in a container.
func (a *app) explainOpenError(err error) error {
	dir := a.dataDir()
	if err == nil || dir == a.data {
		return err
	}
	endpoint, _ := a.defaultEndpoint()
	return fmt.Errorf("cannot open the data directory of the cluster at %s, which probably runs in a container or as another user: run the command there, such as `docker exec NAME meridian status`. Only `meridian env` works from here", endpoint)
}

// findKey opens the cluster and resolves a key ID, alias or ARN. It rejects a malformed name before
// contacting any node.
func (a *app) findKey(ctx context.Context, name string, regions []string) (c *client.Client, key client.KeyName, err error) {
	if err := client.CheckKeyName(name); err != nil {
		return nil, key, err
	}
	if c, err = a.client(); err == nil {
		c.Account = a.env("MERIDIAN_ACCOUNT")
		key, err = c.FindKey(ctx, name, regions)
	}
	return c, key, err
}

// openWithKeyFilter opens the cluster for a command with an optional --key filter. If *name is set,
// it is replaced with the key's ID.
func (a *app) openWithKeyFilter(ctx context.Context, name *string, regions []string) (*client.Client, error) {
	if *name == "" {
		return a.client()
	}
	c, key, err := a.findKey(ctx, *name, regions)
	*name = key.ID
	return c, err
}

// parsePoint parses a sequence number or a time. It works without a cluster, so that bad input is
// reported before a missing cluster.
func (a *app) parsePoint(text string) (control.Point, error) {
	now := time.Now()
	if c, err := a.client(); err == nil {
		now = c.RegionTime()
	}
	return client.ParsePoint(text, now)
}
