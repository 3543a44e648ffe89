package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"reflect"
	"regexp"
	"time"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/layout"
)

// What `up` may be asked for that every node reads when it starts: it is changed while none runs.

// Forms of the processes' logs.
const (
	LogText = "text"
	LogJSON = "json"
)

// Logging is how the processes of a cluster write their logs; zero values: as stored, or as text at level info.
type Logging struct {
	LogFormat string // LogText, LogJSON
	LogLevel  string // debug, info, warn, error
}

// enter puts what was asked for into the cluster's file.
func (l Logging) enter(f *layout.Cluster) error {
	switch l.LogFormat {
	case "":
	case LogText:
		f.LogFormat = ""
	case LogJSON:
		f.LogFormat = LogJSON
	default:
		return fmt.Errorf("%w: --log-format %.40q is neither %s nor %s", ErrUsage, l.LogFormat, LogText, LogJSON)
	}
	switch l.LogLevel {
	case "":
	case "info":
		f.LogLevel = ""
	case "debug", "warn", "error":
		f.LogLevel = l.LogLevel
	default:
		return fmt.Errorf("%w: --log-level %.40q is not one of debug, info, warn, error", ErrUsage, l.LogLevel)
	}
	return nil
}

// Access says which machines can call, and how; nil: as stored, or this machine alone.
type Access struct {
	Listen      *string // where the front door listens: an address or a name
	ListenPeers string  // where nodes listen for each other; empty: as stored, or where the front door does by default
	// Certificate is for callers; nil: as stored, without a file: none.
	Certificate       *layout.Certificate
	PublicCredentials *bool // whether the access keys of development work although other machines can call
}

// enter puts what was asked for into the cluster's file.
func (a Access) enter(f *layout.Cluster) error {
	if a.Listen != nil {
		f.Listen = *a.Listen
		if f.Listen == f.Host {
			f.Listen = ""
		}
		moveNodes(f, func(n *layout.Node) {
			if n.Remote {
				n.KMS = movedTo(callersHost(f, n.Host()), n.KMS)
			}
		})
	}
	if a.ListenPeers != "" && a.ListenPeers != peersHost(f) {
		if err := CheckHost(a.ListenPeers); err != nil {
			return fmt.Errorf("%w: --listen-peers: %w", ErrUsage, err)
		}
		if len(f.Here()) < len(f.Nodes()) {
			return fmt.Errorf("%w: --listen-peers %.100s: nodes on other machines know this one as %s. Have that lead here, or make the cluster anew with `meridian restore --listen-peers %[2]s`",
				ErrUsage, a.ListenPeers, peersHost(f))
		}
		if f.ListenPeers = a.ListenPeers; f.ListenPeers == f.Host {
			f.ListenPeers = ""
		}
		moveNodes(f, func(n *layout.Node) {
			n.Internal, n.NATS = movedTo(a.ListenPeers, n.Internal), movedTo(a.ListenPeers, n.NATS)
		})
	}
	if a.Certificate != nil {
		if f.Certificate = a.Certificate; a.Certificate.File == "" {
			f.Certificate = nil
		}
	}
	if a.PublicCredentials != nil {
		f.PublicCredentials = *a.PublicCredentials
	}
	return nil
}

// changeAccess changes who can call, and where nodes listen for each other.
func (c *Cluster) changeAccess(a Access) error {
	return c.change("--listen, --listen-peers, --tls-certificate or --public-credentials", func(f *layout.Cluster) error {
		before := peersHost(f)
		if err := a.enter(f); err != nil || peersHost(f) == before {
			return err
		}
		return c.checkPorts(allPorts(f))
	})
}

// hostName is a name as DNS has them. Containers may have an underscore.
var hostName = regexp.MustCompile(`^[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?)*$`)

// CheckHost refuses what cannot be where others reach a machine.
func CheckHost(host string) error {
	if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() || ip == nil && len(host) <= 253 && hostName.MatchString(host) {
		return nil
	}
	return fmt.Errorf("%.100q is not how others reach a machine: give a name or an address, such as kms-1.example.com or 10.0.0.1", host)
}

// MaxGrantDelay is the longest time after which a new grant counts.
const MaxGrantDelay = time.Hour

// Decisions is how a cluster decides who may do what; zero values: as stored, or as AWS does.
type Decisions struct {
	Authorization string // enforce, soft
	Explain       *bool  // whether callers may ask for reasons
	DropIn        *bool  // whether any access key may call, and tags choose the ids and material of new keys
	GrantDelay    string // until a grant counts for those without its token, in Region time; GrantDelayLag
}

// GrantDelayLag leaves it to the lag profile when a grant counts.
const GrantDelayLag = "lag"

// enter puts what was asked for into the cluster's file.
func (d Decisions) enter(f *layout.Cluster) error {
	switch d.Authorization {
	case "":
	case "enforce":
		f.Authorization = ""
	case "soft":
		f.Authorization = "soft"
	default:
		return fmt.Errorf("%w: --authorization %q is neither enforce nor soft", ErrUsage, d.Authorization)
	}
	if d.Explain != nil {
		f.Explain = *d.Explain
	}
	if d.DropIn != nil {
		f.DropIn = *d.DropIn
	}
	switch d.GrantDelay {
	case "":
	case GrantDelayLag:
		f.GrantDelayMillis = nil
	default:
		delay, err := time.ParseDuration(d.GrantDelay)
		if err != nil || delay < 0 || delay > MaxGrantDelay {
			return fmt.Errorf("%w: --grant-delay %.40q is neither a time from 0s to %v nor %s", ErrUsage, d.GrantDelay, MaxGrantDelay, GrantDelayLag)
		}
		f.GrantDelayMillis = new(delay.Milliseconds())
	}
	return nil
}

// change writes to cluster.json what enter enters, unless processes run by what is there now.
func (c *Cluster) change(flags string, enter func(*layout.Cluster) error) error {
	next := *c.File
	if err := enter(&next); err != nil || reflect.DeepEqual(&next, c.File) {
		return err
	}
	if c.alive() {
		return fmt.Errorf("%w: the cluster runs; stop it with `meridian down` to change %s", ErrUsage, flags)
	}
	return c.update(enter)
}

// changeFile writes another text to a file, unless processes run by what it holds now. Nil leaves it as it is.
func (c *Cluster) changeFile(path string, text []byte, what string) error {
	have, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if text == nil || bytes.Equal(have, text) {
		return nil
	}
	if c.alive() {
		return fmt.Errorf("%w: the cluster runs with other %s; stop it with `meridian down` to change them", ErrUsage, what)
	}
	return writeText(path, text)
}

// writeText writes a file by rename; no text is no file.
func writeText(path string, text []byte) error {
	if len(text) > 0 {
		return layout.WriteText(path, text, 0o644)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Logger is what a process of the cluster writes its log with.
func Logger(f *layout.Cluster, out io.Writer) *slog.Logger {
	out = escape.Writer(out) // slog passes DEL through, and in JSON also C1 and bidirectional controls
	o := &slog.HandlerOptions{}
	var level slog.Level
	if level.UnmarshalText([]byte(f.LogLevel)) == nil { // else info, which is what nothing stands for
		o.Level = level
	}
	if f.LogFormat == LogJSON {
		return slog.New(slog.NewJSONHandler(out, o))
	}
	return slog.New(slog.NewTextHandler(out, o))
}

// ParseFixed reads what is to be the same each time: a date, with a time of day if you like, and any text that ids follow from; empty: neither.
func ParseFixed(clock, ids string) (f layout.Fixed, err error) {
	const longest = 100 // characters
	if f.IDs = ids; len(ids) > longest {
		return f, fmt.Errorf("the text for fixed ids has %d characters, and %d are enough", len(ids), longest)
	}
	if clock == "" {
		return f, nil
	}
	at, err := time.Parse(time.RFC3339, clock)
	if err != nil {
		at, err = time.Parse(time.DateOnly, clock)
	}
	if err != nil || at.Year() < 1970 || at.Year() > 2999 {
		return f, fmt.Errorf("the fixed clock %.40q is no date such as 2026-01-31, nor a time such as 2026-01-31T12:00:00Z, from 1970 to 2999", clock)
	}
	f.Clock = new(at.UTC())
	return f, nil
}
