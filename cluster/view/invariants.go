package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/escape"
	"github.com/meridian-kms/meridian/cluster/judge/protocol"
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
	text := "every invariant holds"
	if !r.OK {
		text = fmt.Sprintf("VIOLATED: %d findings", len(r.Findings)+r.More)
	}
	text += fmt.Sprintf(": %d events of %d keys, %d decisions, %d of them checked without the other Region's log; read up to", r.Events, r.Keys, r.Checked, r.Open)
	for _, region := range slices.Sorted(maps.Keys(r.Seqs)) {
		text += fmt.Sprintf(" %s:%d", region, r.Seqs[region])
	}
	return text + "\n"
}
