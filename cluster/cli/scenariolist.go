package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

func (a *app) scenarioList() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the built-in scenarios",
		Args:    exactly(0),
		Example: "  meridian scenario list -o json",
		RunE: func(*cobra.Command, []string) error {
			all, err := scenario.Library()
			if err != nil {
				return err
			}
			type entry struct {
				Name    string `json:"name"`
				Title   string `json:"title"`
				Teaches string `json:"teaches"`
				AWS     string `json:"aws"`
			}
			entries := []entry{}
			var unlisted []string
			for _, s := range all {
				// Scripts pass this list to `scenario run --world sim`, which exits with 3 if it skips a scenario.
				if slices.Contains(s.Needs(), world.RaftLogs) {
					unlisted = append(unlisted, s.Name)
					continue
				}
				entries = append(entries, entry{s.Name, s.Title, s.Teaches, s.AWSDocs})
			}
			text := view.Table(func(row func(string, ...any)) {
				for _, e := range entries {
					row("%s\t%s", e.Name, e.Title)
				}
			})
			if _, ok := a.terminal(); ok { // a pipe gets no headings, so that each line starts with a name
				text, err = scenariosByTopic(a.width(0))
				if err != nil {
					return err
				}
			}
			err = a.show(entries, text)
			if err == nil && !a.json {
				a.note("these scenarios check Raft logs, and need real nodes:\n%s", strings.Join(unlisted, "\n"))
			}
			return err
		},
	}
}

// scenariosByTopic lists the scenarios that sim can run under the console's headings, in the console's order.
func scenariosByTopic(width int) (string, error) {
	sim, err := virtual.New(virtual.Options{Regions: scenario.DefaultRegions(), Nodes: 3})
	if err != nil {
		return "", err
	}
	offers, err := lesson.Offers(sim)
	if err := errors.Join(err, sim.Close()); err != nil {
		return "", err
	}
	offers = slices.DeleteFunc(offers, func(o lesson.Offer) bool { return o.SkipReason != "" })
	rows := strings.SplitAfter(view.Table(func(row func(string, ...any)) {
		for _, o := range offers {
			row("%s\t%s", o.Name, o.Title)
		}
	}), "\n")

	const indent = "  "
	var text strings.Builder
	for i, o := range offers {
		if i == 0 || o.Topic != offers[i-1].Topic {
			text.WriteString("\n" + cmp.Or(o.Topic, "Lessons") + "\n")
		}
		for line := range strings.Lines(foldRows(rows[i], width-len(indent))) {
			text.WriteString(indent + line)
		}
	}
	return strings.TrimPrefix(text.String(), "\n"), nil
}
