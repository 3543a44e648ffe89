package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// Findings renders invariant violations for `meridian verify --invariants`, one per line.
func Findings(findings []protocol.Finding) string {
	var b strings.Builder
	for _, f := range findings {
		escape.Fprintf(&b, "%-24s %s seq %d  %s  %s\n", f.Invariant, f.Region, f.Seq, orDash(f.Key), f.Text)
	}
	return b.String()
}

// InspectionSummary renders the last line of `meridian verify --invariants` output.
func InspectionSummary(r *protocol.Report) string {
	var b strings.Builder
	if r.OK {
		b.WriteString("every invariant holds")
	} else {
		fmt.Fprintf(&b, "VIOLATED: %d findings", len(r.Findings)+r.More)
	}
	fmt.Fprintf(&b, ": %d events of %d keys, %d decisions, ", r.Events, r.Keys, r.Checked)
	fmt.Fprintf(&b, "%d of them checked without the other Region's log; read up to", r.Open)
	for _, region := range slices.Sorted(maps.Keys(r.Seqs)) {
		fmt.Fprintf(&b, " %s:%d", region, r.Seqs[region])
	}
	return b.String() + "\n"
}
