package cli

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// notRepeated lists the flags that a rerun of one seed leaves out besides searchFlags. The output files would replace
// those of the failure.
var notRepeated = []string{
	"seed", "seeds", "shrink", "record", "history", "report", "logs", "trace", "trace-from", "trace-to", "trace-key",
}

// A rerun is a command line of `meridian chaos` that lacks only its seed.
type rerun struct {
	input   string // a command and a pipe that supply the schedule, or ""
	program string // quoted
	flags   []string
	replays bool // a file supplies the seed
}

// newRerun keeps the flags that describe the run, in the user's order and with the user's values. schedule is what
// --schedule has read.
func (a *app) newRerun(cmd *cobra.Command, schedule chaos.Schedule) rerun {
	r := rerun{program: a.executable(), replays: cmd.Flags().Changed("replay")}
	keep := func(f *pflag.Flag, value string) error {
		name := "--" + f.Name
		switch {
		case slices.Contains(notRepeated, f.Name) || slices.Contains(searchFlags, f.Name):
		case f.Name == "schedule" && schedule != nil && !canReadAgain(value):
			r.input = printCommand(schedule) + " | "
			r.flags = append(r.flags, name, "/dev/stdin")
		case f.NoOptDefVal == "":
			r.flags = append(r.flags, name, value)
		case value == f.NoOptDefVal:
			r.flags = append(r.flags, name)
		default:
			r.flags = append(r.flags, name+"="+value)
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
	return isRegularFile(path) && !isDescriptor
}

// printCommand returns a shell command that prints the schedule.
func printCommand(schedule chaos.Schedule) string {
	words := []string{"printf", `%s\n`}
	for _, f := range schedule {
		words = append(words, f.At.String()+" "+f.String())
	}
	return shellquote.Join(words...)
}

// command returns the shell command that runs the seed again.
func (r rerun) command(seed uint64) string {
	words := []string{"chaos"}
	if !r.replays {
		words = append(words, "--seed", strconv.FormatUint(seed, 10))
	}
	return r.input + r.program + " " + shellquote.Join(append(words, r.flags...)...)
}

// line returns the command as the summary shows it.
func (r rerun) line(seed uint64) string { return "rerun: " + r.command(seed) }
