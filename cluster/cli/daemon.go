package cli

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// shutdownSignals returns the signals that start a graceful shutdown. nohup only sets SIGHUP to be ignored, which a
// handler would undo, also for this process's children.
func shutdownSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	}
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}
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
