package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/clusterflags"
	"github.com/meridian-kms/meridian/cluster/internal/explore"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/textfile"
)

// exploreFlags holds the flags of `meridian explore`.
type exploreFlags struct {
	explore.Options
	faults                             []string
	seedFile, knownFile, junit, report string
	update                             bool
	known                              explore.Known
}

func (a *app) explore() *cobra.Command {
	var o exploreFlags
	cmd := &cobra.Command{
		Use:   "explore [flags] -- COMMAND [ARG...]",
		Short: "Find the KMS bugs in a program by rerunning it with each possible fault",
		Long: `Runs COMMAND against a private in-memory server and records its KMS calls. Then reruns it once
for each fault that AWS could produce at those calls: stale reads, lost responses, transient and
lasting errors, and Region outages. Reports failures, hangs, wrong final states, leaked keys and
grants, and failures that persist in a rerun.

The command runs many times in the current directory, with its AWS endpoint, credential and
profile settings replaced. Its files are not restored between runs: reset them with --setup, or
keep them in $MERIDIAN_EXPLORE_DIR, which is empty at the start of each run.

Exit codes: 0 no findings; 1 findings; 2 usage error; 3 the command fails or makes no KMS call
even without faults, or the search was interrupted.`,
		Example: `  meridian explore -- cosign generate-key-pair --kms awskms:///alias/release
  meridian explore --seed-file keys.yaml --report explore.html -- pytest -k signing
  meridian explore --known accepted.txt --junit explore.xml -- go test -count=1 ./...
  meridian explore --fault lost-response:CreateAlias -- ./provision.sh`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return fmt.Errorf("%w: missing the command to explore, as in `meridian explore -- pytest`", cluster.ErrUsage)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			seeds, err := clusterflags.ReadSeeds(o.seedFile)
			if err != nil {
				return err
			}
			o.Command, o.Seeds = args, cmp.Or(seeds, new(seed.File))
			if err := cmp.Or(o.validate(cmd), o.readKnown()); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			o.Flags = reproductionFlags(cmd)
			return a.runExplore(cmd.Context(), &o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.seedFile, "seed-file", "", "YAML file of keys that exist before each run")
	f.StringSliceVar(&o.Regions, "regions", nil, "Regions of the server; the first is the command's default (default: us-east-1, and any other on demand)")
	f.StringVar(&o.Setup, "setup", "", "shell command to run before each run, without faults")
	f.StringSliceVar(&o.SurviveOutage, "survive-outage", nil, "Regions whose outage the command must survive")
	f.StringArrayVar(&o.faults, "fault", nil, "try only this fault, as printed in a finding; may be repeated")
	f.BoolVar(&o.All, "all", false, "try every fault at every call, including equivalent calls such as those of a loop")
	f.DurationVar(&o.Timeout, "timeout", explore.DefaultTimeout, "time limit of one run; with a fault, usually at most three times the normal time plus a minute")
	f.StringVar(&o.knownFile, "known", "", "file of accepted findings, with a fault, a verdict and a reason on each line")
	f.BoolVar(&o.update, "update", false, "rewrite the --known file to accept all findings, keeping its reasons")
	f.StringVar(&o.junit, "junit", "", "write a JUnit XML report to this file")
	f.StringVar(&o.report, "report", "", "write an HTML report to this file")
	return cmd
}

// validate parses the faults and rejects bad flags before the search, which can take long.
func (o *exploreFlags) validate(cmd *cobra.Command) error {
	switch {
	case cmd.Flags().Changed("data"):
		return errors.New("--data does not apply: explore starts its own servers")
	case len(o.Regions) == 0 && cmd.Flags().Changed("regions"):
		return errors.New("--regions must list at least one Region")
	case o.Timeout <= 0:
		return errors.New("--timeout must be positive")
	case o.update && o.knownFile == "":
		return errors.New("--update requires --known")
	case len(o.faults) > 0 && (o.update || o.All):
		return errors.New("--fault cannot be used with --update or --all")
	}
	served := o.Regions
	if len(served) == 0 {
		served = slices.Concat(cluster.DefaultRegions(), awsregion.Names())
	}
	regions := slices.Clone(o.SurviveOutage)
	for _, id := range o.faults {
		f, err := explore.ParseFault(id)
		if err != nil {
			return err
		}
		o.Faults, regions = append(o.Faults, f), append(regions, cmp.Or(f.Region, served[0]))
	}
	for _, region := range regions {
		if !slices.Contains(served, region) {
			return fmt.Errorf("unknown Region %.40q: check the name, or add it to --regions", region)
		}
	}
	for _, path := range []string{o.junit, o.report, o.knownFile} {
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			return fmt.Errorf("cannot use %s: %w", path, err)
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return fmt.Errorf("%s is a directory: specify a file", path)
		}
	}
	return o.Seeds.AssignRegions(served)
}

func (o *exploreFlags) readKnown() error {
	if o.knownFile == "" {
		return nil
	}
	text, err := textfile.ReadFile(os.Open, o.knownFile, 16<<20)
	switch {
	case errors.Is(err, fs.ErrNotExist) && o.update:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("--known: %w; add --update to create the file", err)
	case err != nil:
		return fmt.Errorf("--known: %w", err)
	}
	if o.known, err = explore.ParseKnown(string(text)); err != nil {
		return fmt.Errorf("--known %s: %w", o.knownFile, err)
	}
	return nil
}

// reproductionFlags returns the flags that were set and can affect a verdict.
func reproductionFlags(cmd *cobra.Command) (words []string) {
	for _, name := range []string{"seed-file", "regions", "setup", "survive-outage", "timeout"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			value := f.Value.String()
			if list, err := cmd.Flags().GetStringSlice(name); err == nil {
				value = strings.Join(list, ",")
			}
			words = append(words, "--"+name, value)
		}
	}
	return words
}

func (a *app) runExplore(ctx context.Context, o *exploreFlags) error {
	for _, n := range o.Seeds.Notes {
		a.note("seed: %s", n)
	}
	o.Env, o.MinStale, o.Version, o.Progress = os.Environ(), explore.DefaultMinStale, buildVersion(), a.note
	o.Log = slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelError}))
	report, err := explore.Explore(ctx, o.Options)
	if errors.Is(err, cluster.ErrUsage) {
		return err
	} else if err != nil { // exit code 1 would claim a finding
		return fmt.Errorf("%w: %w", cluster.ErrUnknown, err)
	}
	if o.update && report.Problem == "" {
		text := o.known.Updated(report)
		if err = os.WriteFile(o.knownFile, []byte(text), 0o666); err == nil {
			o.known, err = explore.ParseKnown(text)
		}
	}
	report.Accept(o.known)
	err = errors.Join(err, a.show(report, report.String()))
	if o.junit != "" {
		err = errors.Join(err, writeReport(o.junit, report.WriteJUnit))
	}
	if o.report != "" {
		err = errors.Join(err, writeReport(o.report, report.WriteHTML))
	}
	switch {
	case err != nil && len(report.Findings) == 0:
		return fmt.Errorf("%w: %w", cluster.ErrUnknown, err)
	case err != nil:
		return err
	case len(report.Findings) > 0:
		return errReported
	case report.Problem != "":
		return fmt.Errorf("%w: %w", cluster.ErrUnknown, errReported)
	}
	return nil
}
