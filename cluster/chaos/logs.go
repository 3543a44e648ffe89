package chaos

import (
	"cmp"
	"context"
	"fmt"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
)

// verifyLogs replays each node's event log and compares the result with the node's state. It has no
// timeout.
func (r *run) verifyLogs(ctx context.Context) clients.Verdict {
	v := clients.Verdict{Judge: "logs", Unit: "records"}
	c, err := cluster.Open(string(r.c.Dir), r.c.Program, r.Note)
	if err != nil {
		v.Undecided = err.Error()
		return v
	}
	r.Note("replaying the event log of every node")
	found, err := c.Client().Verify(ctx)
	for _, n := range found.Nodes {
		v.Checked += int(n.Seq)
		for _, p := range n.Problems {
			v.Violation = cmp.Or(v.Violation, n.Name+": "+p)
		}
		if !n.ChainOK {
			v.Violation = cmp.Or(v.Violation, n.Name+": the event log's hash chain is broken")
		}
	}
	if err != nil {
		v.Undecided = err.Error()
	}
	const replayed = "replayed the event logs of %d nodes and compared them with the nodes' states"
	v.Notes = []string{fmt.Sprintf(replayed, len(found.Nodes))}
	return v
}
