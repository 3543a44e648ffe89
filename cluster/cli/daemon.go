package cli

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
)

// shutdownSignals returns the signals that start a graceful shutdown. nohup only sets SIGHUP to be ignored, which a
// handler would undo, also for this process's children.
func shutdownSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	}
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}
}

// runsServer reports whether cmd's purpose is to run or start a server, and not to print a result.
func runsServer(cmd *cobra.Command) bool {
	name := commandName(cmd)
	return slices.Contains(daemons, name) || name == "up" || name == "join" || name == "xks-proxy"
}

// cleansUp reports whether cmd would leave processes, files, keys or half of a change behind if a closed pipe ended it.
// Ctrl-C closes the pipe of `meridian ... | tee log` just when the cleanup begins.
func cleansUp(cmd *cobra.Command) bool {
	switch commandName(cmd) {
	case "add", "backup", "bench", "chaos", "compare", "down", "explore", "floor", "invite", "record finish",
		"recover-region", "remove", "replace", "restart", "restore", "scenario run":
		return true
	}
	return false
}

// brokenPipes receives SIGPIPE, and is never read.
var brokenPipes = make(chan os.Signal, 1)

// outliveReaders makes this process discard its output once nobody reads it. By default, Go ends a program that
// writes to a closed standard output or error.
func (a *app) outliveReaders() {
	signal.Notify(brokenPipes, syscall.SIGPIPE) // children would inherit the effect of signal.Ignore
	a.out = optionalWriter{a.out}
	a.err = optionalWriter{a.err}
}

// optionalWriter reports success if its pipe, socket or terminal has been closed at the other end.
type optionalWriter struct{ io.Writer }

func (w optionalWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EIO) {
		return len(p), nil
	}
	return n, err
}
