package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

func (a *app) audit() *cobra.Command {
	var q client.AuditQuery
	var code string
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "audit",
		Short: "Show the audit log in CloudTrail format",
		Long: `Shows the audit records of API requests and of the Regions' automatic actions, merged by time.
The nodes do not need to be running. If a crash or a full disk may have lost records that a filter would
have selected, a warning on standard error says so.

With -o json the output is a CloudTrail log file, {"Records": [...]}, or one record per line
with --follow. That includes later nodes and Regions, and starts over after a reset or a purge.`,
		Example: `  meridian audit --region us-east-1
  meridian audit --key mrk-1234abcd12ab34cd56ef1234567890ab -o json | jq '.Records[].eventName'
  meridian audit --failed --follow`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			source, err := a.openLogs(cmd.Context(), q.Key, q.Regions)
			if err != nil {
				return err
			}
			return a.readLogs(cmd.Context(), source, q.Follow, func(ctx context.Context) error {
				var in controlapi.Inspector = source
				q.Key = source.keyID
				if code != "" {
					q.Failed = true
					in = failedWith{in, code} // keeps only the records with this error code
				}
				return a.showAudit(ctx, in, q)
			})
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&q.Regions, "region", nil, "limit to these Regions")
	f.StringVar(&q.Key, "key", "", "filter by key ID, alias or ARN")
	f.BoolVar(&q.Failed, "failed", false, "show only failed requests")
	f.StringVar(&code, "error", "", "filter by error code; AccessDenied and AccessDeniedException are the same")
	f.BoolVarP(&q.Follow, "follow", "f", false, "stream new records as they are written")
	return cmd
}

// failedWith limits an Inspector's audit records to those with an error code.
type failedWith struct {
	controlapi.Inspector
	code string
}

func (f failedWith) Audit(ctx context.Context, q client.AuditQuery, show func(*audit.Record) error) error {
	return f.Inspector.Audit(ctx, q, func(r *audit.Record) error {
		if !r.FailedWith(f.code) {
			return nil
		}
		return show(r)
	})
}

// showAudit prints the audit records that match q, as they arrive.
func (a *app) showAudit(ctx context.Context, in controlapi.Inspector, q client.AuditQuery) error {
	if a.json && !q.Follow {
		return a.printCloudTrailFile(ctx, in, q)
	}
	seen := false
	err := in.Audit(ctx, q, func(r *audit.Record) error {
		seen = true
		return a.printRecord(r)
	})
	if err != nil || seen || q.Follow {
		return err
	}
	return checkEmptyAudit(q)
}

// printCloudTrailFile prints the records that match q as one JSON object, {"Records":[...]}. It streams
// the array, because the log may not fit in memory.
func (a *app) printCloudTrailFile(ctx context.Context, in controlapi.Inspector, q client.AuditQuery) error {
	seen := false
	err := in.Audit(ctx, q, func(r *audit.Record) error {
		prefix := ",\n"
		if !seen {
			prefix = `{"Records":[` + "\n"
		}
		seen = true
		_, err := fmt.Fprint(a.out, prefix, r.Line)
		return err
	})
	if err != nil {
		return err
	}
	if !seen {
		_, err = fmt.Fprintln(a.out, `{"Records":[]}`)
		return errors.Join(err, checkEmptyAudit(q))
	}
	_, err = fmt.Fprintln(a.out, "\n]}")
	return err
}

// checkEmptyAudit is called when an audit query matched no records. That is an error only if the
// query filters by key.
func checkEmptyAudit(q client.AuditQuery) error {
	if q.Key == "" {
		return nil
	}
	if q.Failed {
		return fmt.Errorf("no audit records found for key %s among failed requests", q.Key)
	}
	return fmt.Errorf("no audit records found for key %s", q.Key)
}

func (a *app) printRecord(r *audit.Record) error {
	if a.json {
		_, err := fmt.Fprintln(a.out, r.Line)
		return err
	}
	_, err := fmt.Fprint(a.out, view.AuditLine(r))
	return err
}
