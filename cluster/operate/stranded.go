package operate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A forced promotion starts from the promoted Region's key record, which omits any replica that this Region had
// not heard of. Anti-entropy finds such a replica, which then rejoins; see package relay. This file
// warns of the exception, and of the Regions that the promoted key still waits for.

// surveyTimeout limits how long the other Regions can delay a forced promotion.
const surveyTimeout = 5 * time.Second

// promotionSurvey is the state of a key in the Regions just before a forced promotion.
type promotionSurvey struct {
	promoted adminapi.KeyState
	omitted  []adminapi.KeyState // the live replicas that promoted's key record does not list
	silent   []string            // the Regions that did not respond
}

// surveyPromotion reads the key's state in the Regions other than promoted's and its old primary's.
func (c *Cluster) surveyPromotion(ctx context.Context, promoted adminapi.KeyState) (promotionSurvey, error) {
	s := promotionSurvey{promoted: promoted}
	regions := slices.DeleteFunc(c.snapshot().Names(), func(name string) bool {
		return name == promoted.Shared.Primary || name == promoted.Region
	})
	if len(regions) == 0 {
		return s, nil
	}

	readCtx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	key := client.KeyName{ID: promoted.KeyID, Account: promoted.Shared.Account}
	states, silent, err := c.Client().KeyStates(readCtx, regions, key, adminapi.KeyQuery{})
	s.omitted = slices.DeleteFunc(states, func(k adminapi.KeyState) bool { return !s.omits(k) })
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
		if !m.Gone && slices.Contains(s.silent, m.Region) {
			warnings = append(warnings, fmt.Sprintf(format, m.Region))
		}
	}
	return warnings
}

// omittedWarnings names each omitted replica that an announcement does not bring back, and its repair.
func (s *promotionSurvey) omittedWarnings() (warnings []string) {
	const format = "the new key record omits the replica in %s, which is halted. To repair it, " +
		"run `meridian stop %[1]s` and `meridian recover-region %[1]s --accept-data-loss --force`"
	for _, k := range s.omitted {
		if k.Own.Halted != "" {
			warnings = append(warnings, fmt.Sprintf(format, k.Region))
		}
	}
	return warnings
}

// omits reports whether k is a live replica that gets no ordinary key record from the new primary. That excludes an
// independent key with the same ID, and a restored copy of a replica that a client has deleted.
func (s *promotionSurvey) omits(k adminapi.KeyState) bool {
	isLive := k.Known && k.Own.State != "None" && k.Own.State != "Deleted"
	if !isLive || memberIn(k.Shared, s.promoted.Shared.Primary).Region == "" {
		return false
	}
	m := memberIn(s.promoted.Shared, k.Region)
	isRecreated := m.Gone && !m.Fenced && timeline.Older(m.Incarnation, k.Own.Incarnation)
	return m.Region == "" || isRecreated
}

// memberIn returns a key record's entry for region, or the zero value.
func memberIn(record *adminapi.SharedState, region string) adminapi.ListedMember {
	for _, m := range record.Members {
		if m.Region == region {
			return m
		}
	}
	return adminapi.ListedMember{}
}
