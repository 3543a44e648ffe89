package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/textfile"
)

func (a *app) check() *cobra.Command {
	var o clients.Options
	var page string
	cmd := &cobra.Command{
		Use:   "check HISTORY",
		Short: "Check a recording of calls for lost, old or contradictory answers",
		Long: `Reads a recording made by ` + "`meridian record`" + ` or ` + "`meridian chaos --record`" + ` and checks it: do writes, and reads that
must be up to date, fit into one order, was any answer older than its level allows, do ciphertexts decrypt to what was
encrypted, and do the Regions agree at the end? A violation is shown with the smallest set of calls that contradict each other.

Exit code 1: a violation; 2: the file is not a recording; 3: a check did not finish in time.`,
		Example: `  meridian check run.jsonl
  meridian check run.jsonl --report run.html`,
		Args: exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			h, err := readHistory(args[0])
			if err != nil {
				return err
			}
			if page != "" {
				var shown string
				err := writeReport(page, func(w io.Writer) (err error) {
					shown, err = clients.Picture(w, h, o)
					return err
				})
				if err != nil {
					return err
				}
				a.note("%s shows the calls about %s", page, shown)
			}
			return a.printVerdicts(clients.All(h, o))
		},
	}
	cmd.Flags().StringVar(&page, "report", "", "write a page with the calls of the object that is wrong, or of the busiest one, into this file")
	cmd.Flags().DurationVar(&o.Search, "timeout", 30*time.Second, "how long to look for an order of the calls of one object")
	a.addRenamedFlag(cmd, "html", "report")
	a.addRenamedFlag(cmd, "search", "timeout")
	return cmd
}

func readHistory(name string) (*history.History, error) {
	f, err := textfile.Open(os.Open, name, history.MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", cluster.ErrUsage, err)
	}
	defer f.Close()
	h, err := history.Read(f)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", cluster.ErrUsage, name, err)
	}
	return h, nil
}

func (a *app) printVerdicts(verdicts []clients.Verdict) error {
	var result error
	var text strings.Builder
	for _, v := range verdicts {
		fmt.Fprintln(&text, v)
		switch {
		case v.Violation != "":
			result = errReported
		case v.Undecided != "" && result == nil:
			result = fmt.Errorf("%w: the judge %s could not decide: %s; give it more time with --timeout", cluster.ErrUnknown, v.Judge, v.Undecided)
		}
	}
	return errors.Join(a.show(verdicts, text.String()), result)
}
