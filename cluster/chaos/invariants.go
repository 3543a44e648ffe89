package chaos

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// inspectTimeout limits the final pass over the event logs. Most log records have already been read
// during the run.
const inspectTimeout = 10 * time.Minute

// Invariants is an Auditor that checks the Regions' event logs against the invariants of the
// cross-Region replication protocol. It follows the logs until ctx is done and then makes a final
// pass. The verdict counts decisions: the commands that a Region executed on a key. The first finding
// becomes its Violation, and any others its Notes.
func Invariants(ctx context.Context, c *operate.Cluster) clients.Verdict {
	v := clients.Verdict{Checker: "invariants", Unit: "decisions"}
	inspection := c.Client().NewInspection()
	// Ignore read errors while following: the final pass catches up on a Region that was
	// unreachable.
	if err := inspection.Follow(ctx, func(protocol.Report, error) error { return nil }); err != nil {
		v.Undecided = err.Error()
		return v
	}
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), inspectTimeout)
	defer cancel()
	report, err := inspection.Finish(limit)
	if err != nil {
		v.Undecided = err.Error()
	}
	v.Checked = int(report.Checked)
	// Open counts the decisions that depend on a Region whose log could not be read.
	v.Notes = []string{fmt.Sprintf("%d events for %d keys; %d decisions were checked without another Region's log",
		report.Events, report.Keys, report.Open)}
	for _, f := range report.Findings {
		text := fmt.Sprintf("%s: %s seq %d, key %s: %s", f.Invariant, f.Region, f.Seq, f.Key, f.Text)
		if v.Violation == "" {
			v.Violation = text
			v.Subject = subjectOf(f)
		} else {
			v.Notes = append(v.Notes, text)
		}
	}
	return v
}

// subjectOf returns the Region of a finding, and its key's ID if it concerns a key.
func subjectOf(f protocol.Finding) *diagnosis.Subject {
	subject := &diagnosis.Subject{Region: f.Region}
	if f.Key != "" {
		subject.Keys = []string{path.Base(f.Key)} // without the account, if there is one
	}
	return subject
}
