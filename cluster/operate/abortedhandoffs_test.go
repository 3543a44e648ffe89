package operate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func ignoreDueEvent(view.DueEvent) error { return nil }

func TestAbortedHandoffIsReportedWhileRepeatable(t *testing.T) {
	sizetest.Slow(t)
	disable := func(e *evacuation, region string) {
		must(e.t, second(e.c.KMS(region).DisableKey(e.t.Context(), &kms.DisableKeyInput{KeyId: &e.keys[0]})))
	}
	scheduleDeletion := func(e *evacuation, region string) {
		in := &kms.ScheduleKeyDeletionInput{KeyId: &e.keys[0]}
		must(e.t, second(e.c.KMS(region).ScheduleKeyDeletion(e.t.Context(), in)))
	}
	for name, tc := range map[string]struct {
		then     func(*evacuation)
		reported bool
	}{
		"target enabled again": {reported: true, then: func(e *evacuation) {
			disable(e, west)
			e.converge()
			must(e.t, second(e.c.KMS(west).EnableKey(e.t.Context(), &kms.EnableKeyInput{KeyId: &e.keys[0]})))
		}},
		"target disabled":          {then: func(e *evacuation) { disable(e, west) }},
		"primary pending deletion": {then: func(e *evacuation) { scheduleDeletion(e, east) }},
		"target deleted": {then: func(e *evacuation) {
			scheduleDeletion(e, west)
			must(e.t, e.c.AdvanceClock(e.t.Context(), 32*24*time.Hour, ignoreDueEvent))
		}},
		"target promoted by force": {then: func(e *evacuation) {
			must(e.t, second(e.c.ForcePromote(e.t.Context(), client.KeyName{ID: e.keys[0]}, west, true)))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withEvacuation(t, 1, func(e *evacuation) {
				e.inject(fault.Rule{Kind: fault.Partition})
				e.move(e.keys)
				time.Sleep(time.Minute)
				must(e.t, e.c.Heal(e.t.Context(), "", ""))
				e.converge()

				tc.then(e)
				notes := e.converge()
				if got := strings.Contains(notes, "aborted"); got != tc.reported {
					e.t.Errorf("abort reported = %v, want %v; notes: %q", got, tc.reported, notes)
				}
			})
		})
	}
}
