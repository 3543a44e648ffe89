package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// checkAligns rejects an advance from the offset base to target, in milliseconds, that would end before some Region's
// own offset. The error describes the smallest advance that aligns the clocks.
func (c *Cluster) checkAligns(ctx context.Context, clocks []adminapi.Clock, base, target int64) error {
	byOffset := func(a, b adminapi.Clock) int { return cmp.Compare(a.OffsetMillis, b.OffsetMillis) }
	latest := slices.MaxFunc(clocks, byOffset)
	if latest.OffsetMillis <= target {
		return nil
	}

	var jumps []string
	for _, region := range c.snapshot().Names() {
		own := base
		if i := slices.IndexFunc(clocks, func(clock adminapi.Clock) bool { return clock.Region == region }); i >= 0 {
			own = max(own, clocks[i].OffsetMillis)
		}
		jumps = append(jumps, region+" by "+formatMillis(latest.OffsetMillis-own))
	}
	deleted, silent := c.deletedBy(ctx, time.UnixMilli(latest.TimeMillis))
	effect := "deletes no key"
	if len(deleted) > 0 {
		effect = "deletes these keys, unless you first call CancelKeyDeletion:" + backup.ListKeys(deleted)
	}
	if len(silent) > 0 {
		effect = fmt.Sprintf("may delete keys in %s, which did not respond. Elsewhere it %s",
			strings.Join(silent, ", "), effect)
	}
	return errkind.Conflict.Errorf("the clock was not advanced, because %s is %s ahead of the cluster. The smallest "+
		"advance is `meridian clock advance %[2]s`, which moves %s. It %s",
		latest.Region, formatMillis(latest.OffsetMillis-base), strings.Join(jumps, ", "), effect)
}

// formatMillis formats a duration as `meridian clock advance` takes it, rounded up to whole seconds.
func formatMillis(millis int64) string { return view.FormatSeconds((millis + 999) / 1000) }

// deletedBy returns the ARNs of the keys whose waiting period ends by the given Region time, and the Regions that did
// not respond. It includes a primary whose period begins with the deletion of its last replica.
func (c *Cluster) deletedBy(ctx context.Context, end time.Time) (arns, silent []string) {
	type member struct {
		region string
		ref    keyengine.Ref
	}
	memberOf := func(region string, key *adminapi.KeyState) member {
		return member{region, keyengine.Ref{Account: key.Shared.Account, KeyID: key.KeyID}}
	}
	held, silent := c.Client().EveryKey(ctx, 0)
	keys := slices.DeleteFunc(held.States, func(key adminapi.KeyState) bool { return key.Own == nil })
	dates := map[member]time.Time{}
	for _, key := range keys {
		if at, err := time.Parse(time.RFC3339, key.Own.DeletionAt); err == nil {
			dates[memberOf(key.Region, &key)] = at
		}
	}

	for _, key := range keys {
		own := memberOf(key.Region, &key)
		at, scheduled := dates[own]
		if key.Own.State == family.PendingReplicaDeletion.String() {
			scheduled = true
			for _, m := range key.Shared.Members {
				if m.Gone || m.Region == key.Region {
					continue
				}
				replicaAt, ok := dates[memberOf(m.Region, &key)]
				scheduled = scheduled && ok
				if replicaAt.After(at) {
					at = replicaAt
				}
			}
			at = at.AddDate(0, 0, int(key.Own.WindowDays))
		}
		if scheduled && !at.After(end) {
			arns = append(arns, backup.KeyARNs(own.region, []keyengine.Ref{own.ref})...)
		}
	}
	slices.Sort(arns)
	return arns, silent
}
