package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
)

// eventsFlags holds the flags of `meridian events`.
type eventsFlags struct {
	regions []string
	query   control.EventQuery
	export  string
	file    string
	width   int

	overruled bool   // show only changes that a forced promotion discarded
	cause     string // show only events caused by this request ID or REGION/SEQ
}

func (a *app) events() *cobra.Command {
	var h eventsFlags
	cmd := &cobra.Command{
		Use:   "events [FILE]",
		Short: "Show what happened in each Region, and what caused it",
		Long: `Draws the event logs of all Regions as one history. Time runs downwards, each Region has a column, and an arrow leads to each
event that another Region caused; +15ms says how long it travelled. Causes stand before their effects; where neither of two events caused
the other, the Regions' clocks decide. --follow goes on with new events. With -o json each event names its cause ("from") and its
vector clock.

--cause shows only what one call brought about, in all Regions: name its request id, or the REGION/SEQ of its record.

--overruled shows only changes to a key's shared properties that no longer count: their Region was given up, another took over without
them, and the Region returned as a replica.

--export writes the history to FILE, or to stdout, as mermaid (a sequence diagram), json (one object a line) or shiviz (a log for
the viewer of that name).`,
		Example: `  meridian events --follow
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab --region us-east-1,eu-west-1 --follow -o json
  meridian events --overruled
  meridian events --cause us-east-1/7
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab --export mermaid story.mmd`,
		Args: between(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				h.file = args[0]
			}
			if h.file != "" && h.export == "" {
				return fmt.Errorf("%w: a file is written with --export: %s", cluster.ErrUsage, timeline.Formats)
			}
			if _, ok := timeline.NewExport(nil, h.export, nil, false); h.export != "" && !ok {
				return fmt.Errorf("%w: --export %.40q is not one of %s", cluster.ErrUsage, h.export, timeline.Formats)
			}
			c, err := a.openWithKeyFilter(cmd.Context(), &h.query.Key, h.regions)
			if err != nil {
				return err
			}
			return a.showEvents(cmd.Context(), c, &h)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&h.regions, "region", nil, "only these Regions, in this order")
	f.StringVar(&h.query.Key, "key", "", "only this key: its id or an alias, or the ARN of one")
	f.Uint64Var(&h.query.From, "from", 0, "only from this seq on, of each Region")
	f.BoolVarP(&h.query.Follow, "follow", "f", false, "go on with the events to come")
	f.BoolVar(&h.overruled, "overruled", false, "only changes that were overruled while their Region was away")
	f.StringVar(&h.cause, "cause", "", "only what a call brought about: its request id, or REGION/SEQ")
	f.StringVar(&h.export, "export", "", "write it as "+timeline.Formats)
	f.IntVar(&h.width, "width", 0, "characters in a line (default: the terminal's, or $COLUMNS, or 120)")
	return cmd
}

// showEvents prints or exports the events that the flags select.
func (a *app) showEvents(ctx context.Context, c *client.Client, h *eventsFlags) (err error) {
	if len(h.regions) == 0 {
		h.regions = c.File.Names()
	}
	all, seen := []timeline.Entry{}, 0
	stdout, color := a.colorOut(a.out)
	show := timeline.NewDiagram(stdout, h.regions, a.width(h.width), color, h.query.Key == "").Draw
	switch {
	case h.export != "":
		out, finish, err := a.createOutput(h.file)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, finish()) }()
		x, _ := timeline.NewExport(out, h.export, h.regions, h.query.Key == "")
		show = x.Add
	case a.json && h.query.Follow:
		show = func(e *timeline.Entry) error { return a.showLine(e, "") }
	case a.json:
		show = func(e *timeline.Entry) error {
			all = append(all, *e)
			return nil
		}
	}
	found, overruled, consequences := timeline.NewOverruled(), 0, timeline.NewConsequences(h.cause)
	err = c.Events(ctx, h.regions, h.query, func(e *timeline.Entry) error {
		if h.cause != "" && !consequences.Add(e) {
			return nil
		}
		seen++
		if !h.overruled {
			return show(e)
		}
		changes := found.Add(e)
		overruled += len(changes)
		for i := range changes {
			if err := show(&changes[i]); err != nil {
				return err
			}
		}
		return nil
	})
	if a.json && h.export == "" && !h.query.Follow {
		err = errors.Join(a.printJSON(all), err)
	}
	switch {
	case err == nil && seen == 0 && h.cause != "":
		return fmt.Errorf("no event of %s came from %.80q: a cause is a request id, or REGION/SEQ as `meridian events -o json` has them", strings.Join(h.regions, ", "), h.cause)
	case err == nil && seen == 0 && h.query.Key != "":
		return fmt.Errorf("no event of %s is about a key %s", strings.Join(h.regions, ", "), h.query.Key)
	case err == nil && h.overruled && overruled == 0:
		a.note("no change was overruled")
	case err == nil && h.file != "":
		a.note("%d events in %s", seen, h.file)
	}
	return err
}
