package operate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/layout"
)

// Nodes read the settings in this file only at startup, so they can change only while the cluster
// is stopped.

// Values for Logging.LogFormat.
const (
	LogText = "text"
	LogJSON = "json"
)

// Logging configures the logs of the cluster's processes. Zero fields keep the stored settings; the
// default is text at level info.
type Logging struct {
	LogFormat string // LogText or LogJSON
	LogLevel  string // debug, info, warn or error
}

// apply validates the logging settings and stores them in c.
func (l Logging) apply(c *layout.Cluster) error {
	switch l.LogFormat {
	case "":
	case LogText:
		c.LogFormat = ""
	case LogJSON:
		c.LogFormat = LogJSON
	default:
		return fmt.Errorf("%w: --log-format %.40q is neither %s nor %s", ErrUsage, l.LogFormat, LogText, LogJSON)
	}
	switch l.LogLevel {
	case "":
	case "info":
		c.LogLevel = ""
	case "debug", "warn", "error":
		c.LogLevel = l.LogLevel
	default:
		return fmt.Errorf("%w: --log-level %.40q is not one of debug, info, warn, error", ErrUsage, l.LogLevel)
	}
	return nil
}

// Access configures the cluster's network exposure. Zero fields keep the stored settings; the
// default is loopback only.
type Access struct {
	Listen      *string // IP address or host name on which the gateway listens
	ListenPeers string  // address on which local nodes listen for peers
	// Certificate is the TLS certificate presented to clients. Nil keeps the stored one, and an
	// empty File removes it.
	Certificate       *layout.Certificate
	PublicCredentials *bool // accept the development access keys even when exposed to other machines
}

// apply validates the access settings, stores them in c, and updates the node addresses that depend
// on them. Unset fields keep the stored settings. An address equal to the default, c.Host, is stored as "".
//
// Listen is the address on which the gateway serves clients. ListenPeers is the one on which this machine's
// nodes listen for other nodes.
func (a Access) apply(c *layout.Cluster) error {
	if a.Listen != nil {
		c.Listen = *a.Listen
		if c.Listen == c.Host {
			c.Listen = ""
		}
		moveNodes(c, func(n *layout.Node) {
			// A node on another machine serves KMS requests on its host's address if the gateway is exposed to
			// other machines, and otherwise on loopback.
			if n.Remote {
				n.KMS = withHost(membership.ClientHost(c, n.Host()), n.KMS)
			}
		})
	}
	if a.ListenPeers != "" && a.ListenPeers != membership.PeersHost(c) {
		if err := membership.CheckHost(a.ListenPeers); err != nil {
			return fmt.Errorf("%w: --listen-peers: %w", ErrUsage, err)
		}
		if hasRemoteNodes := len(c.LocalNodes()) < len(c.Nodes()); hasRemoteNodes {
			return fmt.Errorf("%w: --listen-peers %.100s: remote nodes reach this machine as %s. "+
				"Point that name at this machine, or rebuild the cluster with `meridian restore --listen-peers %[2]s`",
				ErrUsage, a.ListenPeers, membership.PeersHost(c))
		}
		c.ListenPeers = a.ListenPeers
		if c.ListenPeers == c.Host {
			c.ListenPeers = ""
		}
		moveNodes(c, func(n *layout.Node) {
			n.Internal, n.NATS = withHost(a.ListenPeers, n.Internal), withHost(a.ListenPeers, n.NATS)
		})
	}
	if a.Certificate != nil {
		c.Certificate = a.Certificate
		if a.Certificate.File == "" { // an empty file name removes the TLS certificate
			c.Certificate = nil
		}
	}
	if a.PublicCredentials != nil {
		c.PublicCredentials = *a.PublicCredentials
	}
	return nil
}

// maxGrantDelay is the upper limit for Decisions.GrantDelay.
const maxGrantDelay = time.Hour

// Decisions configures authorization. Zero fields keep the stored settings; the defaults match AWS.
type Decisions struct {
	Authorization string // "enforce", or "soft" to log denials without enforcing them
	Explain       *bool  // let clients request explanations of authorization decisions
	DropIn        *bool  // accept any access key, and let tags set key IDs and material
	DropInAccount string // the account of the access key "test" and of unknown ones; only for a new cluster
	DropInHost    string // with DropIn, one more host name that clients may use
	GrantDelay    string // grant propagation delay in Region time, or grantDelayLag
}

// grantDelayLag is the GrantDelay value that takes the grant propagation delay from the lag profile
// (the configured replication delays).
const grantDelayLag = "lag"

// apply validates the authorization settings and stores them in c. Unset fields keep the stored
// settings, and a default is stored as the zero value.
func (d Decisions) apply(c *layout.Cluster) error {
	switch d.Authorization {
	case "":
	case "enforce":
		c.Authorization = ""
	case "soft": // denials are logged, but not enforced
		c.Authorization = "soft"
	default:
		return fmt.Errorf("%w: --authorization %q is neither enforce nor soft", ErrUsage, d.Authorization)
	}
	if d.Explain != nil {
		c.Explain = *d.Explain
	}
	if d.DropIn != nil {
		c.DropIn, c.DropInHost = *d.DropIn, d.DropInHost
	}
	switch d.GrantDelay {
	case "":
	case grantDelayLag:
		c.GrantDelayMillis = nil // use the configured replication delays (the lag profile)
	default:
		delay, err := duration.Parse(d.GrantDelay)
		if err != nil || delay < 0 || delay > maxGrantDelay {
			return fmt.Errorf("%w: --grant-delay %.40q is neither a duration from 0s to %v nor %s",
				ErrUsage, d.GrantDelay, maxGrantDelay, grantDelayLag)
		}
		c.GrantDelayMillis = new(delay.Milliseconds())
	}
	return nil
}

// EndDropIn turns drop-in mode off if the server that had the flag has stopped. Call it before a node starts by
// another command than `up` or `serve`.
func (c *Cluster) EndDropIn() error {
	if !c.snapshot().DropIn || c.anyRunning() {
		return nil
	}
	return c.storeChanges(c.anyRunning, change{apply: Decisions{DropIn: new(false)}.apply})
}

// applyElectionTimeout returns a function that validates a Raft election timeout and stores it. Zero keeps the
// stored one.
func applyElectionTimeout(timeout time.Duration) func(*layout.Cluster) error {
	return func(c *layout.Cluster) error {
		switch {
		case timeout == 0:
		case timeout < layout.MinElectionTimeout || timeout > layout.MaxElectionTimeout:
			return fmt.Errorf("%w: --election-timeout %v is not between %v and %v",
				ErrUsage, timeout, layout.MinElectionTimeout, layout.MaxElectionTimeout)
		case timeout == layout.MinElectionTimeout: // the default
			c.ElectionTimeoutMillis = 0
		default:
			c.ElectionTimeoutMillis = timeout.Milliseconds()
		}
		return nil
	}
}

// writeText replaces a file atomically, or removes it if text is empty.
func writeText(path string, text []byte) error {
	if len(text) > 0 {
		return layout.WriteText(path, text, 0o644)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Logger returns a logger that writes to out with the cluster's log format and level, escaping
// control characters.
func Logger(c *layout.Cluster, out io.Writer) *slog.Logger {
	out = escape.Writer(out) // slog passes DEL through, and in JSON also C1 and bidirectional controls
	o := &slog.HandlerOptions{}
	var level slog.Level
	if level.UnmarshalText([]byte(c.LogLevel)) == nil { // an empty level means info
		o.Level = level
	}
	if c.LogFormat == LogJSON {
		return slog.New(slog.NewJSONHandler(out, o))
	}
	return slog.New(slog.NewTextHandler(out, o))
}

// ParseFixed parses the settings for deterministic runs. clock is a date or an RFC 3339 time, and
// ids is a seed for generated IDs. Either may be empty to disable it.
func ParseFixed(clock, ids string) (f layout.Fixed, err error) {
	const longest = 100 // bytes
	f.IDs = ids
	if len(ids) > longest {
		return f, fmt.Errorf("the seed for fixed IDs has %d characters; the maximum is %d", len(ids), longest)
	}
	if clock == "" {
		return f, nil
	}
	at, err := time.Parse(time.RFC3339, clock)
	if err != nil {
		at, err = time.Parse(time.DateOnly, clock)
	}
	if err != nil || at.Year() < 1970 || at.Year() > 2999 {
		return f, fmt.Errorf("the fixed clock %.40q must be a date such as 2026-01-31 or a time such as "+
			"2026-01-31T12:00:00Z, between 1970 and 2999", clock)
	}
	f.Clock = new(at.UTC())
	return f, nil
}
