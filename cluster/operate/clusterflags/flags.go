// Package clusterflags defines the flags that create and start a cluster. `meridian up`, `meridian
// serve` and the Go test library share them.
//
//	o.Register(flagSet)
//	err := o.Load() // after parsing
//	c, err := operate.Prepare(dir, o.Options, program, note)
//	err = o.Apply(ctx, c)
//	err = o.Finish(ctx, c) // when the cluster is ready
package clusterflags

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// RootKeyUsage is the help text of --root-key, without its default.
const RootKeyUsage = "provider that protects the nodes' root keys: " + operate.RootInFile + ", " + rootlock.Forms

// Flags holds the values of the flags. A caller without a command line sets the exported fields
// instead of calling Register.
type Flags struct {
	operate.Options
	Seeds      *seed.File // keys to create; may be nil
	SeedRegion string     // Region of seeded keys that name none; empty for the first
	OnDemand   bool       // AWS Regions that are not listed start when they are needed

	set        *pflag.FlagSet // nil without Register
	wasRunning bool           // HoldClients found the cluster serving clients

	explain, public                                      bool
	roots, throttle, seedFile, identityFile, lag, record string
	certificate, key, listen                             string
	rules                                                rulesFile
	proxies                                              []string
	window                                               time.Duration // of --eventual-consistency

	// Load fills these fields from the flags. Each is empty if its flag is not set.
	profile *lagprofile.Profile
	routes  map[string]xks.Route
}

// Register adds the flags to f.
func (o *Flags) Register(f *pflag.FlagSet) {
	o.set = f
	f.StringVar(&o.listen, "listen", "",
		"address on which to serve clients, as HOST or HOST:PORT; "+
			"0.0.0.0 admits other machines (default "+operate.DefaultHost+")")
	f.IntVar(&o.Port, "port", 0,
		fmt.Sprintf("port of the gateway; Regions and nodes use higher ports; "+
			"0 picks free ones for a new cluster (default %d)", operate.DefaultPort))
	f.StringSliceVar(&o.Regions, "regions", nil,
		"Regions to run, in port order (default "+strings.Join(operate.DefaultRegions(), ",")+")")
	f.StringVar(&o.Consistency, "consistency", "",
		"consistency level for reads that do not specify one, with several nodes per Region: "+
			"default, eventual, session, bounded=<ms>, strong, flapping[=<seed>]")
	f.DurationVar(&o.window, "eventual-consistency", 0,
		"as at AWS, let requests see the earlier state for up to this long after a change; "+
			"write the value with =, as in --eventual-consistency=5s")
	f.Lookup("eventual-consistency").NoOptDefVal = eventual.DefaultWindow.String()
	f.Uint64Var(&o.StaleReads.Seed, "eventual-consistency-seed", 0,
		"seed for the lag of each request under --eventual-consistency")
	f.BoolVar(&o.StaleReads.Allow, "allow-stale-reads", false,
		"allow stale-read rules and eventual consistency on a persistent cluster until it is next started; "+
			"implied by --eventual-consistency")
	f.StringVar(&o.record, "record", "",
		"record every request through the gateway to this new file (see the record command)")
	f.StringVar(&o.lag, "lag", "",
		"lag profile that delays cross-Region replication: "+strings.Join(lagprofile.Presets(), ", ")+
			", or a file; persists across restarts")
	f.StringVar(&o.Authorization, "authorization", "",
		"authorization mode: enforce, or soft to log policy denials but allow the requests (default enforce)")
	f.BoolVar(&o.explain, "explain", false,
		"include authorization reasons in responses to requests with the header x-meridian-explain: 1")
	f.StringVar(&o.GrantDelay, "grant-delay", "",
		"delay, in Region time, before a new grant takes effect without its grant token; "+
			"lag uses the lag profile (default lag)")
	f.StringVar(&o.LogFormat, "log-format", "", "log format: text or json (default text)")
	f.StringVar(&o.LogLevel, "log-level", "",
		"log level: debug (logs every request), info, warn or error (default info for up, warn for serve)")
	f.DurationVar(&o.ElectionTimeout, "election-timeout", 0,
		fmt.Sprintf("Raft election timeout, up to %v; raise it if a busy machine causes elections; "+
			"persists across restarts (default %v)", layout.MaxElectionTimeout, layout.MinElectionTimeout))
	f.StringVar(&o.KeepEvents, "keep-events", "",
		"event log retention by age, size or both, such as 90d, 10GiB or 90d,10GiB; "+
			"older records move to the archive (default forever)")
	f.StringVar(&o.Archive, "event-archive", "",
		"location of archived event log records: a directory or s3://BUCKET/PREFIX "+
			"(default: archive in the data directory)")
	f.StringVar(&o.BackupTo, "backup-to", "",
		"enable scheduled, verified backups of all Regions to a directory or s3://BUCKET/PREFIX; "+
			operate.NoBackups+" disables them")
	f.StringVar(&o.BackupEvery, "backup-every", "", "interval between scheduled backups, such as 12h (default 1d)")
	f.StringVar(&o.BackupKeep, "backup-keep", "", "retention period of scheduled backups, such as 90d (default 30d)")
	f.StringVar(&o.BackupKeyring, "backup-keyring", "",
		"directory to copy the key rings to with each scheduled backup; keep it separate from the backups")
	f.StringVar(&o.RootKey, "root-key", "", RootKeyUsage+" (default "+operate.RootInFile+")")
	f.StringVar(&o.roots, "attestation-roots", "",
		"PEM file of root certificates trusted for enclave attestation documents; copied to the data directory")
	f.StringVar(&o.identityFile, "identity", "",
		"YAML file of accounts, users, roles, access keys and policies; copied to the data directory")
	f.BoolVar(&o.public, "public-credentials", false,
		"accept the access key \"test\" even when exposed to other machines; "+
			"anyone who can connect gets root access to every account")
	f.StringVar(&o.certificate, "tls-certificate", "",
		"PEM file with the TLS server certificate and its chain; the path persists across restarts, and \"\" clears it")
	f.StringVar(&o.key, "tls-key", "", "PEM file with the private key for --tls-certificate")
	f.StringVar(&o.throttle, "throttle", "",
		"request quotas: aws, off or a YAML file; persists across restarts (default off)")
	f.StringArrayVar(&o.proxies, "xks-endpoint-map", nil,
		"route an external key store's proxy host to an address, "+
			"as HOST=ADDRESS or HOST=ADDRESS,CA.pem (repeatable); persists across restarts")
	f.StringVar(&o.rules.path, "rules", "",
		"YAML file of fault rules to start with, which a reset and heal --all restore (see the rule command)")
	f.StringVar(&o.seedFile, "seed-file", "",
		"YAML file of keys to create with fixed IDs; existing keys are not changed")
}

func (o *Flags) changed(name string) bool { return o.set != nil && o.set.Changed(name) }

// LoadAddress sets Listen, Port and AnyPort from --listen and --port. Load includes it.
func (o *Flags) LoadAddress() error {
	o.AnyPort = o.AnyPort || (o.changed("port") && o.Port == 0)
	if !o.changed("listen") {
		return nil
	}
	invalid := fmt.Errorf("%w: invalid --listen %.80q: must be HOST or HOST:PORT, such as %s:%d",
		operate.ErrUsage, o.listen, operate.DefaultHost, operate.DefaultPort)
	host, text, err := net.SplitHostPort(o.listen)
	if err != nil { // no port, so the value is a host
		if _, err := strconv.Atoi(o.listen); err == nil { // a bare port number
			return invalid
		}
		host = o.listen
		if strings.ContainsAny(host, "[]") { // an IPv6 address, as in a URL
			host, _, err = net.SplitHostPort(host + ":0")
			if err != nil || host == "" {
				return invalid
			}
		}
		o.Listen = &host
		return nil
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return invalid
	}
	if o.changed("port") && port != o.Port {
		return fmt.Errorf("%w: --listen %s and --port %d name different ports", operate.ErrUsage, o.listen, o.Port)
	}
	o.Listen = new(cmp.Or(host, "0.0.0.0"))
	o.Port, o.AnyPort = port, port == 0
	return nil
}

// Load validates the parsed flags, reads the files that they name, and completes the cluster options in o.
func (o *Flags) Load() (err error) {
	if err := o.LoadAddress(); err != nil {
		return err
	}
	if err := o.loadConsistency(); err != nil {
		return err
	}
	// These options stay nil unless their flag was given, which keeps the cluster's stored setting.
	if o.changed("explain") {
		o.Explain = &o.explain
	}
	if o.changed("public-credentials") {
		o.PublicCredentials = &o.public
	}
	if o.changed("tls-certificate") || o.changed("tls-key") {
		if o.Certificate, err = o.readCertificate(); err != nil {
			return err
		}
	}
	if err := o.rejectZeroFlags(); err != nil { // such as --nodes 0, which would silently mean the default
		return err
	}
	if err := o.loadInputs(); err != nil {
		return err
	}
	o.CheckPlan = o.checkPlan // the remaining checks need the cluster's layout, so they run once that is known
	return nil
}

// loadConsistency validates the flags for read consistency, and sets o.StaleReads from them.
func (o *Flags) loadConsistency() error {
	if _, err := region.ParseConsistency(o.Consistency); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if err := (eventual.Settings{Window: o.window}).Validate(); err != nil {
		return fmt.Errorf("%w: --eventual-consistency: %w", operate.ErrUsage, err)
	}
	if o.window > 0 {
		o.StaleReads.Allow, o.StaleReads.WindowMillis = true, o.window.Milliseconds()
	} else if o.changed("eventual-consistency-seed") && !o.StaleReads.Allow {
		return fmt.Errorf("%w: --eventual-consistency-seed requires --eventual-consistency", operate.ErrUsage)
	}
	return nil
}

// loadInputs reads the inputs that the flags give as files or presets: attestation roots, identities, request
// quotas, routes to external key stores (XKS), the replication lag profile, keys to create and fault rules.
func (o *Flags) loadInputs() (err error) {
	if o.AttestationRoots, err = readRoots(o.roots); err != nil {
		return err
	}
	if o.Identity, err = readIdentity(o.identityFile); err != nil {
		return err
	}
	if o.Throttle, err = ReadThrottle(o.throttle); err != nil {
		return err
	}
	o.routes = map[string]xks.Route{}
	for _, text := range o.proxies {
		host, route, err := xks.ParseRoute(text)
		if err != nil {
			return fmt.Errorf("%w: --xks-endpoint-map: %w", operate.ErrUsage, err)
		}
		o.routes[host] = route
	}
	if o.lag != "" {
		p, err := ReadProfile(o.lag)
		if err != nil {
			return err
		}
		o.profile = &p
	}
	if o.seedFile != "" {
		if o.Seeds, err = ReadSeeds(o.seedFile); err != nil {
			return err
		}
	}
	return o.rules.load()
}

// checkRegions rejects rules and seeded keys that need a Region other than regions, and assigns a Region
// to each seeded key that has none.
func (o *Flags) checkRegions(regions []string) error {
	err := o.rules.check(func(r *rules.Rule) error { return r.CheckRegions(regions, o.OnDemand) })
	if err != nil || o.Seeds == nil {
		return err
	}
	setSeedRegion(o.Seeds, o.SeedRegion, regions)
	assign := o.Seeds.AssignRegions
	if o.OnDemand {
		assign = o.Seeds.AssignAnyRegion
	}
	if err := assign(regions); err != nil {
		return fmt.Errorf("%s: %w", strings.TrimSpace("--seed-file "+o.seedFile), err)
	}
	return nil
}

// rejectZeroFlags rejects flags that were explicitly set to zero or empty, which operate.Options
// would silently treat as the default.
func (o *Flags) rejectZeroFlags() error {
	for _, f := range []struct {
		name    string
		zero    bool
		problem string
	}{
		{"regions", len(o.Regions) == 0, "must list at least one Region"},
		{"nodes", o.Nodes == 0, fmt.Sprintf("0 is not between 1 and %d", layout.MaxNodes)},
	} {
		if f.zero && o.changed(f.name) {
			return fmt.Errorf("%w: --%s %s", operate.ErrUsage, f.name, f.problem)
		}
	}
	return nil
}
