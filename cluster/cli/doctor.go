package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) doctor() *cobra.Command {
	return a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose common problems",
		Long: `Checks the data directory, ports, processes, active faults, environment variables, clock, and
the tools that the examples use. Over HTTP it cannot check the server's files, ports and clock.
Exits with code 1 if it finds a serious problem.`,
		Example: `  meridian doctor
  meridian doctor -o json | jq '.[] | select(.grade != "ok")'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			findings := a.diagnose(cmd.Context())
			err := a.show(findings, view.Table(func(row func(string, ...any)) {
				for _, f := range findings {
					row("%s\t%s\t%s", f.Grade, f.About, a.expandCommands(f.Text))
				}
			}))
			for _, f := range findings {
				if f.Grade == operate.Bad {
					err = errors.Join(err, errReported)
				}
			}
			return err
		},
	})
}

func (a *app) diagnose(ctx context.Context) []operate.Finding {
	failed := func(err error) []operate.Finding {
		return []operate.Finding{{Grade: operate.Bad, About: "server", Text: message(classifyAPIError(err))}}
	}
	t, err := a.findTarget(ctx)
	switch {
	case err != nil && a.endpoint != "", errors.Is(err, errNoResponse):
		return failed(err)
	case err != nil: // check whether a cluster could start
		return operate.Diagnose(ctx, a.data, a.env)
	case t.remote == nil:
		findings := operate.Diagnose(ctx, t.dir, a.env)
		if _, err := a.client(); err != nil {
			return findings
		}
		return a.withFaultFindings(ctx, findings)
	}
	status, err := t.remote.Inspector().Status(ctx)
	if err != nil {
		return failed(err)
	}
	return a.withFaultFindings(ctx, operate.DiagnoseServer(t.remote.URL, &status, a.env))
}

// withFaultFindings adds a warning for each injected fault that findings does not mention yet. The lag
// profile that the cluster started with is a setting, and gets no warning.
func (a *app) withFaultFindings(ctx context.Context, findings []operate.Finding) []operate.Finding {
	lag := slices.IndexFunc(findings, func(f operate.Finding) bool { return f.About == "lag profile" })
	for _, f := range a.injected(ctx) {
		isLag := f.Kind == controlapi.KindLag
		switch {
		case isLag && f.AtStart && lag >= 0:
			findings[lag].Grade = operate.Good
		case isLag && f.AtStart:
			findings = append(findings, operate.Finding{Grade: operate.Good, About: "lag profile", Text: f.Text})
		case isLag && lag < 0, !shownByStatus(f):
			warning := operate.Finding{Grade: operate.Warning, About: "fault", Text: faultWithRemoval(f)}
			findings = append(findings, warning)
		}
	}
	return findings
}
