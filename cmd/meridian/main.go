// Command meridian runs and operates Meridian, a multi-Region key service with the AWS KMS API. It
// starts clusters, injects faults and inspects their state. `meridian commands` lists all commands.
//
// A cluster consists of Regions, each a Raft group of node processes, and the front door: a gateway
// that routes each request to its Region. This package contains only flags, output and wiring;
// package cluster does the work. Each top-level command is in the file named after it, and root.go
// registers them all.
//
// Results go to stdout and progress messages to stderr. The exit code is 0 on success, 1 on
// failure, 2 for a usage error, and 3 for a timeout or unknown outcome. Package node defines
// further exit codes for `meridian node`.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/cmd/meridian/otlp"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

// version is set by the linker.
var version = ""

const (
	exitFailed  = 1
	exitUsage   = 2
	exitUnknown = 3
)

func main() {
	a := &app{out: os.Stdout, err: os.Stderr, env: os.Getenv}
	a.runNode = func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
		tracer, shutdown := a.tracer(ctx, otlp.Identity{Instance: name, Region: layout.RegionOf(name), Version: buildVersion()}, log)
		defer shutdown()
		return node.Run(ctx, dir, name, node.Options{Version: buildVersion(), Tracer: tracer, Logger: log, Hold: process.Node(dir, name).Hold, Near: a.near})
	}
	os.Exit(a.main(os.Args[1:]))
}

// app holds the I/O streams, environment and global flags that all commands share. Tests substitute
// their own.
type app struct {
	out, err io.Writer // stdout and stderr, with control characters escaped
	rawOut   io.Writer // stdout without escaping, for binary data and terminal control
	env      func(string) string
	runNode  func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error

	near *forward.Near // in-process transport to the nodes; nil except under `serve`

	data string // --data
	json bool   // -o json

	signalled     <-chan struct{} // closed at the first signal
	handlesSignal atomic.Bool     // the result of handlesSignal for the running command
}

// signalDebounce is the window in which repeated signals count as one. Some senders signal both a
// process and its process group, so the signal arrives twice.
const signalDebounce = 500 * time.Millisecond

// main runs a command line and returns the exit code. The first signal starts a graceful shutdown;
// a second one kills the process.
func (a *app) main(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, func() { time.AfterFunc(signalDebounce, stop) })
	a.escapeOutput()
	root := a.root()
	root.SetOut(a.out)
	root.SetErr(a.err)
	cmd, err := a.execute(ctx, root, args)
	if err == nil {
		return 0
	}
	switch {
	case errors.Is(err, errReported) && !a.aborted():
	case ctx.Err() != nil:
		fmt.Fprintln(a.err, "meridian:", indent(a.expandCommands(a.interruption(cmd, err))))
	default:
		fmt.Fprintln(a.err, "meridian:", indent(a.expandCommands(message(err)+diskAdvice(err))))
	}
	if cmd.Name() == "env" && !a.json {
		fmt.Fprint(a.out, view.NoExports())
	}
	switch {
	case errors.Is(err, cluster.ErrUsage):
		fmt.Fprintf(a.err, "see `%s --help`\n", cmd.CommandPath())
		return exitUsage
	case errors.Is(err, cluster.ErrUnknown):
		return exitUnknown
	case errors.As(err, new(node.Unusable)):
		return node.ExitUnusable
	case commandName(cmd) == "node" && layout.IsDiskFull(err):
		return node.ExitFatal
	}
	return exitFailed
}

// diskAdvice returns the next step to append to an error that a full disk caused.
func diskAdvice(err error) string {
	if !layout.IsDiskFull(err) || strings.Contains(err.Error(), "make room") {
		return ""
	}
	return "; the disk is full: make room, then run the command again"
}

// errReported fails a command without printing a message, because the command's output already
// describes the failure.
var errReported = errors.New("see above")

// message returns err's text without the ErrUsage or ErrUnknown prefix, which only selects the exit
// code.
func message(err error) string {
	text := err.Error()
	for _, kind := range []error{cluster.ErrUsage, cluster.ErrUnknown} {
		if prefix := kind.Error() + ": "; errors.Is(err, kind) && len(text) > len(prefix) && text[:len(prefix)] == prefix {
			return text[len(prefix):]
		}
	}
	return text
}

// note prints a progress message or warning to stderr.
func (a *app) note(format string, args ...any) {
	fmt.Fprintln(a.err, indent(a.expandCommands(fmt.Sprintf(format, args...))))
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
		c.Program.Keeper = console.Keeper(c.Client())
	}
	return c, nil
}

// client returns a client for querying the cluster in --data.
func (a *app) client() (*client.Client, error) {
	c, err := client.Open(a.dataDir(), a.note)
	return c, a.explainOpenError(err)
}

// dataDir returns the data directory of the target cluster. If --data has its default value and
// holds no cluster, dataDir asks the local front door for its directory. This finds the temporary
// directory of an in-memory `serve` cluster.
func (a *app) dataDir() string {
	if _, err := os.Stat(layout.Dir(a.data).ClusterFile()); err == nil || a.data != process.DefaultFolder {
		return a.data
	}
	endpoint, local := a.defaultEndpoint()
	if !local {
		return a.data
	}
	if o, err := frontdoor.AskAt(context.Background(), endpoint); err == nil && o.Folder != "" {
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
	return fmt.Errorf("the cluster at %s runs in a container, or as another user: call this program there, as in `docker exec NAME meridian status`. Here only `meridian env` works", endpoint)
}

// buildVersion returns the version set by the linker, falling back to the VCS revision and then the
// module version.
func buildVersion() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	revision, dirty := "", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	switch {
	case revision != "":
		return revision + dirty
	case info.Main.Version != "": // set by `go install`
		return info.Main.Version
	}
	return "unknown"
}
