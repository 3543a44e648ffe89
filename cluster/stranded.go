package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
)

// A forced promotion starts from the promoted Region's key record, which omits any replica that this Region had
// not heard of. Such a replica rejoins once another Region sends it the new record. If none does, it is stranded:
// it keeps following the lost primary. This file tells the two cases apart.

// surveyTimeout limits how long the other Regions can delay a forced promotion.
const surveyTimeout = 5 * time.Second

// promotionSurvey is the state of a key in the Regions just before a forced promotion. Afterwards, a Region that has
// received the new key record no longer shows which replicas it knew.
type promotionSurvey struct {
	promoted control.KeyState
	others   []control.KeyState // of the responding Regions that know the key
	silent   []string           // the Regions that did not respond
}

// surveyPromotion reads the key's state in the Regions other than promoted's. Without force, it skips the old
// primary's Region, which is known not to respond.
func (c *Cluster) surveyPromotion(ctx context.Context, promoted control.KeyState, force bool) (promotionSurvey, error) {
	s := promotionSurvey{promoted: promoted}
	regions := slices.DeleteFunc(c.snapshot().Names(), func(name string) bool {
		isDown := name == promoted.Shared.Primary && !force
		return isDown || name == promoted.Region
	})
	if len(regions) == 0 {
		return s, nil
	}

	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	key := client.KeyName{ID: promoted.KeyID, Account: promoted.Shared.Account}
	states, silent, err := c.Client().KeyStates(ctx, regions, key, control.Point{})
	s.others = slices.DeleteFunc(states, func(k control.KeyState) bool { return !k.Known })
	s.silent = silent
	return s, err
}

// warnings returns what the operator must know about the other Regions after the promotion.
func (s *promotionSurvey) warnings() []string {
	return append(s.unreachableWarnings(), s.omittedWarnings()...)
}

// unreachableWarnings names each Region that does not respond, and that the key now waits for. Only a primary can
// fence, so a fence without one did not cover this key.
func (s *promotionSurvey) unreachableWarnings() (warnings []string) {
	const format = "the key's rotation and deletion wait for %s, which does not respond. If it is lost too, " +
		"run `meridian fence %[1]s --lost` after the last promotion, even if you already have"
	for _, m := range s.promoted.Shared.Members {
		if !m.Gone && m.Region != s.promoted.Shared.Primary && slices.Contains(s.silent, m.Region) {
			warnings = append(warnings, fmt.Sprintf(format, m.Region))
		}
	}
	return warnings
}

// omittedWarnings names each Region with a live replica that the new key record omits, and how that replica rejoins.
func (s *promotionSurvey) omittedWarnings() (warnings []string) {
	sources := map[string]string{s.promoted.Region: s.promoted.Region} // from where each Region gets the new record
	for _, k := range s.others {
		m := memberIn(s.promoted.Shared, k.Region)
		isAddressed := !m.Gone || m.Fenced
		if m.Region != "" && isAddressed && k.Own.Halted == "" {
			sources[k.Region] = s.promoted.Region
		}
	}
	s.spread(sources)

	omitted := slices.DeleteFunc(slices.Clone(s.others), func(k control.KeyState) bool { return !s.omits(k) })
	slices.SortStableFunc(omitted, byRepairOrder)
	for _, k := range omitted {
		warning := fmt.Sprintf("the new key record omits the replica in %s, which ", k.Region)
		if source, ok := sources[k.Region]; ok {
			warning += "rejoins once it gets that record from " + source
			if source != s.promoted.Region { // only a primary derives what it must send from its stored state
				warning += ". If a failover there loses the message, promote that replica too"
			}
			warnings = append(warnings, warning)
			continue
		}
		repair, promotes := repairOf(k)
		warning += fmt.Sprintf("keeps following %s. To repair it, %s", k.Shared.Primary, repair)
		warnings = append(warnings, warning)
		if promotes { // which also repairs the replicas that k knows
			sources[k.Region] = k.Region
			s.spread(sources)
		}
	}
	return warnings
}

// omits reports whether k is a live replica that the new key record does not list. That excludes the old primary,
// and a restored copy of a replica that a client has deleted.
func (s *promotionSurvey) omits(k control.KeyState) bool {
	if !isLiveKey(k) || k.Region == s.promoted.Shared.Primary {
		return false
	}
	m := memberIn(s.promoted.Shared, k.Region)
	if m.Region == "" || m.Fenced {
		return true
	}
	return m.Gone && timeline.Older(m.Inc, k.Own.Inc)
}

// spread adds to sources the Regions that get the new key record from one that is already there.
func (s *promotionSurvey) spread(sources map[string]string) {
	all := append([]control.KeyState{s.promoted}, s.others...)
	for known := 0; known < len(sources); {
		known = len(sources)
		for _, from := range all {
			for _, to := range s.others {
				if sources[from.Region] != "" && sources[to.Region] == "" && s.passesOn(from, to) {
					sources[to.Region] = from.Region
				}
			}
		}
	}
}

// passesOn reports whether a Region that has received the new key record sends it to another. The arguments are
// their states before the promotion.
func (s *promotionSurvey) passesOn(from, to control.KeyState) bool {
	if to.Own.Halted != "" { // it ignores all records
		return false
	}
	// A Region forwards a record to the members that it knew and the record does not; see package relay.
	knew := memberIn(from.Shared, to.Region)
	listed := memberIn(s.promoted.Shared, to.Region)
	isNews := listed.Region == "" || timeline.Older(listed.Inc, knew.Inc)
	forwards := listsLive(from.Shared, to.Region) && isNews && len(from.Own.Awaits) == 0

	// It also responds with the record to anti-entropy between a primary and its replica, and to a recovery query.
	isPrimaryOfSender := to.Shared.Primary == to.Region && listsLive(to.Shared, from.Region)
	isReplicaOfSender := to.Shared.Primary == from.Region && isLiveKey(to)
	return forwards || isPrimaryOfSender || isReplicaOfSender || slices.Contains(to.Own.Awaits, from.Region)
}

// repairOf returns the steps that make the stranded replica k contact the other Regions, and whether they end with
// its promotion. The two primaries then merge, as after the return of a lost Region.
func repairOf(k control.KeyState) (steps string, promotes bool) {
	promote := fmt.Sprintf("run `meridian force-promote %s --region %s --accept-data-loss`", k.KeyID, k.Region)
	switch {
	case !k.Own.Complete || k.Own.Halted != "": // it cannot be promoted, but a recovery queries every Region
		const format = "run `meridian stop %s` and `meridian recover-region %[1]s --accept-data-loss --force`"
		return fmt.Sprintf(format, k.Region), false
	case len(k.Own.Awaits) > 0:
		const format = "start or fence %s, for which its recovery waits, and then %s"
		return fmt.Sprintf(format, strings.Join(k.Own.Awaits, " and "), promote), true
	case k.Own.State == "PendingDeletion":
		return "call CancelKeyDeletion there, and then " + promote, true
	case k.Own.State == "PendingImport":
		return "import its key material there, and then " + promote, true
	}
	return promote, true
}

// byRepairOrder sorts the newest key record first, because that lists the most replicas.
func byRepairOrder(a, b control.KeyState) int {
	switch {
	case timeline.Older(b.Shared.Version, a.Shared.Version):
		return -1
	case timeline.Older(a.Shared.Version, b.Shared.Version):
		return 1
	}
	return 0
}

// memberIn returns a key record's entry for region, or the zero value.
func memberIn(record *control.SharedState, region string) control.ListedMember {
	for _, m := range record.Members {
		if m.Region == region {
			return m
		}
	}
	return control.ListedMember{}
}

func listsLive(record *control.SharedState, region string) bool {
	m := memberIn(record, region)
	return m.Region != "" && !m.Gone
}

func isLiveKey(k control.KeyState) bool { return k.Own.State != "None" && k.Own.State != "Deleted" }
