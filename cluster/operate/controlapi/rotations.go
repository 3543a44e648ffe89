package controlapi

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// rotationEnd is how a Region's clock names the scheduled end of an on-demand rotation.
const rotationEnd = "end of the on-demand rotation"

// noteRotations warns that a wait for convergence has not waited for the on-demand rotations in
// progress. If only is not empty, the wait was for that key.
func noteRotations(ctx context.Context, c *operate.Cluster, only string) {
	rotating := rotatingKeys(ctx, c.Client())
	maps.DeleteFunc(rotating, func(id string, _ bool) bool { return only != "" && id != only })
	if len(rotating) == 0 {
		return
	}
	const maxNamed = 3
	ids := slices.Sorted(maps.Keys(rotating))
	if len(ids) > maxNamed {
		ids = append(ids[:maxNamed], "and more")
	}
	c.Note("an on-demand rotation is still in progress (%s): poll GetKeyRotationStatus, or advance the clock",
		strings.Join(ids, ", "))
}

// rotatingKeys returns the IDs of the keys with an on-demand rotation in progress. No replication may be pending.
// The result only feeds a warning, so errors are ignored.
//
// A rotation ends by a scheduled action, after a configured delay. Listing all keys is slow, so rotatingKeys
// first looks at the one scheduled action that each Region reports, its earliest. If all of those are due later
// than a rotation that began now would end, no rotation is in progress. Otherwise the keys must be listed,
// because the end of a rotation may be scheduled after the reported action.
func rotatingKeys(ctx context.Context, c *client.Client) map[string]bool {
	// On error the delays are 0, so keys are listed only if a rotation is reported.
	settings, _ := c.ReplicationSettings()
	lag := settings.Lag
	longestDelay := max(lag.Rotation.Longest(), lag.MRKRotation.Longest(), lag.ImportedMRKRotation.Longest())
	latestEnd := c.RegionTime().Add(longestDelay) // of any rotation that has begun

	rotating := map[string]bool{}
	actionDueSoon := false
	clocks, _ := c.Clock(ctx)
	for _, region := range clocks.Regions {
		if region.Next == nil {
			continue
		}
		if region.Next.What == rotationEnd {
			rotating[region.Next.Key] = true
		}
		due, err := time.Parse(time.RFC3339, region.Next.Time)
		rotationsTakeTime := longestDelay > 0
		if err == nil && rotationsTakeTime && !due.After(latestEnd) {
			actionDueSoon = true
		}
	}
	if !actionDueSoon && len(rotating) == 0 {
		return nil
	}
	const currentState = 0 // instead of a past time
	all, _ := c.EveryKey(ctx, currentState)
	for _, key := range all.States {
		// Pending key material that KMS generated means a rotation. Imported material is pending before one begins.
		if key.Shared != nil && key.Shared.Pending != "" && key.Shared.Origin == family.OriginAWS {
			rotating[key.KeyID] = true
		}
	}
	return rotating
}
