package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

func (a *app) rule() *cobra.Command {
	list := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "list",
		Short: "List the fault rules and how many requests each has affected",
		Example: `  meridian rule list
  meridian rule list -o json | jq '.[].hits'`,
		Args: exactly(0),
		RunE: a.withControl(func(ctx context.Context, api *controlapi.Client, _ []string) error {
			active, err := api.Rules(ctx)
			if err != nil {
				return err
			}
			if len(active) == 0 && !a.json {
				a.note("no fault rules")
			}
			return a.show(active, ruleTable(active...))
		}),
	})
	remove := &cobra.Command{
		Use:               "remove ID",
		Short:             "Remove a fault rule and show how many requests it affected",
		Example:           `  meridian rule remove r1`,
		Args:              exactly(1),
		ValidArgsFunction: byPosition(complete(a.ruleIDs, noFiles)),
		RunE: a.withControl(func(ctx context.Context, api *controlapi.Client, args []string) error {
			r, err := api.RemoveRule(ctx, args[0])
			if err != nil {
				return err
			}
			return a.show(r, ruleTable(r))
		}),
	}
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "rule",
		Short: "Inject faults into client requests",
		Long: `Manages fault rules, which make the gateway fail, delay or drop the KMS requests that they
match. Rules last until they are removed, ` + "`meridian heal`" + ` runs or the cluster stops.
Without a subcommand, lists the rules.`,
		Example: `  meridian rule add error --operation Decrypt --count 1
  meridian rule list
  meridian rule remove r1`,
		Args: exactly(0),
		RunE: list.RunE,
	})
	cmd.AddCommand(a.ruleAdd(), list, remove)
	return cmd
}

func (a *app) ruleAdd() *cobra.Command {
	var r rules.Rule
	var lifetime time.Duration
	add := a.withControl(func(ctx context.Context, api *controlapi.Client, _ []string) error {
		added, err := api.AddRule(ctx, r)
		if err != nil {
			return err
		}
		if r.Effect == rules.StaleRead && lifetime > stale.MaxAge {
			a.note("the rule lasts %v, but hides each change for at most %v", lifetime, stale.MaxAge)
		}
		return a.show(added, ruleTable(added))
	})
	cmd := &cobra.Command{
		Use:   "add EFFECT",
		Short: "Add a fault rule",
		Long: `Adds a rule that applies EFFECT to every request that matches all the given filters:

  error          respond with --error without executing the request
  throttle       respond with ThrottlingException
  latency        delay the request by --latency
  lost-response  execute the request, then close the connection; a retry is a new request
  stale-read     respond from the state before a recent change
  outage         act as an unavailable Region, according to --mode
  short-page     respond to the first request of a listing with no items and a marker

SDKs retry most of these faults. --attempts sets how a rule treats retries:

  one    count each attempt as a request of its own (default)
  all    also hit the retries of a request that was hit
  first  never hit a retry
  fair   like first, and pause before the SDK's retry quota runs out

Retries are recognized by the SDK's invocation ID or attempt number. If an SDK sends neither, identical
requests count as its retries. "all" cannot recognize the retries of other clients, such as curl.`,
		Example: `  meridian rule add error --operation Decrypt --count 1 --attempts all
  meridian rule add throttle --operation Encrypt,Decrypt --probability 0.2 --seed 7
  meridian rule add error --error ServiceUnavailable --caller arn:aws:iam::111122223333:role/app --for 30s
  meridian rule add latency --latency '{lognormal: [20ms, 400ms], most: 2s}'
  meridian rule add lost-response --operation CreateKey --count 1
  meridian rule add stale-read --operation GetPublicKey --after CreateAlias --count 1
  meridian rule add outage --region us-east-1 --mode hang`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Effect = rules.Effect(args[0])
			if cmd.Flags().Changed("for") {
				r.For = lifetime.String()
			}
			if r.Probability == 0 { // Validate accepts 0, which a rule takes as unset, and so as 1
				return fmt.Errorf("%w: --probability must be above 0 and at most 1", operate.ErrUsage)
			}
			if err := r.Validate(); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			return add(cmd, args)
		},
	}
	for _, effect := range rules.Effects() {
		cmd.ValidArgs = append(cmd.ValidArgs, string(effect))
	}
	f := cmd.Flags()
	f.Var((*namesFlag)(&r.Operation), "operation", "match only these operations, such as Encrypt,Decrypt")
	f.Var((*namesFlag)(&r.Region), "region", "match only requests to these Regions")
	f.StringVar(&r.Account, "account", "", "match only callers from this account")
	f.StringVar(&r.Caller, "caller", "",
		"match only this caller: the ARN of a user, role or session, or an access key ID")
	f.StringVar(&r.Key, "key", "", "match only requests that name this key ID, ARN or alias")
	f.IntVar(&r.Skip, "skip", 0, "let this many matching requests pass first")
	f.IntVar(&r.Count, "count", 0, "stop after this many hits (default unlimited)")
	f.DurationVar(&lifetime, "for", 0,
		"let the rule expire after this long; the command returns at once (default never)")
	f.Float64Var((*float64)(&r.Probability), "probability", 1, "chance of hitting a matching request")
	f.Uint64Var(&r.Seed, "seed", 0, "random seed for --probability and --latency")
	f.StringVar(&r.Attempts, "attempts", "", "which attempts of a request to hit: one (default), all, first or fair")
	f.StringVar(&r.Error, "error", "",
		"error code (default KMSInternalException); for stale-read: the error that the earlier state must give")
	f.StringVar(&r.Message, "message", "", "error message (default a typical one)")
	f.StringVar((*string)(&r.Latency), "latency", "", "a duration, or a distribution as in a lag profile")
	f.StringVar(&r.After, "after", "", "for stale-read: hide the latest change made by this operation")
	_ = cmd.RegisterFlagCompletionFunc("after", complete(operationNames(""), noFiles))
	f.StringVar(&r.Mode, "mode", "", "for outage: fail (default), refuse or hang")
	return cmd
}

// namesFlag is a comma-separated list that a repeated flag extends.
type namesFlag string

func (n *namesFlag) String() string { return string(*n) }
func (*namesFlag) Type() string     { return "string" }

func (n *namesFlag) Set(text string) error {
	if *n != "" {
		*n += ","
	}
	*n += namesFlag(text)
	return nil
}

func ruleTable(list ...rules.Rule) string {
	return view.Table(func(row func(string, ...any)) {
		for _, r := range list {
			row("%s\t%s\t%s", r.ID, r.String(), view.Count(r.Hits, "hit"))
		}
	})
}
