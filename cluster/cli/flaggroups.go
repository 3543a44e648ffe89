package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which the description of a grouped flag wraps.
const helpWidth = 100

// A flagGroup is a heading in a command's help, with the names of the flags below it.
type flagGroup struct {
	title string
	flags []string
}

// clusterFlagGroups covers both serve and up, so that a flag is under the same heading in each.
func clusterFlagGroups() []flagGroup {
	return []flagGroup{
		{"Starting and stopping", []string{
			"detach", "port", "regions", "nodes", "timeout", "election-timeout", "exit-with",
		}},
		{"Test data", []string{"seed-file", "fixed-clock", "fixed-ids"}},
		{"Faults, lag and stale reads", []string{
			"rules", "lag", "throttle", "grant-delay", "eventual-consistency", "eventual-consistency-seed",
			"allow-stale-reads", "consistency",
		}},
		{"Access control", []string{"identity", "authorization", "explain", "public-credentials", "attestation-roots"}},
		{"Other emulators and services", []string{
			"drop-in", "full-drop-in", "health-check", "wait-for-replicas", "forward-to", "enforce-keys",
		}},
		{"Network", []string{
			"listen", "listen-peers", "host", "node-ports", "tls-certificate", "tls-key", "xks-endpoint-map",
		}},
		{"Storage and backups", []string{
			"backup-to", "backup-every", "backup-keep", "backup-keyring", "root-key", "keep-events", "event-archive",
		}},
		{"Logs and recordings", []string{"log-level", "log-format", "record"}},
	}
}

func chaosFlagGroups() []flagGroup {
	return []flagGroup{
		{"Faults", []string{"for", "seed", "faults", "schedule", "print", "lag"}},
		{"Cluster", []string{"regions", "nodes", "port", "running"}},
		{"Results", []string{"report", "record", "junit", "shrink"}},
		{"Built-in load", []string{"clients", "pace", "plant"}},
		{"Simulation", []string{"simulate", "replay", "trace", "trace-from", "trace-to", "trace-key", "logs"}},
		{"Many seeds", []string{"seeds", "jobs", "keep-going", "stop-after", "recheck"}},
		{"Testing your program (-- COMMAND)", []string{
			"survive-outage", "max-outage", "hang-limit", "fault", "service", "load", "seed-file", "identity",
			"forward-to", "enforce-keys", "setup", "check", "timeout", "verbose",
		}},
	}
}

// groupFlagsInHelp makes the help of cmd list its flags under headings, if it has any.
func groupFlagsInHelp(cmd *cobra.Command, groups []flagGroup) {
	if groups == nil {
		return
	}
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := fmt.Fprintf(cmd.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\n%s\nGlobal Flags:\n%s",
			cmd.UseLine(), cmd.Example, flagHelp(cmd, groups), cmd.InheritedFlags().FlagUsagesWrapped(helpWidth))
		return err
	})
}

// flagHelp describes the flags of cmd under their headings. Flags that no group lists come last.
func flagHelp(cmd *cobra.Command, groups []flagGroup) string {
	rest := flagGroup{title: "Other flags"}
	if groups == nil {
		rest.title = "Flags"
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !slices.ContainsFunc(groups, func(g flagGroup) bool { return slices.Contains(g.flags, f.Name) }) {
			rest.flags = append(rest.flags, f.Name)
		}
	})
	var sections []string
	for _, group := range append(groups, rest) {
		set := pflag.NewFlagSet(group.title, pflag.ContinueOnError)
		set.SortFlags = false
		for _, name := range group.flags {
			if f := cmd.LocalFlags().Lookup(name); f != nil {
				set.AddFlag(f)
			}
		}
		if set.HasAvailableFlags() {
			sections = append(sections, group.title+":\n"+set.FlagUsagesWrapped(helpWidth))
		}
	}
	return strings.Join(sections, "\n")
}
