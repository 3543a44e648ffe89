package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// bashCompletionShim defines the one function that cobra's Bash script needs from the
// bash-completion package, which is not always installed.
const bashCompletionShim = `declare -F _get_comp_words_by_ref >/dev/null || _get_comp_words_by_ref() {
    words=("${COMP_WORDS[@]}") cword=$COMP_CWORD cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD-1]}
}
`

// addBashCompletionShim prepends bashCompletionShim to the output of `completion bash`.
func (a *app) addBashCompletionShim(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	bash, _, err := root.Find([]string{"completion", "bash"})
	if err != nil || bash.RunE == nil {
		return
	}
	write := bash.RunE
	bash.RunE = func(cmd *cobra.Command, args []string) error {
		fmt.Fprint(a.out, bashCompletionShim)
		return write(cmd, args)
	}
}

// completionTimeout limits how long a shell waits for a server to list values.
const completionTimeout = 2 * time.Second

// lister returns the values to offer for an argument or a flag. A value may be followed by a tab
// and a description. It returns nil if it needs a server and none responds.
type lister func(context.Context) []string

func fixedValues(values ...string) lister { return func(context.Context) []string { return values } }

const withFiles, noFiles = true, false // whether the shell also offers file names

// complete returns a completion function that offers the values of list, also after the commas of
// a list. If none matches, files selects whether the shell offers file names.
func complete(list lister, files bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		earlier := typed[:strings.LastIndex(typed, ",")+1]
		var offers []string
		for _, value := range list(ctx) {
			if strings.HasPrefix(earlier+value, typed) {
				offers = append(offers, earlier+value)
			}
		}
		if files {
			return offers, cobra.ShellCompDirectiveDefault
		}
		return offers, cobra.ShellCompDirectiveNoFileComp
	}
}

// byPosition completes each argument with the function at its index, and offers nothing after them.
func byPosition(functions ...cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(functions) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return functions[len(args)](cmd, args, typed)
	}
}

// addCompletion completes cmd's flags by their names, so that a flag offers the same values in every
// command that has not registered its own.
func (a *app) addCompletion(cmd *cobra.Command) {
	regions := complete(a.regionNames, noFiles)
	byFlag := map[string]cobra.CompletionFunc{
		"action":         complete(operationNames("kms:"), noFiles),
		"key":            complete(a.keyNames, noFiles),
		"lag":            complete(fixedValues(lagprofile.Presets()...), withFiles),
		"link":           regions,
		"operation":      complete(operationNames(""), noFiles),
		"region":         regions,
		"regions":        complete(fixedValues(awsregion.Names()...), noFiles),
		"survive-outage": complete(fixedValues(awsregion.Names()...), noFiles),
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if offer, ok := byFlag[f.Name]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, offer) // fails only if the command has its own
		}
	})
}

// completeTargets returns a shell completion function for Region and node names, including the given roles.
func (a *app) completeTargets(roles ...string) cobra.CompletionFunc {
	return complete(func(ctx context.Context) (names []string) {
		for _, r := range a.regionNodes(ctx) {
			names = append(names, r.Region)
			for _, role := range roles {
				names = append(names, r.Region+"/"+role)
			}
			names = append(names, r.Nodes...)
		}
		return names
	}, false)
}

// regionNodes returns the names of the target's Regions and nodes, without contacting a node.
func (a *app) regionNodes(ctx context.Context) (regions []gateway.RegionOverview) {
	t, err := a.findTarget(ctx)
	if err != nil || t.remote != nil {
		return t.overview.Regions
	}
	c, err := a.client()
	if err != nil {
		return nil
	}
	for _, r := range c.Layout.Regions {
		regions = append(regions, gateway.RegionOverview{Region: r.Name, Nodes: r.Names()})
	}
	return regions
}

// regionNames returns the target's Regions, or those of AWS if there is no target.
func (a *app) regionNames(ctx context.Context) (names []string) {
	for _, r := range a.regionNodes(ctx) {
		names = append(names, r.Region)
	}
	if names == nil {
		return awsregion.Names()
	}
	return names
}

// keyNames returns the target's key IDs and aliases.
func (a *app) keyNames(ctx context.Context) (names []string) {
	found, _ := a.fetchKeys(ctx, controlapi.KeyQuery{}) // offer those of the Regions that responded
	for _, k := range listedKeys(found.States) {
		names = append(names, k.KeyID)
		names = append(names, k.Aliases...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (a *app) ruleIDs(ctx context.Context) (ids []string) {
	api, err := a.controlAPI(ctx)
	if err != nil {
		return nil
	}
	active, _ := api.Rules(ctx)
	for _, r := range active {
		ids = append(ids, escape.Sprintf("%s\t%s", r.ID, r.String()))
	}
	return ids
}

func scenarioNames(context.Context) (names []string) {
	library, _ := scenario.Library() // embedded, and checked by its tests
	for _, s := range library {
		names = append(names, s.Name)
	}
	return names
}

func operationNames(prefix string) lister {
	return func(context.Context) (names []string) {
		for op := range kmsapi.Operations() {
			names = append(names, prefix+op.Name)
		}
		return names
	}
}
