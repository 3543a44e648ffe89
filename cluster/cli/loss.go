package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/tools/readiness"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) loss() *cobra.Command {
	limit, key := defaultRowLimit, ""
	ready, cloudTrail := readiness.Options{Note: a.note}, ""
	cmd := &cobra.Command{
		Use:   "loss [REGION...]",
		Short: "Show what data would be lost if a Region failed permanently",
		Long: `Shows what would be lost if REGION, or each Region in turn, failed permanently right now:

  key        a key that no other Region can use
  material   key material that no other Region has
  versions   changes to a key that have not been replicated
  handoff    a primary Region change that has not reached the new primary

It then shows what each surviving Region could still do with each key: encrypt, decrypt, sign
(or generate a MAC or derive a secret), replicate, rotate and become primary. Special values
are:

  -          not applicable to this type of key
  waits      rotation completes only after the lost Region is fenced
  forced     possible only with force-promote
  part       decrypts only ciphertexts that do not use the missing key material

Data that is Regional by design is not listed: single-Region keys are only counted, and a key's
policies, grants, aliases and tags are lost with their Region.

Exit codes: 0 no multi-Region key data would be lost; 1 some would; 3 a Region did not respond.

--ready-in instead evaluates the requests that succeeded in REGION as if they were sent to another
Region now, and shows what would fail there and how to fix it. It changes nothing. It reads the
audit log, or with --cloudtrail CloudTrail's log files, lookup-events output or JSON lines.
Exit codes: 0 all would work; 1 some would fail; 3 there are none, or an answer is unknown.`,
		Example: `  meridian loss
  meridian loss us-east-1 --key alias/orders
  meridian loss us-east-1 --ready-in eu-west-1 --cloudtrail AWSLogs
  meridian loss us-east-1 -o json | jq -r '.[].lost[] | .key + " " + .what'
  until meridian loss us-east-1 >/dev/null; do sleep 1; done`,
		Args:              between(0, 20),
		ValidArgsFunction: a.completeTargets(withoutLeader),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, given := cmd.Context(), cmd.Flags().Changed
			switch {
			case given("ready-in") && (len(args) != 1 || given("key")):
				return fmt.Errorf("%w: --ready-in needs one REGION, and does not take --key", cluster.ErrUsage)
			case given("ready-in"):
				ready.Region, ready.External = args[0], given("cloudtrail")
				return a.checkReadiness(ctx, ready, cloudTrail, limit)
			case given("cloudtrail"), given("endpoint"):
				return fmt.Errorf("%w: loss takes --cloudtrail and --endpoint only with --ready-in", cluster.ErrUsage)
			}
			if _, err := a.inspectWithKeyFilter(ctx, &key, nil); err != nil { // replaces key with its ID
				return err
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			losses, unreachable, err := c.Loss(ctx, args, key)
			if err != nil {
				return err
			}
			err = a.show(losses, losses.Text(limit))
			// The status has advice on how to repair the unreachable Regions.
			status, statusErr := a.fetchStatus(ctx, c)
			if statusErr == nil && len(unreachable) > 0 {
				for _, advice := range status.Advice() {
					a.note("%s", advice.Text("meridian"))
				}
			}
			switch {
			case len(unreachable) > 0:
				return errors.Join(err, a.unreachableError(unreachable))
			case slices.ContainsFunc(losses, func(l view.Loss) bool { return len(l.Lost) > 0 }):
				return errors.Join(err, errReported)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&key, "key", "", "filter by key ID, alias or ARN")
	cmd.Flags().IntVar(&limit, "limit", limit, "maximum number of rows per table, or 0 for no limit")
	cmd.Flags().StringVar(&ready.ReadyIn, "ready-in", "", "check whether REGION's requests would work in this Region")
	cmd.Flags().StringVar(&cloudTrail, "cloudtrail", "", "file or directory of CloudTrail records, for --ready-in")
	return cmd
}

// checkReadiness runs `meridian loss --ready-in`.
func (a *app) checkReadiness(ctx context.Context, o readiness.Options, cloudTrail string, limit int) error {
	in, err := a.inspector(ctx)
	if err != nil {
		return err
	}
	report, err := readiness.Run(ctx, in, o, cloudTrail)
	if err != nil {
		return err
	}
	if err := a.show(report, report.Text(limit)); err != nil || report.Result == readiness.Works {
		return err
	}
	if report.Result == readiness.Fails {
		return errReported
	}
	return errInconclusive
}
