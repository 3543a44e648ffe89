package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// The functions in this file handle input that is a reasonable guess rather than a typo. Each returns advice
// to append to the usage error, or "" if it does not recognize the guess.

// adviceForCommand handles an unknown top-level command.
func adviceForCommand(name string) string {
	const useAWSCLI = "; to call KMS, point the AWS CLI at the server with `meridian env`, and run: aws kms "
	for op := range kmsapi.Operations() {
		if strings.EqualFold(op.Name, strings.ReplaceAll(name, "-", "")) {
			return useAWSCLI + strings.ToLower(wordStart.ReplaceAllString(name, "$1-$2"))
		}
	}
	switch name {
	case "aws", "kms":
		return useAWSCLI + "help"
	case "requests":
		return "; to list requests, run `meridian calls`"
	case "simulate", "replay":
		return "; to run or replay a simulation, run `meridian chaos --simulate --seed 1`"
	case "test":
		return "; to test a program, run `meridian explore -- COMMAND` or `meridian chaos -- COMMAND`"
	case "failover":
		return "; to see what the loss of a Region would cost, run `meridian loss us-east-1`"
	case "ps", "nodes", "health":
		return "; to list the nodes and their states, run `meridian status`"
	case "ls", "list":
		return "; to list keys, run `meridian keys`"
	case "rm":
		return "; did you mean remove?"
	case "unpause":
		return "; did you mean resume?"
	case "isolate":
		return "; to isolate a node, partition it from its Region: `meridian partition us-east-1/leader us-east-1`"
	case "converge":
		return "; to wait for replication, run `meridian lag --wait-converged`"
	case "rotate":
		return useAWSCLI + "rotate-key-on-demand"
	}
	switch spec := faultspec.Lookup(name); {
	case spec.In.Has(faultspec.Command):
		return "; did you mean " + spec.Spelling() + "?"
	case spec.Name != "":
		return "; that fault is available only " + spec.In.String()
	}
	return ""
}

// wordStart matches the boundary between two words of a name such as CreateKey.
var wordStart = regexp.MustCompile(`([a-z])([A-Z])`)

// adviceForFlag handles a flag that cmd lacks, but that a command with a similar purpose has.
func adviceForFlag(cmd *cobra.Command, flag string) string {
	switch name := commandName(cmd); {
	case name == "scenario run" && flag == "running":
		return "; to use the running cluster, pass --world cluster"
	case name == "chaos" && flag == "world":
		return "; to choose the cluster, pass --running or --simulate"
	case flag == "for" && faultspec.Lookup(name).Timed && name != "throttle": // that command sets quotas
		return "; " + name + " takes it only in a chaos schedule"
	}
	similar := map[string]string{"serve": "up", "up": "serve", "sim": "chaos"}[commandName(cmd)]
	if similar == "" {
		return ""
	}
	other, _, err := cmd.Root().Find([]string{similar})
	if err != nil {
		return ""
	}
	if f := other.Flags().Lookup(flag); f == nil || f.Hidden {
		return ""
	}
	return fmt.Sprintf("; it is a flag of `%s`", other.CommandPath())
}

// adviceForArgument handles an unexpected argument.
func adviceForArgument(cmd *cobra.Command, arg string) string {
	if spec := faultspec.Lookup(commandName(cmd)); spec.Network != "" { // such as the short form "delay A B by 2s"
		return "; usage: " + spec.Usage() + " [--one-way] [--for D]"
	}
	if commandName(cmd) != "chaos" {
		return ""
	}
	if _, err := strconv.ParseUint(arg, 10, 64); err == nil {
		return "; to choose a seed, pass --seed " + arg
	}
	return "; to test a program, put -- before its command"
}

// adviceForEndpoint handles --endpoint on a top-level command that does not work over HTTP.
func (a *app) adviceForEndpoint(name string) string {
	switch {
	case name == "chaos":
		return ", and it starts a temporary cluster"
	case a.traitsOf(name).standalone:
		return ""
	}
	return ", where the data directory is"
}
