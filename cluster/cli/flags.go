package cli

import (
	"cmp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/internal/duration"
)

// durationFlag extends one of pflag's duration flags to the syntax of [duration.Parse].
type durationFlag struct{ pflag.Value }

// Set implements pflag.Value.
func (f durationFlag) Set(text string) error {
	d, err := duration.Parse(text)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

// acceptDaysInDurations makes every duration flag of cmd a durationFlag, so that commands can declare theirs
// with DurationVar.
func acceptDaysInDurations(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationFlag{f.Value}
		if f.DefValue == "0s" { // pflag hides this default only for its own type
			f.DefValue = "0"
		}
	})
}

// listFlag is one of pflag's comma-separated lists, which drop an empty value if the flag is repeated.
type listFlag struct {
	pflag.Value
	pflag.SliceValue
}

// Set implements pflag.Value. It keeps an empty value as an empty item.
func (f listFlag) Set(text string) error {
	return f.Value.Set(cmp.Or(text, `""`))
}

// keepEmptyItems makes every comma-separated list of cmd a listFlag, so that applyGlobalFlags sees each empty value.
func keepEmptyItems(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "stringSlice" {
			return
		}
		f.Value = listFlag{f.Value, f.Value.(pflag.SliceValue)}
		if f.DefValue == "[]" { // pflag hides this default only for its own type
			f.DefValue = ""
		}
	})
}

// flagSynonyms lists pairs of names that users cannot be expected to tell apart, such as --region
// for a filter and --regions for the Regions to create.
func flagSynonyms() [][2]string {
	return [][2]string{{"region", "regions"}, {"operation", "operations"}, {"follow", "watch"}, {"limit", "last"}}
}

// acceptFlagSynonyms makes cmd accept either name of a pair of flagSynonyms if it defines only one.
func acceptFlagSynonyms(cmd *cobra.Command) {
	flags, defined := cmd.Flags(), map[string]string{}
	for _, pair := range flagSynonyms() {
		hasFirst, hasSecond := flags.Lookup(pair[0]) != nil, flags.Lookup(pair[1]) != nil
		switch {
		case hasFirst && !hasSecond:
			defined[pair[1]] = pair[0]
		case hasSecond && !hasFirst:
			defined[pair[0]] = pair[1]
		}
	}
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(defined[name], name))
	})
}
