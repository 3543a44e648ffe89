package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// noteAbortedHandoffs warns, at the end of a wait for convergence, of the primaries that have not moved
// although their UpdatePrimaryRegion succeeded. round is the wait's last round. If only is not nil, the wait was
// for that key.
func (r *reporter) noteAbortedHandoffs(ctx context.Context, round converge.Round, only *KeyName) {
	if r.client.Note == nil {
		return
	}
	var parts []string
	for _, region := range slices.Sorted(maps.Keys(round)) {
		count := round[region].AbortedHandoffs
		if count == 0 {
			continue
		}
		aborted := r.abortedHandoffs(ctx, region)
		if only != nil {
			aborted = slices.DeleteFunc(aborted, func(h adminapi.AbortedHandoff) bool {
				return h.KeyID != only.ID || (only.Account != "" && h.Account != only.Account)
			})
			count = len(aborted)
		}
		if count > 0 {
			parts = append(parts, describeAborted(region, count, aborted))
		}
	}
	if len(parts) > 0 { // in one note, because some clients show only the first
		r.client.Note("%s; repeat UpdatePrimaryRegion", strings.Join(parts, "; "))
	}
}

// abortedHandoffs lists a Region's aborted handoffs. The list only adds detail to a warning, so it is empty after
// an error.
func (r *reporter) abortedHandoffs(ctx context.Context, region string) []adminapi.AbortedHandoff {
	cached, _ := r.leaders.Load(region)
	leader, ok := cached.(*adminapi.Client)
	if !ok {
		return nil
	}
	ctx, cancel := leader.WhileReady(ctx, adminTimeout)
	defer cancel()
	aborted, _ := leader.AbortedHandoffs(ctx)
	return aborted
}

// describeAborted describes count aborted handoffs, with the first of examples.
func describeAborted(region string, count int, examples []adminapi.AbortedHandoff) string {
	text := fmt.Sprintf("%d handoffs were aborted, so their primaries stay in %s", count, region)
	if count == 1 {
		text = "1 handoff was aborted, so its primary stays in " + region
	}
	if len(examples) == 0 {
		return text
	}
	example := fmt.Sprintf("%s: %.200q", examples[0].KeyID, examples[0].Reason)
	if count > 1 {
		example = "for example " + example
	}
	return text + " (" + example + ")"
}
