package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/filestat"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// omittedFromRerun lists the flags that a rerun of one seed leaves out besides seedSearchFlags. The output files would
// replace those of the failure.
var omittedFromRerun = []string{
	"seed", "seeds", "shrink", "record", "report", "junit", "logs", "trace", "trace-from", "trace-to", "trace-key",
}

// newRerun keeps the flags that describe the run, in the user's order and with the user's values. schedule is what
// --schedule has read. It also leaves out the flags in omit.
func (a *app) newRerun(cmd *cobra.Command, schedule chaos.Schedule, omit ...string) report.Rerun {
	r := report.Rerun{Program: a.executable(), SeedFromFile: cmd.Flags().Changed("replay")}
	keep := func(f *pflag.Flag, value string) error {
		name := "--" + f.Name
		switch {
		case slices.Contains(slices.Concat(omittedFromRerun, seedSearchFlags, omit), f.Name):
		case f.Name == "schedule" && schedule != nil && !canReadAgain(value):
			r.Input = printCommand(schedule) + " | "
			r.Flags = append(r.Flags, name, "/dev/stdin")
		case f.NoOptDefVal == "":
			r.Flags = append(r.Flags, name, value)
		case value == f.NoOptDefVal:
			r.Flags = append(r.Flags, name)
		default:
			r.Flags = append(r.Flags, name+"="+value)
		}
		return nil
	}

	flags := pflag.NewFlagSet(cmd.Name(), pflag.ContinueOnError)
	flags.SetNormalizeFunc(cmd.Flags().GetNormalizeFunc())
	flags.AddFlagSet(cmd.Flags())
	_ = flags.ParseAll(a.args, keep) // cmd has parsed them already
	return r
}

// canReadAgain reports whether another process will find the same content at path, unlike in a pipe or in one of this
// process's descriptors.
func canReadAgain(path string) bool {
	isDescriptor := path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/")
	return filestat.IsRegular(path) && !isDescriptor
}

// printCommand returns a shell command that prints the schedule.
func printCommand(schedule chaos.Schedule) string {
	words := []string{"printf", `%s\n`}
	for _, f := range schedule {
		words = append(words, f.At.String()+" "+f.String())
	}
	return shellquote.Join(words...)
}
