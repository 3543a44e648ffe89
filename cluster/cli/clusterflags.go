package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/eventual"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
	"github.com/meridian-kms/meridian/region/throttle"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/region/xks"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// clusterFlags holds the flags that `up` and `serve` share for creating and starting a cluster.
type clusterFlags struct {
	cluster.Options
	explain, public                                      bool
	roots, throttle, seedFile, identityFile, lag, record string
	certificate, key                                     string
	onDemand                                             bool // AWS Regions that are not listed start when they are needed
	proxies                                              []string
	window                                               time.Duration // of --eventual-consistency

	// The load method fills these fields from the flags. Each is empty if its flag is not set.
	keys    *seed.File
	profile *lagprofile.Profile
	routes  map[string]xks.Route

	seedRegion string // default Region of seeded keys in drop-in mode
}

// register adds the shared flags to cmd.
func (o *clusterFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&o.Regions, "regions", nil, "Regions to run, in port order (default "+strings.Join(cluster.DefaultRegions(), ",")+")")
	f.StringVar(&o.Consistency, "consistency", "", "consistency level for reads that do not specify one: default, eventual, session, bounded=<ms>, strong, flapping[=<seed>]")
	f.DurationVar(&o.window, "eventual-consistency", 0, "as at AWS, let requests see the earlier state for up to this long after a change; write the value with =, as in --eventual-consistency=5s")
	f.Lookup("eventual-consistency").NoOptDefVal = eventual.DefaultWindow.String()
	f.Uint64Var(&o.StaleReads.Seed, "eventual-consistency-seed", 0, "seed for the lag of each request under --eventual-consistency")
	f.BoolVar(&o.StaleReads.Allow, "allow-stale-reads", false, "allow stale-read rules and eventual consistency on a persistent cluster until it is next started; implied by --eventual-consistency")
	f.StringVar(&o.record, "record", "", "record every request through the front door gateway to this new file (see the record command)")
	f.StringVar(&o.lag, "lag", "", "lag profile that delays cross-Region replication: "+strings.Join(lagprofile.Presets(), ", ")+", or a file; persists across restarts")
	f.StringVar(&o.Authorization, "authorization", "", "authorization mode: enforce, or soft to log policy denials but allow the requests (default enforce)")
	f.BoolVar(&o.explain, "explain", false, "include authorization reasons in responses to requests with the header x-meridian-explain: 1")
	f.StringVar(&o.GrantDelay, "grant-delay", "", "delay, in Region time, before a new grant takes effect without its grant token; lag uses the lag profile (default lag)")
	f.StringVar(&o.LogFormat, "log-format", "", "log format: text or json (default text)")
	f.StringVar(&o.LogLevel, "log-level", "", "log level: debug (logs every request), info, warn or error (default info for up, warn for serve)")
	f.StringVar(&o.KeepEvents, "keep-events", "", "event log retention by age, size or both, such as 90d, 10GiB or 90d,10GiB; older records move to the archive (default forever)")
	f.StringVar(&o.Archive, "event-archive", "", "location of archived event log records: a directory or s3://BUCKET/PREFIX (default: archive in the data directory)")
	f.StringVar(&o.BackupTo, "backup-to", "", "enable scheduled, verified backups of all Regions to a directory or s3://BUCKET/PREFIX; "+cluster.NoBackups+" disables them")
	f.StringVar(&o.BackupEvery, "backup-every", "", "interval between scheduled backups, such as 12h (default 1d)")
	f.StringVar(&o.BackupKeep, "backup-keep", "", "retention period of scheduled backups, such as 90d (default 30d)")
	f.StringVar(&o.BackupKeyring, "backup-keyring", "", "directory to copy the key rings to with each scheduled backup; keep it separate from the backups")
	f.StringVar(&o.RootKey, "root-key", "", rootKeyUsage())
	f.StringVar(&o.roots, "attestation-roots", "", "PEM file of root certificates trusted for enclave attestation documents; copied to the data directory")
	f.StringVar(&o.identityFile, "identity", "", "YAML file of accounts, users, roles, access keys and policies; copied to the data directory")
	f.BoolVar(&o.public, "public-credentials", false, "accept the access key \"test\" even when exposed to other machines; anyone who can connect gets root access to every account")
	f.StringVar(&o.certificate, "tls-certificate", "", "PEM file with the TLS server certificate and its chain; the path persists across restarts, and \"\" clears it")
	f.StringVar(&o.key, "tls-key", "", "PEM file with the private key for --tls-certificate")
	f.StringVar(&o.throttle, "throttle", "", "request quotas: aws, off or a YAML file; persists across restarts (default off)")
	f.StringArrayVar(&o.proxies, "xks-endpoint-map", nil, "route an external key store's proxy host to an address, as HOST=ADDRESS or HOST=ADDRESS,CA.pem (repeatable); persists across restarts")
	f.StringVar(&o.seedFile, "seed-file", "", "YAML file of keys to create with fixed IDs; existing keys are not changed")
}

// prepare creates or opens the cluster in dir and applies the flags to it. It does not start the
// cluster.
func (a *app) prepare(cmd *cobra.Command, dir string, o *clusterFlags) (*cluster.Cluster, error) {
	if err := o.load(cmd); err != nil {
		return nil, err
	}
	p, err := process.ThisProgram()
	if err != nil {
		return nil, err
	}
	p.Network = a.network
	if err := a.ensurePassphrase(dir, o.RootKey); err != nil {
		return nil, err
	}
	c, err := cluster.Prepare(dir, o.Options, p, a.note)
	if err != nil {
		return nil, err
	}
	if err := checkUsableCredentials(c); err != nil {
		return nil, err
	}
	for host, route := range o.routes {
		if err := route.Save(c.Dir.XKSRoutes(), host); err != nil {
			return nil, err
		}
	}
	if err := a.setLag(cmd.Context(), c, o.profile); err != nil {
		return nil, err
	}
	if o.record != "" {
		return c, frontdoor.RequestRecording(c.Client(), o.record, frontdoor.DefaultRecordBytes)
	}
	return c, nil
}

// checkUsableCredentials rejects a cluster that is exposed to other machines but would accept no
// access key, because it has no identity file and development keys are disabled.
func checkUsableCredentials(c *cluster.Cluster) error {
	keys, err := c.Client().DevelopmentKeys()
	if _, statErr := os.Stat(c.Dir.IdentityFile()); err != nil || keys.Work || statErr == nil || !c.File.Open() {
		return err
	}
	return fmt.Errorf("%w: the cluster would reject every client, because the access key %s is disabled: %s. Alternatively, define access keys with --identity", cluster.ErrUsage, view.DevAccessKey, keys.Why)
}

// load validates the flags and reads the files that they name.
func (o *clusterFlags) load(cmd *cobra.Command) (err error) {
	if _, err := region.ParseConsistency(o.Consistency); err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
	}
	if err := (eventual.Settings{Window: o.window}).Validate(); err != nil {
		return fmt.Errorf("%w: --eventual-consistency: %w", cluster.ErrUsage, err)
	}
	if o.window > 0 {
		o.StaleReads.Allow, o.StaleReads.WindowMillis = true, o.window.Milliseconds()
	} else if cmd.Flags().Changed("eventual-consistency-seed") {
		return fmt.Errorf("%w: --eventual-consistency-seed requires --eventual-consistency", cluster.ErrUsage)
	}
	if cmd.Flags().Changed("explain") {
		o.Explain = &o.explain
	}
	if cmd.Flags().Changed("public-credentials") {
		o.PublicCredentials = &o.public
	}
	if cmd.Flags().Changed("tls-certificate") || cmd.Flags().Changed("tls-key") {
		if o.Certificate, err = readCertificate(o.certificate, o.key); err != nil {
			return err
		}
	}
	if err := rejectZeroFlags(cmd, o.Options); err != nil {
		return err
	}
	if o.AttestationRoots, err = readRoots(o.roots); err != nil {
		return err
	}
	if o.Identity, err = readIdentity(o.identityFile); err != nil {
		return err
	}
	if o.Throttle, err = readThrottle(o.throttle); err != nil {
		return err
	}
	o.routes = map[string]xks.Route{}
	for _, text := range o.proxies {
		host, route, err := xks.ParseRoute(text)
		if err != nil {
			return fmt.Errorf("%w: --xks-endpoint-map: %w", cluster.ErrUsage, err)
		}
		o.routes[host] = route
	}
	if o.lag != "" {
		p, err := readProfile(o.lag)
		if err != nil {
			return err
		}
		o.profile = &p
	}
	if o.keys, err = readSeeds(o.seedFile); err != nil || o.keys == nil {
		return err
	}
	o.Check = func(regions []string) error {
		setSeedRegion(o.keys, o.seedRegion, regions)
		assign := o.keys.AssignRegions
		if o.onDemand {
			assign = o.keys.AssignAnyRegion
		}
		if err := assign(regions); err != nil {
			return fmt.Errorf("--seed-file %s: %w", o.seedFile, err)
		}
		return nil
	}
	return nil
}

// readCertificate validates the files of --tls-certificate and --tls-key and returns their absolute
// paths. The front door loads the files itself and reloads them when they change.
func readCertificate(file, key string) (*layout.Certificate, error) {
	if file == "" && key == "" {
		return new(layout.Certificate), nil
	}
	if file == "" || key == "" {
		return nil, fmt.Errorf("%w: --tls-certificate and --tls-key must be used together", cluster.ErrUsage)
	}
	pair, err := trust.ReadPair(file, key)
	if err != nil {
		return nil, fmt.Errorf("%w: --tls-certificate %s: %w", cluster.ErrUsage, file, err)
	}
	c := &layout.Certificate{Names: pair.Leaf.DNSNames}
	if c.File, err = filepath.Abs(file); err == nil {
		c.Key, err = filepath.Abs(key)
	}
	return c, err
}

// readRoots reads and validates the --attestation-roots file: the root certificates trusted to sign
// enclave attestation documents.
func readRoots(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(os.Open, path, attestation.MaxRootsBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --attestation-roots: %w", cluster.ErrUsage, err)
	}
	if _, err := attestation.ParseRoots(text); err != nil {
		return nil, fmt.Errorf("%w: --attestation-roots %s: %w", cluster.ErrUsage, path, err)
	}
	return text, nil
}

// readSeeds parses the --seed-file file. It returns nil if path is empty.
func readSeeds(path string) (*seed.File, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(os.Open, path, seed.MaxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --seed-file: %w", cluster.ErrUsage, err)
	}
	f, err := seed.Parse(text, builtin.Set())
	if err != nil {
		return nil, fmt.Errorf("%w: --seed-file %s: %w", cluster.ErrUsage, path, err)
	}
	return f, nil
}

// seed creates the keys listed in a seed file. It does nothing if keys is nil.
func (a *app) seed(ctx context.Context, c *cluster.Cluster, keys *seed.File) error {
	if keys == nil {
		return nil
	}
	for _, n := range keys.Notes {
		a.note("seed: %s", n)
	}
	setSeedAccount(keys, c.File.DropInAccount)
	s, err := keys.Apply(ctx, c.Client())
	if err != nil {
		return fmt.Errorf("seed: %w", err)
	}
	a.note("seed: created %s, %d already existed", view.Count(s.Made, "key"), s.Left)
	return nil
}

// rejectZeroFlags rejects flags that were explicitly set to zero or empty, which cluster.Options
// would silently treat as the default.
func rejectZeroFlags(cmd *cobra.Command, o cluster.Options) error {
	for _, f := range []struct {
		name    string
		zero    bool
		problem string
	}{
		{"regions", len(o.Regions) == 0, "must list at least one Region"},
		{"nodes", o.Nodes == 0, fmt.Sprintf("0 is not between 1 and %d", layout.MaxNodes)},
		{"port", o.Port == 0, fmt.Sprintf("0 is not a valid port: omit the flag to use %d", cluster.DefaultPort)},
	} {
		if f.zero && cmd.Flags().Changed(f.name) {
			return fmt.Errorf("%w: --%s %s", cluster.ErrUsage, f.name, f.problem)
		}
	}
	return nil
}

// setLag applies the --lag profile if p is not nil, then warns if replication is delayed or paused.
func (a *app) setLag(ctx context.Context, c *cluster.Cluster, p *lagprofile.Profile) error {
	if p != nil {
		if err := c.UpdateReplicationSettings(ctx, func(d *replication.Settings) { d.Lag = *p }); err != nil {
			return err
		}
	}
	d, err := c.Client().ReplicationSettings()
	if err != nil {
		return err
	}
	if !d.Lag.Instant() {
		a.note("lag profile %s: messages between Regions are delayed by up to %v", d.Lag.Name, d.Lag.Longest())
	}
	if len(d.Paused) > 0 {
		a.note("replication is paused for %s; resume it with `meridian sync resume`", strings.Join(d.Paused, ", "))
	}
	return nil
}

// readThrottle returns the quota configuration for a --throttle value: aws, off or a file. A nil
// result leaves the cluster's quotas unchanged, and an empty one disables them.
func readThrottle(value string) ([]byte, error) {
	switch value {
	case "":
		return nil, nil
	case "off":
		return []byte{}, nil
	case "aws":
		return []byte("base: aws\n"), nil
	}
	text, err := textfile.ReadFile(os.Open, value, throttle.MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --throttle must be aws, off or a readable file: %w", cluster.ErrUsage, err)
	}
	// The Region affects only the rates, not the file's validity, so parse without one.
	if _, err := throttle.Parse(text, ""); err != nil {
		return nil, fmt.Errorf("%w: --throttle %s: %w", cluster.ErrUsage, value, err)
	}
	if len(text) == 0 {
		return nil, fmt.Errorf("%w: --throttle file %s is empty: use --throttle off to disable quotas", cluster.ErrUsage, value)
	}
	return text, nil
}

// readIdentity reads and validates the --identity file. It returns nil if path is empty.
func readIdentity(path string) (*cluster.Identity, error) {
	if path == "" {
		return nil, nil
	}
	_, text, err := parseIdentity(path)
	if err != nil {
		return nil, fmt.Errorf("%w: --identity: %w", cluster.ErrUsage, err)
	}
	return &cluster.Identity{Path: path, Text: text}, nil
}

// rootKeyUsage returns the help text of --root-key.
func rootKeyUsage() string {
	return "provider that protects the nodes' root keys: " + cluster.RootInFile + ", " + rootlock.Forms + " (default " + cluster.RootInFile + ")"
}
