package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// chaosFlags holds the flags of `meridian chaos`.
type chaosFlags struct {
	chaos.Options
	place    chaos.Place
	schedule string // path of the fault schedule
	report   string // path of the HTML report
	running  bool
	print    bool
	lag      string
}

func (a *app) chaos() *cobra.Command {
	var o chaosFlags
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Break a cluster under load, and check what its clients saw",
		Long: `Starts a cluster of its own, lets clients use it while faults come and go, and ends all faults. Then it checks the recorded
calls: do the calls for each key fit into one order, was any answer older than its level allows, does every ciphertext
decrypt, do the Regions agree, and does every node's log lead to the state it holds? One client in each Region decrypts all
the time, and must not fail while the Region has a majority. The cluster is removed at the end.

With --running it breaks the cluster of --data instead. That cluster keeps the new keys and the time that was moved ahead. At
the end no fault is in force, and every node runs.

The same seed brings the same faults and the same calls. --print only shows the faults; you can edit that text and play it with
--schedule.

Ctrl-C ends the load, heals everything and judges what was seen until then.

Exit code 1: a violation, which is a defect of Meridian; 3: a judge could not decide in time, or the run was stopped.`,
		Example: `  meridian chaos --for 1m --report chaos.html
  meridian chaos --for 10m --lag adversarial
  meridian chaos --seed 7 --print
  meridian chaos --running --schedule faults.txt --for 30s
  meridian chaos --for 10s --plant        # a lost write is made up: exit code 1`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("seed") {
				o.Seed = rand.Uint64N(1_000_000)
			}
			if err := o.validate(cmd); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			if o.print {
				return a.printSchedule(&o)
			}
			return a.runChaos(cmd.Context(), &o)
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&o.Seed, "seed", 0, "of the faults and the calls (default: drawn, and printed)")
	f.DurationVar(&o.For, "for", chaos.DefaultFor, "how long the load and its faults last")
	f.IntVar(&o.Clients, "clients", chaos.DefaultClients, "how many clients work at a time")
	f.DurationVar(&o.Pace, "pace", chaos.DefaultPace, "how long a client pauses between two calls, on average")
	f.StringVar(&o.lag, "lag", "", "hold back what Regions tell each other while there are faults: "+strings.Join(lagprofile.Presets(), ", ")+", or a file")
	f.StringVar(&o.schedule, "schedule", "", "file of faults to play instead of those of the seed")
	f.StringVar(&o.report, "report", "", "write a page about the run into this file")
	f.StringVar(&o.History, "record", "", "record every call into this file, for check to judge")
	a.addRenamedFlag(cmd, "history", "record")
	f.StringSliceVar(&o.place.Regions, "regions", nil, "Regions of the cluster to make")
	f.IntVar(&o.place.Nodes, "nodes", 0, fmt.Sprintf("nodes in each Region of it (default %d)", cluster.DefaultNodes))
	f.IntVar(&o.place.Port, "port", 0, "port of its front door (default: any that is free)")
	f.BoolVar(&o.running, "running", false, "break the running cluster of --data, instead of one made for the purpose")
	f.BoolVar(&o.Plant, "plant", false, "make up a lost write: the judges must find it")
	f.BoolVar(&o.print, "print", false, "only print the faults that the seed or the file gives")
	return cmd
}

// validate rejects conflicting flags, and loads the lag profile and the fault schedule.
func (o *chaosFlags) validate(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	switch {
	case o.running && (changed("regions") || changed("nodes") || changed("port")):
		return errors.New("--running takes the cluster as it is: leave out --regions, --nodes and --port")
	case !o.running && changed("data"):
		return errors.New("chaos makes a cluster of its own: add --running to break the one of --data")
	case o.For < time.Second: // fail before starting a cluster
		return fmt.Errorf("--for %s is less than a second", o.For)
	}
	if o.lag != "" {
		p, err := readProfile(o.lag)
		if err != nil {
			return err
		}
		o.Lag = &p
	}
	if o.schedule == "" {
		return nil
	}
	text, err := textfile.ReadFile(os.Open, o.schedule, 16<<20)
	if err != nil {
		return err
	}
	if o.Schedule, err = chaos.ParseSchedule(string(text)); err != nil {
		return fmt.Errorf("%s: %w", o.schedule, err)
	}
	if len(o.Schedule) == 0 {
		return fmt.Errorf("%s holds no fault", o.schedule)
	}
	return nil
}

// printSchedule prints the fault schedule without running it.
func (a *app) printSchedule(o *chaosFlags) error {
	s := o.Schedule
	if s == nil {
		shape := chaos.Shape{Regions: o.place.Regions, Nodes: o.place.Nodes}
		if o.running {
			c, err := a.open()
			if err != nil {
				return err
			}
			shape = chaos.ShapeOf(c)
		}
		if shape.Regions == nil {
			shape.Regions = cluster.DefaultRegions()
		}
		if shape.Nodes == 0 {
			shape.Nodes = cluster.DefaultNodes
		}
		s = chaos.Draw(o.Seed, shape, o.For)
	}
	return a.show(s, fmt.Sprintf("# seed %d, for %s\n%s", o.Seed, o.For, s))
}

// runChaos runs the chaos test, writes the HTML report if requested, and prints the verdicts.
func (a *app) runChaos(ctx context.Context, o *chaosFlags) (err error) {
	o.Note, o.Version = a.note, buildVersion()
	c, cleanup, err := a.chaosTarget(ctx, o)
	if err != nil {
		return err
	}
	report, err := chaos.Run(ctx, c, o.Options)
	if err = errors.Join(err, cleanup()); err != nil {
		if ctx.Err() != nil && errors.Is(err, context.Canceled) {
			return errors.New("before the first fault: nothing was judged")
		}
		return err
	}
	if o.report != "" {
		if err := writeReport(o.report, report.WriteHTML); err != nil {
			return err
		}
		a.note("%s shows it all", o.report)
	}
	err = a.show(report, report.String())
	switch {
	case report.Violated():
		a.note("the seed is %d; --record keeps the calls for `meridian check`", o.Seed)
		return errors.Join(err, errReported)
	case report.Undecided():
		return errors.Join(err, fmt.Errorf("%w: %w", cluster.ErrUnknown, errReported))
	case report.Stopped != "":
		return errors.Join(err, fmt.Errorf("%w: after %s of %s: what was not run is not judged", cluster.ErrUnknown, report.Stopped, o.For))
	}
	return err
}

// chaosTarget returns the cluster to test: the one in --data with --running, otherwise a temporary
// cluster that cleanup removes.
func (a *app) chaosTarget(ctx context.Context, o *chaosFlags) (c *cluster.Cluster, cleanup func() error, err error) {
	if o.running {
		if c, err = a.open(); err == nil {
			err = c.Client().NeedDevelopmentKeys("chaos")
		}
		return c, func() error { return nil }, err
	}
	o.place.Note = a.note
	if o.place.Program, err = process.ThisProgram(); err != nil {
		return nil, nil, err
	}
	return chaos.Own(ctx, o.place)
}
