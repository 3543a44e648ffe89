package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/filestat"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// isOutputFlag reports whether a flag of a top-level command names a file that the command replaces.
func isOutputFlag(command string, f *pflag.Flag) bool {
	if f.Name == "record" {
		return command == "chaos" // the other commands only create a new recording
	}
	outputs := []string{"junit", "logs", "report", "trace", "verdicts"}
	return f.Value.Type() == "string" && slices.Contains(outputs, f.Name)
}

// checkOutputs rejects a command line before it runs, if one of its outputs would destroy something. Every other word
// on it counts as a possible input, so that a new flag is safe by default.
func (a *app) checkOutputs(cmd *cobra.Command, args []string) error {
	type output struct{ flag, path string }
	var outputs []output
	values := args
	if a.command == "events" && len(args) > 0 { // its argument is the file of --export
		outputs, values = []output{{"export", args[0]}}, nil
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if isOutputFlag(a.command, f) {
			outputs = append(outputs, output{f.Name, f.Value.String()})
		} else if list, ok := f.Value.(pflag.SliceValue); ok {
			values = slices.Concat(values, list.GetSlice())
		} else if f.Value.Type() == "string" && f.Name != "export" && f.Name != "output" {
			values = slices.Concat(values, []string{f.Value.String()})
		}
	})
	line := strings.Join(values, " ")
	a.inputs = slices.Concat(values, strings.Fields(line), shellquote.Words(line))
	for _, v := range values {
		_, value, _ := strings.Cut(v, "=") // as in --config=FILE, where FILE may have spaces
		a.inputs = append(a.inputs, value)
	}

	flagOf := map[string]string{}
	for _, o := range outputs {
		path, _ := filepath.Abs(o.path)
		isDevice := datadir.Exists(path) && !filestat.IsRegular(path)
		if other := flagOf[path]; other != "" && o.path != "-" && !isDevice {
			return fmt.Errorf("%w: --%s and --%s would both write %s: choose another name",
				operate.ErrUsage, other, o.flag, o.path)
		}
		flagOf[path] = o.flag
		if err := a.checkOutput(o.flag, o.path); err != nil {
			return err
		}
	}
	return nil
}

// checkOutput returns an error if the file that flag asks for would replace an input, a cluster's data, or a recording
// that the command has not written.
func (a *app) checkOutput(flag, path string) error {
	if !filestat.IsRegular(path) {
		return nil
	}
	resolved, _ := filepath.EvalSymlinks(path)
	resolved, _ = filepath.Abs(resolved)
	parts := recording.Files(path)
	isRerun := flag == "record" && len(parts) > 0 && recording.ByChaos(parts[0].Header)

	var reason string
	switch {
	case a.isInput(path):
		reason = "is an input of this command"
	case len(parts) > 0 && !isRerun:
		reason = "is a recording that this command did not write"
	case datadir.IsClusterData(resolved):
		reason = "belongs to a cluster's data"
	default:
		return nil
	}
	return fmt.Errorf("%w: --%s would overwrite %s, which %s: choose another name",
		operate.ErrUsage, flag, path, reason)
}

func (a *app) isInput(path string) bool {
	return slices.ContainsFunc(a.inputs, func(input string) bool { return filestat.Same(input, path) })
}

// writeOutput is os.WriteFile for a file whose name the command has derived, and which checkOutputs has thus not seen.
func (a *app) writeOutput(flag, path string, text []byte) error {
	if err := a.checkOutput(flag, path); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
