package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
)

// traits tells the code that all commands share how to treat one of them. The zero value is the safe default: the
// command may change its server, and rejects --endpoint.
type traits struct {
	readOnly        bool // does not change the server that findTarget selects
	setting         bool // is readOnly without arguments, because it then prints the setting
	view            bool // shows or saves what it reads from one node of each Region, which may be stale
	acceptsEndpoint bool // accepts --endpoint; a top-level command decides for its subcommands
	standalone      bool // needs no existing cluster

	ownsDataDir bool // creates, runs or deletes the cluster in --data, and so never selects a parent directory's
	runsCluster bool // runs the cluster in --data, whichever server the environment names

	// configuresClients marks a command whose output replaces the endpoint variables. Below a project whose cluster
	// runs, it ignores them, because they may be left from another project.
	configuresClients bool

	// daemon marks a long-lived cluster process, and implies handlesSignal and survivesClosedPipe. Its panics are not
	// recovered, so that the stack trace reaches the log.
	daemon bool
	// handlesSignal means that a signal is the normal way to stop the command, or that it has to clean up or report
	// afterwards. It is exempt from interruptGrace, and its output is kept.
	handlesSignal bool
	// survivesClosedPipe means that a closed pipe must not end the command, because it runs a server, or would leave
	// processes, files, keys or half of a change behind. Ctrl-C closes the pipe of `meridian ... | tee log` just when
	// the cleanup begins.
	survivesClosedPipe bool

	wait          waitFunc // nil selects the default of waitOf
	noWaitWatcher bool     // does not run under a waitWatcher as a whole, but may call watchStep

	flagGroups []flagGroup // the headings in its help, if it has too many flags for one list
}

// A waitFunc returns what a command line may have to wait for, or nil for the default of waitOf.
type waitFunc func(cmd *cobra.Command, args []string) *waitcause.Wait

// declare records the traits of cmd, and returns cmd.
func (a *app) declare(t traits, cmd *cobra.Command) *cobra.Command {
	if a.traits == nil {
		a.traits = map[*cobra.Command]traits{}
	}
	a.traits[cmd] = t
	return cmd
}

// changesServer reports whether a command line may change the server that findTarget selects.
func (a *app) changesServer(cmd *cobra.Command, args []string) bool {
	t := a.traits[cmd]
	if t.setting {
		return len(args) > 0
	}
	isCompletion := cmd.Name() == cobra.ShellCompRequestCmd // cobra builds that command
	return !t.readOnly && !t.runsCluster && !isCompletion
}

// runsUntilSignal reports whether a command line is exempt from interruptGrace.
func (a *app) runsUntilSignal(cmd *cobra.Command) bool {
	t := a.traits[cmd]
	inForeground := t.handlesSignal && !isSet(cmd, "detach")
	return t.daemon || inForeground || isSet(cmd, "follow") || isSet(cmd, "watch")
}

// traitsOf returns the traits of the command with a name such as "clock", or the default if there is none.
func (a *app) traitsOf(name string) traits {
	for cmd, t := range a.traits {
		if commandName(cmd) == name {
			return t
		}
	}
	return traits{}
}

// isSet reports whether cmd has the Boolean flag, and it is true.
func isSet(cmd *cobra.Command, flag string) bool {
	on, _ := cmd.Flags().GetBool(flag)
	return on
}
