package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// checkMaterials adds an invariant to the verdict "invariants" that holds only once the Regions have converged. The
// event logs cannot show it, because a recovered Region's log is incomplete.
func (sim *simulation) checkMaterials(verdicts []clients.Verdict) {
	verdictOf := func(checker string) *clients.Verdict {
		return &verdicts[slices.IndexFunc(verdicts, func(v clients.Verdict) bool { return v.Checker == checker })]
	}
	if verdictOf("settled").OK() {
		held, _ := sim.c.Client().EveryKey(sim.t.Context(), 0) // a silent Region cannot have converged
		v := verdictOf("invariants")
		v.Violation = cmp.Or(v.Violation, strandedMaterial(held.States))
	}
}

// strandedMaterial describes generated key material that one Region holds, although another Region that still has the
// key lacks it. It returns "" if there is none.
func strandedMaterial(states []adminapi.KeyState) string {
	for _, holder := range states {
		for _, other := range states {
			isMember := other.KeyID == holder.KeyID && other.Shared.Account == holder.Shared.Account
			hasKey := other.Own.State != "Deleted" && other.Own.State != "None"
			if !isMember || !hasKey || other.Shared.Origin != "AWS_KMS" {
				continue
			}
			for _, id := range holder.Own.Held {
				if !slices.Contains(other.Own.Held, id) {
					const text = "MaterialReachesAll: key %s: after converging, %s lacks the key material %.8s of %s"
					return fmt.Sprintf(text, holder.KeyID, other.Region, id, holder.Region)
				}
			}
		}
	}
	return ""
}
