package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/typo"
)

// noSuchCommand returns the usage error for an unknown command, with a spelling suggestion if one
// is close.
func noSuchCommand(parent *cobra.Command, name string) error {
	if advice := adviceForCommand(name); advice != "" && !parent.HasParent() {
		return fmt.Errorf("%w: unknown command %q%s", operate.ErrUsage, name, advice)
	}
	var names []string
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	if hint := typo.Hint(name, names); hint != "" {
		typed := strings.TrimSpace(parentPath(parent) + name)
		return fmt.Errorf("%w: unknown command %q%s", operate.ErrUsage, typed, hint)
	}
	if parent.HasParent() {
		return fmt.Errorf("%w: unknown command %q; available subcommands: %s",
			operate.ErrUsage, parentPath(parent)+name, strings.Join(names, ", "))
	}
	return fmt.Errorf("%w: unknown command %q; run `meridian commands` for a list", operate.ErrUsage, name)
}

// parentPath returns the prefix of c's subcommands without the binary's name, such as "lag ". It is
// empty for the root command.
func parentPath(c *cobra.Command) string {
	_, path, _ := strings.Cut(c.CommandPath()+" ", " ")
	return path
}

// badFlag turns a pflag parse error into a usage error that suggests a flag name or describes the
// expected value.
func badFlag(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if cmd.HasAvailableSubCommands() && cmd.Flags().NArg() > 0 { // an unknown command is the earlier mistake
			if err := cmd.ValidateArgs(cmd.Flags().Args()); err != nil {
				return err
			}
		}
		return noSuchFlag(cmd, unknown)
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		flag := invalid.GetFlag()
		if expected := describeFlagType(flag.Value.Type()); expected != "" {
			return fmt.Errorf("%w: --%s %.80q is not %s", operate.ErrUsage, flag.Name, invalid.GetValue(), expected)
		}
	}
	return fmt.Errorf("%w: %w", operate.ErrUsage, err)
}

// noSuchFlag returns the usage error for an unknown flag, with a suggestion if one of cmd's flags is close.
func noSuchFlag(cmd *cobra.Command, err *pflag.NotExistError) error {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, "--"+f.Name)
		}
	})
	typed := err.GetSpecifiedName()
	// For an unknown shorthand such as -d, suggest the long flags that start with that letter.
	if err.GetSpecifiedShortnames() != "" {
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "--"+typed) })
		if len(names) > 0 {
			suggestions := strings.Join(names, " or ")
			return fmt.Errorf("%w: unknown flag: -%s; did you mean %s?", operate.ErrUsage, typed, suggestions)
		}
	}
	advice := cmp.Or(adviceForFlag(cmd, typed), typo.Hint("--"+typed, names))
	return fmt.Errorf("%w: %w%s", operate.ErrUsage, err, advice)
}

// describeFlagType describes the values of a pflag type, or returns "" if it has no description.
func describeFlagType(name string) string {
	switch name {
	case "duration":
		return "a duration such as 500ms, 10s, 2m or 7d"
	case "float64":
		return "a number such as 0.3"
	case "int", "int64", "uint", "uint64":
		return "an integer"
	case "bool":
		return "true or false"
	}
	return ""
}

// exactly returns a validator that requires n positional arguments.
func exactly(n int) cobra.PositionalArgs { return argsBetween(n, n) }

// argsBetween returns a validator that requires least to most positional arguments.
func argsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > most && cmd.HasAvailableSubCommands():
			return noSuchCommand(cmd, args[0])
		case len(args) > most:
			advice := cmp.Or(adviceForArgument(cmd, args[most]), "; usage: "+usage(cmd))
			return fmt.Errorf("%w: unexpected argument %.80q%s", operate.ErrUsage, args[most], advice)
		case len(args) < least:
			return missingArgs(cmd)
		}
		return nil
	}
}

// missingArgs returns the usage error for a missing argument or required flag. It quotes the
// command's first example.
func missingArgs(cmd *cobra.Command) error {
	example, _, _ := strings.Cut(strings.TrimSpace(cmd.Example), "\n")
	return fmt.Errorf("%w: missing arguments for %s; example: %s", operate.ErrUsage, usage(cmd), example)
}

// usage returns the command's synopsis, such as "kill NODE...".
func usage(cmd *cobra.Command) string { return parentPath(cmd.Parent()) + cmd.Use }

// checkNumericFlags rejects a negative value for any numeric flag, and a zero --timeout or --for.
func checkNumericFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		switch {
		case f.Value.Type() == "string":
		case strings.HasPrefix(value, "-"):
			err = fmt.Errorf("%w: --%s %s must not be negative", operate.ErrUsage, f.Name, value)
		case value == "0s" && (f.Name == "timeout" || f.Name == "for"):
			err = fmt.Errorf("%w: --%s %s must be greater than zero", operate.ErrUsage, f.Name, value)
		}
	})
	return err
}
