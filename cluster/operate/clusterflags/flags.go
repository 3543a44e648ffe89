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
func (flags *Flags) Register(f *pflag.FlagSet) {
	flags.set = f
	f.StringVar(&flags.listen, "listen", "",
		"address on which to serve clients, as HOST or HOST:PORT; "+
			"0.0.0.0 admits other machines (default "+operate.DefaultHost+")")
	f.IntVar(&flags.Port, "port", 0,
		fmt.Sprintf("port of the gateway; Regions and nodes use higher ports; "+
			"0 picks free ones for a new cluster (default %d)", operate.DefaultPort))
	f.StringSliceVar(&flags.Regions, "regions", nil,
		"Regions to run, in port order (default "+strings.Join(operate.DefaultRegions(), ",")+")")
	f.StringVar(&flags.Consistency, "consistency", "",
		"consistency level for reads that do not specify one, with several nodes per Region: "+
			"default, eventual, session, bounded=<ms>, strong, flapping[=<seed>]")
	f.DurationVar(&flags.window, "eventual-consistency", 0,
		"as at AWS, let requests see the earlier state for up to this long after a change; "+
			"write the value with =, as in --eventual-consistency=5s")
	f.Lookup("eventual-consistency").NoOptDefVal = eventual.DefaultWindow.String()
	f.Uint64Var(&flags.StaleReads.Seed, "eventual-consistency-seed", 0,
		"seed for the lag of each request under --eventual-consistency")
	f.BoolVar(&flags.StaleReads.Allow, "allow-stale-reads", false,
		"allow stale-read rules and eventual consistency on a persistent cluster until it is next started; "+
			"implied by --eventual-consistency")
	f.StringVar(&flags.record, "record", "",
		"record every request through the gateway to this new file (see the record command)")
	f.StringVar(&flags.lag, "lag", "",
		"lag profile that delays cross-Region replication: "+strings.Join(lagprofile.Presets(), ", ")+
			", or a file; persists across restarts")
	f.StringVar(&flags.Authorization, "authorization", "",
		"authorization mode: enforce, or soft to log policy denials but allow the requests (default enforce)")
	f.BoolVar(&flags.explain, "explain", false,
		"include authorization reasons in responses to requests with the header x-meridian-explain: 1")
	f.StringVar(&flags.GrantDelay, "grant-delay", "",
		"delay, in Region time, before a new grant takes effect without its grant token; "+
			"lag uses the lag profile (default lag)")
	f.StringVar(&flags.LogFormat, "log-format", "", "log format: text or json (default text)")
	f.StringVar(&flags.LogLevel, "log-level", "",
		"log level: debug (logs every request), info, warn or error (default info for up, warn for serve)")
	f.DurationVar(&flags.ElectionTimeout, "election-timeout", 0,
		fmt.Sprintf("Raft election timeout, up to %v; raise it if a busy machine causes elections; "+
			"persists across restarts (default %v)", layout.MaxElectionTimeout, layout.MinElectionTimeout))
	f.StringVar(&flags.KeepEvents, "keep-events", "",
		"event log retention by age, size or both, such as 90d, 10GiB or 90d,10GiB; "+
			"older records move to the archive (default forever)")
	f.StringVar(&flags.Archive, "event-archive", "",
		"location of archived event log records: a directory or s3://BUCKET/PREFIX "+
			"(default: archive in the data directory)")
	f.StringVar(&flags.BackupTo, "backup-to", "",
		"enable scheduled, verified backups of all Regions to a directory or s3://BUCKET/PREFIX; "+
			operate.NoBackups+" disables them")
	f.StringVar(&flags.BackupEvery, "backup-every", "", "interval between scheduled backups, such as 12h (default 1d)")
	f.StringVar(&flags.BackupKeep, "backup-keep", "",
		"retention period of scheduled backups, such as 90d (default 30d)")
	f.StringVar(&flags.BackupKeyring, "backup-keyring", "",
		"directory to copy the key rings to with each scheduled backup; keep it separate from the backups")
	f.StringVar(&flags.RootKey, "root-key", "", RootKeyUsage+" (default "+operate.RootInFile+")")
	f.StringVar(&flags.roots, "attestation-roots", "",
		"PEM file of root certificates trusted for enclave attestation documents; copied to the data directory")
	f.StringVar(&flags.identityFile, "identity", "",
		"YAML file of accounts, users, roles, access keys and policies; copied to the data directory")
	f.BoolVar(&flags.public, "public-credentials", false,
		"accept the access key \"test\" even when exposed to other machines; "+
			"anyone who can connect gets root access to every account")
	f.StringVar(&flags.certificate, "tls-certificate", "",
		"PEM file with the TLS server certificate and its chain; the path persists across restarts, and \"\" clears it")
	f.StringVar(&flags.key, "tls-key", "", "PEM file with the private key for --tls-certificate")
	f.StringVar(&flags.throttle, "throttle", "",
		"request quotas: aws, off or a YAML file; persists across restarts (default off)")
	f.StringArrayVar(&flags.proxies, "xks-endpoint-map", nil,
		"route an external key store's proxy host to an address, "+
			"as HOST=ADDRESS or HOST=ADDRESS,CA.pem (repeatable); persists across restarts")
	f.StringVar(&flags.rules.path, "rules", "",
		"YAML file of fault rules to start with, which a reset and heal --all restore (see the rule command)")
	f.StringVar(&flags.seedFile, "seed-file", "",
		"YAML file of keys to create with fixed IDs; existing keys are not changed")
}

func (flags *Flags) changed(name string) bool { return flags.set != nil && flags.set.Changed(name) }

// LoadAddress sets Listen, Port and AnyPort from --listen and --port. Load includes it.
func (flags *Flags) LoadAddress() error {
	flags.AnyPort = flags.AnyPort || (flags.changed("port") && flags.Port == 0)
	if !flags.changed("listen") {
		return nil
	}
	invalid := fmt.Errorf("%w: invalid --listen %.80q: must be HOST or HOST:PORT, such as %s:%d",
		operate.ErrUsage, flags.listen, operate.DefaultHost, operate.DefaultPort)
	host, text, err := net.SplitHostPort(flags.listen)
	if err != nil { // no port, so the value is a host
		if _, err := strconv.Atoi(flags.listen); err == nil { // a bare port number
			return invalid
		}
		host = flags.listen
		if strings.ContainsAny(host, "[]") { // an IPv6 address, as in a URL
			host, _, err = net.SplitHostPort(host + ":0")
			if err != nil || host == "" {
				return invalid
			}
		}
		flags.Listen = &host
		return nil
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return invalid
	}
	if flags.changed("port") && port != flags.Port {
		return fmt.Errorf("%w: --listen %s and --port %d name different ports",
			operate.ErrUsage, flags.listen, flags.Port)
	}
	flags.Listen = new(cmp.Or(host, "0.0.0.0"))
	flags.Port, flags.AnyPort = port, port == 0
	return nil
}

// Load validates the parsed flags, reads the files that they name, and completes the cluster options in flags.
func (flags *Flags) Load() (err error) {
	if err := flags.LoadAddress(); err != nil {
		return err
	}
	if err := flags.loadConsistency(); err != nil {
		return err
	}
	// These options stay nil unless their flag was given, which keeps the cluster's stored setting.
	if flags.changed("explain") {
		flags.Explain = &flags.explain
	}
	if flags.changed("public-credentials") {
		flags.PublicCredentials = &flags.public
	}
	if flags.changed("tls-certificate") || flags.changed("tls-key") {
		if flags.Certificate, err = flags.readCertificate(); err != nil {
			return err
		}
	}
	if err := flags.rejectZeroFlags(); err != nil { // such as --nodes 0, which would silently mean the default
		return err
	}
	if err := flags.loadInputs(); err != nil {
		return err
	}
	flags.CheckPlan = flags.checkPlan // the remaining checks need the cluster's layout, so they run once that is known
	return nil
}

// loadConsistency validates the flags for read consistency, and sets flags.StaleReads from them.
func (flags *Flags) loadConsistency() error {
	if _, err := region.ParseConsistency(flags.Consistency); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if err := (eventual.Settings{Window: flags.window}).Validate(); err != nil {
		return fmt.Errorf("%w: --eventual-consistency: %w", operate.ErrUsage, err)
	}
	if flags.window > 0 {
		flags.StaleReads.Allow, flags.StaleReads.WindowMillis = true, flags.window.Milliseconds()
	} else if flags.changed("eventual-consistency-seed") && !flags.StaleReads.Allow {
		return fmt.Errorf("%w: --eventual-consistency-seed requires --eventual-consistency", operate.ErrUsage)
	}
	return nil
}

// loadInputs reads the inputs that the flags give as files or presets: attestation roots, identities, request
// quotas, routes to external key stores (XKS), the replication lag profile, keys to create and fault rules.
func (flags *Flags) loadInputs() (err error) {
	if flags.AttestationRoots, err = readRoots(flags.roots); err != nil {
		return err
	}
	if flags.Identity, err = readIdentity(flags.identityFile); err != nil {
		return err
	}
	if flags.Throttle, err = ReadThrottle(flags.throttle); err != nil {
		return err
	}
	flags.routes = map[string]xks.Route{}
	for _, text := range flags.proxies {
		host, route, err := xks.ParseRoute(text)
		if err != nil {
			return fmt.Errorf("%w: --xks-endpoint-map: %w", operate.ErrUsage, err)
		}
		flags.routes[host] = route
	}
	if flags.lag != "" {
		p, err := ReadProfile(flags.lag)
		if err != nil {
			return err
		}
		flags.profile = &p
	}
	if flags.seedFile != "" {
		if flags.Seeds, err = ReadSeeds(flags.seedFile); err != nil {
			return err
		}
	}
	return flags.rules.load()
}

// checkRegions rejects rules and seeded keys that need a Region other than regions, and assigns a Region
// to each seeded key that has none.
func (flags *Flags) checkRegions(regions []string) error {
	err := flags.rules.check(func(r *rules.Rule) error { return r.CheckRegions(regions, flags.OnDemand) })
	if err != nil || flags.Seeds == nil {
		return err
	}
	setSeedRegion(flags.Seeds, flags.SeedRegion, regions)
	assign := flags.Seeds.AssignRegions
	if flags.OnDemand {
		assign = flags.Seeds.AssignAnyRegion
	}
	if err := assign(regions); err != nil {
		return fmt.Errorf("%s: %w", strings.TrimSpace("--seed-file "+flags.seedFile), err)
	}
	return nil
}

// rejectZeroFlags rejects flags that were explicitly set to zero or empty, which operate.Options
// would silently treat as the default.
func (flags *Flags) rejectZeroFlags() error {
	for _, f := range []struct {
		name    string
		zero    bool
		problem string
	}{
		{"regions", len(flags.Regions) == 0, "must list at least one Region"},
		{"nodes", flags.Nodes == 0, fmt.Sprintf("0 is not between 1 and %d", layout.MaxNodes)},
	} {
		if f.zero && flags.changed(f.name) {
			return fmt.Errorf("%w: --%s %s", operate.ErrUsage, f.name, f.problem)
		}
	}
	return nil
}
