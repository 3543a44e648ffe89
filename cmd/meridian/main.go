// Command meridian runs a local multi-Region key service: a cluster of node processes and the front door before them,
// what breaks and mends it, and what looks into it. `meridian help` lists the commands.
//
// It holds flags and wiring, nothing else; package cluster does the work. Data goes to stdout, progress to stderr.
// Exit codes: 0 done, 1 failed, 2 wrong usage, 3 unknown or out of time. Nodes have more: see package node.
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

// Exit codes.
const (
	exitFailed  = 1
	exitUsage   = 2
	exitUnknown = 3
)

func main() {
	a := &app{out: os.Stdout, err: os.Stderr, env: os.Getenv}
	a.runNode = func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
		tracer, end := a.tracer(ctx, otlp.Identity{Instance: name, Region: layout.RegionOf(name), Version: buildVersion()}, log)
		defer end()
		return node.Run(ctx, dir, name, node.Options{Version: buildVersion(), Tracer: tracer, Logger: log, Hold: process.Node(dir, name).Hold, Near: a.near})
	}
	os.Exit(a.main(os.Args[1:]))
}

// app holds what the commands use of their environment.
type app struct {
	out, err io.Writer // escape control characters while a command runs
	rawOut   io.Writer // stdout without escaping, for binary data and terminal control
	env      func(string) string
	runNode  func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error

	near *forward.Near // the nodes of this process, if the front door is in it; nil: it is not

	data string // --data
	json bool   // -o json

	signalled     <-chan struct{} // closed at the first signal
	handlesSignal atomic.Bool     // the result of handlesSignal for the running command
}

// oneSignal is how close together signals count as one: some senders reach a process and its group, which is twice.
const oneSignal = 500 * time.Millisecond

// main runs a command line and returns the exit code. The first signal ends a command in order, a later one at once.
func (a *app) main(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, func() { time.AfterFunc(oneSignal, stop) })
	a.escapeOutput()
	root := a.root()
	root.SetOut(a.out)
	root.SetErr(a.err)
	cmd, err := a.execute(ctx, root, args)
	if err == nil {
		return 0
	}
	switch {
	case errors.Is(err, errSaid) && !a.aborted():
	case ctx.Err() != nil:
		fmt.Fprintln(a.err, "meridian:", indent(a.typed(a.interruption(cmd, err))))
	default:
		fmt.Fprintln(a.err, "meridian:", indent(a.typed(message(err)+diskAdvice(err))))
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

// errSaid means that the output already explains the error.
var errSaid = errors.New("see above")

// message is an error's text without the words that only the exit code needs.
func message(err error) string {
	text := err.Error()
	for _, kind := range []error{cluster.ErrUsage, cluster.ErrUnknown} {
		if prefix := kind.Error() + ": "; errors.Is(err, kind) && len(text) > len(prefix) && text[:len(prefix)] == prefix {
			return text[len(prefix):]
		}
	}
	return text
}

// note tells people on stderr what happens.
func (a *app) note(format string, args ...any) {
	fmt.Fprintln(a.err, indent(a.typed(fmt.Sprintf(format, args...))))
}

// open opens the cluster of --data.
func (a *app) open() (*cluster.Cluster, error) {
	p, err := process.ThisProgram()
	if err != nil {
		return nil, err
	}
	c, err := cluster.Open(a.folder(), p, a.note)
	if err != nil {
		return nil, a.elsewhere(err)
	}
	if p, _ := process.Supervisor(c.Dir).Find(); p.Shared {
		c.Program.Keeper = console.Keeper(c.Client())
	}
	return c, nil
}

// client opens the cluster of --data for questions only.
func (a *app) client() (*client.Client, error) {
	c, err := client.Open(a.folder(), a.note)
	return c, a.elsewhere(err)
}

// folder returns the folder of the cluster that a command is about. Without --data and without a cluster here, it is the one at
// AWS_ENDPOINT_URL_KMS, or at the usual port: `serve` keeps it in memory.
func (a *app) folder() string {
	if _, err := os.Stat(layout.Dir(a.data).ClusterFile()); err == nil || a.data != process.DefaultFolder {
		return a.data
	}
	door, local := a.door()
	if !local {
		return a.data
	}
	if o, err := frontdoor.AskAt(context.Background(), door); err == nil && o.Folder != "" {
		return o.Folder
	}
	return a.data
}

// door is where clients look for the cluster, and whether that is on this machine.
func (a *app) door() (endpoint string, local bool) {
	endpoint = cmp.Or(a.env("AWS_ENDPOINT_URL_KMS"), fmt.Sprintf("http://%s:%d", cluster.DefaultHost, cluster.DefaultPort))
	door, err := url.Parse(endpoint)
	return endpoint, err == nil && net.ParseIP(door.Hostname()).IsLoopback()
}

// elsewhere says so where the folder of a cluster that answers cannot be opened here.
func (a *app) elsewhere(err error) error {
	folder := a.folder()
	if err == nil || folder == a.data {
		return err
	}
	door, _ := a.door()
	return fmt.Errorf("the cluster at %s runs in a container, or as another user: call this program there, as in `docker exec NAME meridian status`. Here only `meridian env` works", door)
}

// buildVersion is the version of this program: the one set by the linker, else that of the source.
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
	case info.Main.Version != "": // of a program that `go install` made
		return info.Main.Version
	}
	return "unknown"
}
