package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

// maxNamedKeys limits the keys that a violation of the checker "logs" adds to its text.
const maxNamedKeys = 4

// recordTimeout limits the request for one log record.
const recordTimeout = 5 * time.Second

// verifyLogs runs the checker "logs", which is `meridian verify`. It has no timeout.
func (r *run) verifyLogs(ctx context.Context) clients.Verdict {
	v := clients.Verdict{Checker: "logs", Unit: "records"}
	c, err := operate.Open(string(r.c.Dir), r.c.Program, r.Note)
	if err != nil {
		v.Undecided = err.Error()
		return v
	}

	r.Note("replaying the event log of every node")
	found, err := c.Client().Verify(ctx)
	if err != nil {
		v.Undecided = err.Error()
	}

	for _, n := range found.Nodes {
		v.Checked += int(n.Seq)
		if v.Violation == "" && len(n.Findings) > 0 { // a broken hash chain is among them
			v.Violation, v.Subject = r.describeProblems(ctx, c, n)
		}
	}
	const replayed = "replayed the event logs of %d nodes and compared them with the nodes' states"
	v.Notes = []string{fmt.Sprintf(replayed, len(found.Nodes))}
	for _, line := range found.Unchecked {
		if strings.HasPrefix(line, "event log of ") { // the others concern audit logs and recoveries
			v.Notes = append(v.Notes, "not checked: "+line)
		}
	}
	return v
}

// describeProblems returns the violation for a node that has failed `meridian verify`.
func (r *run) describeProblems(
	ctx context.Context, c *operate.Cluster, n view.NodeVerification,
) (string, *diagnosis.Subject) {
	first := n.Findings[0]
	if r.ownsCluster() {
		first.Advice = ""
	}
	subject := &diagnosis.Subject{Nodes: append([]string{n.Name}, first.Disputants...)}
	text := n.Name + ": " + first.String()

	// Prefer row mismatches: a digest mismatch implicates every key in its log record.
	rows := slices.DeleteFunc(slices.Clone(n.Findings), func(p diagnosis.Problem) bool { return p.Row == "" })
	if len(rows) > 0 {
		n.Findings = rows
	}
	if len(rows) > 0 && first.Row == "" {
		text += "; " + rows[0].Text
	}

	var named []string
	for _, id := range keysOfProblems(ctx, c, n) {
		if len(named) == maxNamedKeys || slices.Contains(subject.Keys, id) {
			continue
		}
		subject.Keys = append(subject.Keys, id)
		if name := "key " + id; !strings.Contains(text, name) {
			named = append(named, name)
		}
	}
	if len(named) > 0 {
		text += "; see " + strings.Join(named, ", ")
	}
	return text, subject
}

// keysOfProblems returns the keys that a node's problems name, or whose events are in a log record that they name.
// The other nodes' versions of that record come first, because they have what the node has lost.
func keysOfProblems(ctx context.Context, c *operate.Cluster, n view.NodeVerification) (keys []string) {
	region, _ := c.File.Region(layout.RegionOf(n.Name))
	others := slices.DeleteFunc(region.Names(), func(name string) bool { return name == n.Name })
	for _, problem := range n.Findings {
		keys = append(keys, problem.Keys...)
		if problem.Record == 0 {
			continue
		}
		for _, name := range append(others, n.Name) {
			keys = append(keys, keysOfRecord(ctx, c, name, problem.Record)...)
		}
	}
	return keys
}

// keysOfRecord returns the keys that have events in one record of a node's log. It returns none if it cannot read it.
func keysOfRecord(ctx context.Context, c *operate.Cluster, name string, seq uint64) []string {
	node, err := adminapi.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	var stored adminapi.Record
	for stored = range node.Records(ctx, seq) {
		break
	}
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil || stored.Seq != seq {
		return nil
	}

	var keys []string
	for _, event := range record.Events {
		_, key, _, _ := codec.Describe(event)
		if key.KeyID != "" {
			keys = append(keys, key.KeyID)
		}
	}
	return keys
}
