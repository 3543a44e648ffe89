package cli

import (
	"fmt"

	"github.com/spf13/cobra"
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

// targets returns a shell completion function for Region and node names, including REGION/leader if
// leader is set.
func (a *app) targets(leader bool) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		c, err := a.open()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var names []string
		for _, r := range c.File.Regions {
			names = append(names, r.Name)
			if leader {
				names = append(names, r.Name+"/leader")
			}
			for _, n := range r.Nodes {
				names = append(names, n.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
