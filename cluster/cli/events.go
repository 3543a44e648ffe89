package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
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
	var o eventsFlags
	cmd := &cobra.Command{
		Use:   "events [FILE]",
		Short: "Show the Regions' event logs in causal order",
		Long: `Shows the event logs of all Regions as one timeline, with a column per Region. An arrow marks an
event caused by another Region, and a label such as +15ms gives the replication delay. Causes
precede their effects; concurrent events are ordered by the Regions' clocks. With -o json, each
event includes its cause ("from") and its vector clock.

--cause shows the effects of one request in all Regions. It takes a request ID, or a log record
as REGION/SEQ.

--overruled shows changes to shared properties that were discarded: their Region was declared
lost, another Region became primary without them, and the first Region returned as a replica.

--export writes the timeline to FILE or stdout as mermaid (a sequence diagram), json (one object
per line) or shiviz (a log for the ShiViz viewer).`,
		Example: `  meridian events --follow
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab --region us-east-1,eu-west-1 --follow -o json
  meridian events --overruled
  meridian events --cause us-east-1/7
  meridian events --key mrk-1234abcd12ab34cd56ef1234567890ab --export mermaid events.mmd`,
		Args: between(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				o.file = args[0]
			}
			if o.file != "" && o.export == "" {
				return fmt.Errorf("%w: FILE requires --export with one of these formats: %s",
					cluster.ErrUsage, timeline.Formats)
			}
			if o.export != "" && !isExportFormat(o.export) {
				return fmt.Errorf("%w: --export %.40q is not one of %s", cluster.ErrUsage, o.export, timeline.Formats)
			}
			// Connect to the cluster, and replace an alias or ARN in --key with the key's ID.
			in, err := a.inspectWithKeyFilter(cmd.Context(), &o.query.Key, o.regions)
			if err != nil {
				return err
			}
			return a.showEvents(cmd.Context(), in, &o)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.regions, "region", nil, "show only these Regions, in this order")
	f.StringVar(&o.query.Key, "key", "", "filter by key ID, alias or ARN")
	f.Uint64Var(&o.query.From, "from", 0, "start at this sequence number in each Region's log")
	f.BoolVarP(&o.query.Follow, "follow", "f", false, "stream new events as they occur")
	f.BoolVar(&o.overruled, "overruled", false,
		"show only changes that were discarded because their Region was declared lost")
	f.StringVar(&o.cause, "cause", "", "show only events caused by this request ID or log record (REGION/SEQ)")
	f.StringVar(&o.export, "export", "", "export format: "+timeline.Formats)
	f.IntVar(&o.width, "width", 0, "output width in columns (default: the terminal's width, $COLUMNS, or 120)")
	return cmd
}

// isExportFormat reports whether format is one of timeline.Formats.
func isExportFormat(format string) bool {
	_, known := timeline.NewExport(nil, format, nil, false) // the export is discarded, so only format matters
	return known
}

// showEvents prints or exports the events that the flags select. The output is a diagram with a column
// per Region, unless --export or -o json is set. It fails if --cause or --key matches no event.
func (a *app) showEvents(ctx context.Context, in controlapi.Inspector, flags *eventsFlags) (err error) {
	if len(flags.regions) == 0 {
		s, err := in.Summary(ctx)
		if err != nil {
			return err
		}
		flags.regions = s.Regions
	}
	all := []timeline.Entry{}           // for -o json, which prints one array at the end
	showKeyIDs := flags.query.Key == "" // with --key, every event would have the same ID
	stdout, color := a.colorOut(a.out)
	show := timeline.NewDiagram(stdout, flags.regions, a.width(flags.width), color, showKeyIDs).Draw
	switch {
	case flags.export != "":
		out, finish, createErr := a.createOutput(flags.file)
		if createErr != nil {
			return createErr
		}
		defer func() { err = errors.Join(err, finish()) }()
		export, _ := timeline.NewExport(out, flags.export, flags.regions, showKeyIDs) // the format was validated
		show = export.Add
	case a.json && flags.query.Follow:
		show = func(e *timeline.Entry) error { return a.showLine(e, "") }
	case a.json:
		show = func(e *timeline.Entry) error {
			all = append(all, *e)
			return nil
		}
	}
	// Both results are counts: the matching events, and those of them that --overruled selects.
	seen, overruled, err := flags.readEvents(ctx, in, show)
	if a.json && flags.export == "" && !flags.query.Follow {
		err = errors.Join(a.printJSON(all), err)
	}
	if err != nil {
		return err
	}
	return a.reportEventCount(flags, seen, overruled)
}

// reportEventCount ends `meridian events`. It fails if --cause or --key matched nothing, and otherwise says
// how many events were written to a file. seen counts the events that matched. With --overruled, the output
// had only the changes that were discarded because their Region was declared lost, which overruled counts.
func (a *app) reportEventCount(flags *eventsFlags, seen, overruled int) error {
	regions := strings.Join(flags.regions, ", ")
	switch {
	case seen == 0 && flags.cause != "":
		return fmt.Errorf("no events in %s were caused by %.80q: "+
			"--cause takes a request ID or a REGION/SEQ from `meridian events -o json`", regions, flags.cause)
	case seen == 0 && flags.query.Key != "":
		return fmt.Errorf("no events found in %s for key %s", regions, flags.query.Key)
	case flags.overruled && overruled == 0:
		a.note("no overruled changes found")
	case flags.overruled && flags.file != "":
		a.note("wrote %d events to %s", overruled, flags.file)
	case flags.file != "":
		a.note("wrote %d events to %s", seen, flags.file)
	}
	return nil
}

// readEvents passes the events that the flags select to show. It returns the number of events that
// matched the query and --cause and, with --overruled, the number of overruled changes among them.
//
// A change is overruled if it was discarded because its Region was declared lost. Only a later event
// reveals that, so with --overruled each event yields the earlier changes that it overrules.
func (h *eventsFlags) readEvents(
	ctx context.Context, in controlapi.Inspector, show func(*timeline.Entry) error,
) (seen, overruled int, err error) {
	detector := timeline.NewOverruled()
	consequences := timeline.NewConsequences(h.cause)
	err = in.Events(ctx, h.regions, h.query, func(e *timeline.Entry) error {
		if h.cause != "" {
			caused := consequences.Add(e)
			if !caused {
				return nil
			}
		}
		seen++
		if !h.overruled {
			return show(e)
		}
		changes := detector.Add(e)
		overruled += len(changes)
		for i := range changes {
			if err := show(&changes[i]); err != nil {
				return err
			}
		}
		return nil
	})
	return seen, overruled, err
}
