package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/replication/check/sim"
)

func (a *app) sim() *cobra.Command {
	var o sim.Options
	var trace bool
	cmd := a.declare(traits{standalone: true, handlesSignal: true}, &cobra.Command{
		Use:   "sim",
		Short: "Test the replication protocol in a deterministic simulation",
		Long: `Runs a deterministic simulation of the cross-Region replication protocol and checks its
invariants after each step. The seed determines all message loss, duplication and reordering,
partitions, Region failures and operator mistakes.

Exit code 1 means that an invariant was violated. The same seed and flags reproduce the violation.
Ctrl-C ends the run early, and the exit code then covers the seeds that ran.`,
		Example: `  meridian sim --seeds 10000
  meridian sim --for 1m --hostile
  meridian sim --seed 42 --trace --key 0`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("seeds") && o.Seeds == 0 {
				return fmt.Errorf("%w: --seeds must be at least 1; omit it to run one seed, "+
					"or to run until --for expires", operate.ErrUsage)
			}
			validKey := o.Key == "0" || o.Key == "1"
			if o.Key != "" && (!trace || !validKey) {
				return fmt.Errorf("%w: --key requires --trace and must be 0 or 1", operate.ErrUsage)
			}
			if !trace {
				return a.printSim(sim.Run(cmd.Context(), o))
			}
			if o.Seeds > 1 || o.For > 0 {
				return fmt.Errorf("%w: --trace shows one seed and cannot be used with --seeds or --for; "+
					"select the seed with --seed", operate.ErrUsage)
			}
			if failure := sim.Trace(o.Base, o, a.out); failure != nil {
				return failure
			}
			return nil
		},
	})
	f := cmd.Flags()
	f.Uint64Var(&o.Base, "seed", 0, "first random seed to simulate")
	f.Uint64Var(&o.Seeds, "seeds", 0, "number of seeds to simulate (default 1, or unlimited with --for)")
	f.DurationVar(&o.For, "for", 0, "stop starting new seeds after this duration")
	f.IntVar(&o.Steps, "steps", 0, "number of fault-injection steps per seed (default 400)")
	f.BoolVar(&o.Hostile, "hostile", false,
		"simulate operator mistakes: force-promote despite a live primary, and fence live Regions")
	f.BoolVar(&trace, "trace", false, "print every step of one seed's simulation")
	f.StringVar(&o.Key, "key", "", "with --trace, show only this simulated key: 0 or 1")
	_ = cmd.RegisterFlagCompletionFunc("key", complete(fixedValues(), withFiles)) // offers none of the server's keys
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
