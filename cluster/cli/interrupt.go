package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// interruptGrace is how long a command may take to return after a signal before the process exits
// anyway. That is safe because commands write their files in a crash-safe way.
const interruptGrace = 3 * time.Second

// commandName returns the command's path without the binary's name, such as "clock advance".
func commandName(cmd *cobra.Command) string {
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	return name
}

// execute runs a command line and returns the command that it selected, with its error. A signal cancels
// ctx. The command then has interruptGrace to return before it is abandoned, or unlimited time if it
// handles signals itself, as servers do.
//
// A panic becomes an error, unless GOTRACEBACK is set or the command is a daemon, whose log needs the
// stack trace.
func (a *app) execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	a.signalled = ctx.Done() // lets other methods see whether a signal has arrived
	a.args = args
	root.SetArgs(args)
	found, _, _ := root.Find(args) // ExecuteContextC reports the error
	type result struct {
		cmd *cobra.Command
		err error
	}
	done := make(chan result, 1)
	go func() {
		if a.env("GOTRACEBACK") == "" && !a.traits[found].daemon {
			defer func() {
				if p := recover(); p != nil {
					err := fmt.Errorf("internal error: %v. Run `meridian verify` to check for corrupt files; "+
						"otherwise rerun with GOTRACEBACK=all and report this bug with the output", p)
					done <- result{found, err}
				}
			}()
		}
		cmd, err := root.ExecuteContextC(ctx)
		done <- result{cmd, classifyAPIError(err)} // so that an HTTP error gives the right exit code
	}()
	select {
	case r := <-done:
		return r.cmd, r.err
	case <-ctx.Done():
	}
	var overdue <-chan time.Time // stays nil, and so never fires, for a command that handles the signal itself
	if !a.handlesSignal.Load() {
		overdue = time.After(interruptGrace)
	}
	select {
	case r := <-done:
		return r.cmd, r.err
	case <-overdue:
		return found, context.Canceled
	}
}

// aborted reports whether a signal has cut the command short. The command's requests were then
// canceled, so its result or error is misleading: it would describe a healthy cluster as
// unreachable.
func (a *app) aborted() bool {
	select {
	case <-a.signalled:
		return !a.handlesSignal.Load()
	default:
		return false
	}
}

// interruption returns the message for a command that failed with err after a signal.
func (a *app) interruption(cmd *cobra.Command, err error) string {
	switch {
	case !a.aborted() && message(err) != context.Canceled.Error():
		return "interrupted: " + message(err) // the error may list resources that were left behind
	case commandName(cmd) == "clock advance": // a second run would advance by the whole span again
		return "interrupted: time may have advanced partway; `meridian clock` shows how far"
	}
	return "interrupted before the command finished: run it again"
}
