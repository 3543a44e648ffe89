package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/sim"
)

func (a *app) sim() *cobra.Command {
	var o sim.Options
	var trace bool
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Search random simulated histories for defects of the protocol",
		Long: `Simulates the protocol between Regions. The seed decides everything: which messages are lost, repeated or reordered, which links
are cut, which Regions fail, and which mistakes operators make. The rules of the protocol are checked after each step. Exit code 1: one
was broken, and the seed repeats it.`,
		Example: `  meridian sim --seeds 10000
  meridian sim --for 1m --hostile
  meridian sim --seed 42 --trace --key 0`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("seeds") && o.Seeds == 0 {
				return fmt.Errorf("%w: --seeds 0 would try none; leave it out to try one, or until the end of --for", cluster.ErrUsage)
			}
			if o.Key != "" && (!trace || o.Key != "0" && o.Key != "1") {
				return fmt.Errorf("%w: --key goes with --trace, and a history has the keys 0 and 1", cluster.ErrUsage)
			}
			if trace {
				if o.Seeds > 1 || o.For > 0 {
					return fmt.Errorf("%w: --trace shows one seed: name it by --seed", cluster.ErrUsage)
				}
				if f := sim.Trace(o.Base, o, a.out); f != nil {
					return f
				}
				return nil
			}
			return a.printSim(sim.Run(cmd.Context(), o))
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&o.Base, "seed", 0, "the first seed")
	f.Uint64Var(&o.Seeds, "seeds", 0, "how many (default 1, or no end with --for)")
	f.DurationVar(&o.For, "for", 0, "start no further seed after this time")
	f.IntVar(&o.Steps, "steps", 0, "steps with faults in a seed (default 400)")
	f.BoolVar(&o.Hostile, "hostile", false, "operators err: they promote against a living primary and fence Regions that live")
	f.BoolVar(&trace, "trace", false, "print the history of one seed")
	f.StringVar(&o.Key, "key", "", "with --trace: only what concerns this key, 0 or 1")
	return cmd
}

func (a *app) printSim(r sim.Report) error {
	type failure struct {
		Seed      uint64 `json:"seed"`
		Step      int    `json:"step"`
		Invariant string `json:"invariant"`
		Detail    string `json:"detail"`
	}
	failures := []failure{}
	for _, f := range r.Failures {
		failures = append(failures, failure{f.Seed, f.Step, string(f.Invariant), f.Detail})
		a.note("%v", f)
	}
	err := a.show(struct {
		Seeds    uint64       `json:"seeds"`
		Steps    uint64       `json:"steps"`
		Seconds  float64      `json:"seconds"`
		Failures []failure    `json:"failures"`
		Coverage sim.Coverage `json:"coverage"`
	}{r.Seeds, r.Steps, r.Elapsed.Round(time.Millisecond).Seconds(), failures, r.Coverage}, fmt.Sprintln(r))
	if len(failures) > 0 {
		err = errors.Join(err, errReported)
	}
	return err
}
