package effects

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// This file checks scheduled work: deletions, expiries, rotations and the time limit of a handoff. It can trust the
// dates in a key's state, because each was checked when it was set.

// SchedulerDelay is how long a healthy Region may take to notice that work is due, and to log it.
const SchedulerDelay = time.Second

// handoffLimit is the least time that a handoff gets before it is aborted.
const handoffLimit = 30 * second

// checkSchedule checks that an event does no work early, and changes no date without a cause.
func (t transition) checkSchedule(event family.Event, delaysDeletion bool) error {
	var err error
	switch e := event.(type) {
	case family.KeyDeleted:
		err = t.checkDue(date(t.before.DeletionAt))
	case family.DeletionScheduled:
		err = t.checkWaitingPeriod(delaysDeletion)
	case family.MaterialErased:
		err = t.checkExpiry(e)
	case family.RotationStarted:
		err = t.checkAutomaticRotation()
	case family.RotationActivated, family.RotationAbandoned:
		err = t.checkDue(cmp.Or(date(t.before.Record.RotateAt), t.now))
	case family.HandoffAborted:
		if t.byScheduler() {
			err = t.checkDue(date(t.before.HandoffAt) + handoffLimit)
		}
	}
	return cmp.Or(err, t.checkDeletionStays(event), t.checkExpiriesStay(), t.checkRotationStays(event))
}

func (t transition) byScheduler() bool { return t.operation == keyengine.RunDue{}.Operation() }

func (t transition) byRecovery() bool { return t.operation == keyengine.BeginLife{}.Operation() }

func (t transition) checkDue(due date) error {
	if due == 0 {
		return errors.New("that was not scheduled")
	}
	return require(t.now >= due, "that is early: it is due at %s, and the Region time is %s", due, t.now)
}

// checkWaitingPeriod checks a period that begins without a request, because the key no longer waits for replicas.
func (t transition) checkWaitingPeriod(mayBeDelayed bool) error {
	if t.operation == "ScheduleKeyDeletion" {
		return nil
	}
	if t.byRecovery() { // a recovery may only postpone a deletion
		return cmp.Or(
			equal("the previous key state", t.before.State, family.PendingDeletion),
			require(t.before.DeletionAt < t.after.DeletionAt, "the deletion is not postponed"),
			equal("the deletion date", date(t.after.DeletionAt), t.now.plusDays(7)),
		)
	}
	got, want := date(t.after.DeletionAt), t.now.plusDays(t.before.WindowDays)
	if mayBeDelayed {
		want = max(want, got)
	}
	return cmp.Or(
		equal("the previous key state", t.before.State, family.PendingReplicaDeletion),
		require(!hasReplicas(t.before, t.region), "the key still has replicas"),
		equal("the deletion date", got, want),
	)
}

func (t transition) checkExpiry(e family.MaterialErased) error {
	if !e.Expired && !t.byScheduler() {
		return nil
	}
	for _, id := range e.Materials {
		if err := t.checkDue(dueExpiry(t.before, id)); err != nil {
			return err
		}
	}
	return nil
}

// dueExpiry returns when imported material must be erased, or zero. Material that is pending rotation does not expire.
func dueExpiry(key *family.MemberState, id family.MaterialID) date {
	if id == key.Record.Pending {
		return 0
	}
	return expiryOf(key, id)
}

func (t transition) checkAutomaticRotation() error {
	if t.operation == "RotateKeyOnDemand" {
		return nil
	}
	schedule := t.before.Record.Rotation
	return cmp.Or(
		t.checkDue(date(schedule.NextAt)),
		equal("the key state", t.before.State, family.Enabled),
		equal("the next rotation date", date(t.after.Record.Rotation.NextAt), t.now.plusDays(schedule.PeriodDays)),
	)
}

// checkDeletionStays checks that only CancelKeyDeletion or a recovery ends or changes a key's waiting period.
func (t transition) checkDeletionStays(event family.Event) error {
	_, replaced := event.(family.ReplicaCreated)
	if t.before.WindowDays == 0 || !t.after.Live() || replaced || t.operation == "CancelKeyDeletion" {
		return nil
	}
	err := equal("the waiting period in days", t.after.WindowDays, t.before.WindowDays)
	if _, scheduled := event.(family.DeletionScheduled); scheduled && t.byRecovery() {
		return err // checkWaitingPeriod checks the new date
	}
	// A primary waits again if one of its replicas returns.
	if err != nil || t.before.State != family.PendingDeletion || hasReplicas(t.after, t.region) {
		return err
	}
	return equal("the deletion date", date(t.after.DeletionAt), date(t.before.DeletionAt))
}

// checkExpiriesStay checks that only an import changes the expiry date of material.
func (t transition) checkExpiriesStay() error {
	if !t.after.Live() || t.operation == "ImportKeyMaterial" {
		return nil
	}
	for _, m := range t.before.Imports {
		got, want := expiryOf(t.after, m.ID), expiryOf(t.before, m.ID)
		if got != want && slices.Contains(t.after.Held, m.ID) {
			return equal("the expiry date", got, want)
		}
	}
	return nil
}

// checkRotationStays checks that a primary changes its rotation schedule only on request or by following it.
func (t transition) checkRotationStays(event family.Event) error {
	_, byPrimary := family.WrittenRecord(event)
	_, rotates := event.(family.RotationStarted)
	requested := t.operation == "EnableKeyRotation" || t.operation == "DisableKeyRotation"
	if !byPrimary || requested || (rotates && t.byScheduler()) {
		return nil
	}
	return equal("automatic rotation", t.after.Record.Rotation, t.before.Record.Rotation)
}

// keysWithDueWork returns the keys whose current state has work with a date up to the Regions' convergence.
func (r *replay) keysWithDueWork() map[keyengine.Ref]bool {
	view := keyengine.NewView(&r.state, r.place)
	now := date(r.Converged.UnixMilli() + view.ClockOffset())
	due := map[keyengine.Ref]bool{}
	for ref, key := range view.Families() {
		due[ref] = overdueWork(key, r.place.Region, now) != nil
	}
	return due
}

// checkOverdueWork checks that the final state has no work left that was due when the Regions had converged. An old
// date alone does not show that: a later rotation makes the past expiry of its pending material due only then.
func (r *replay) checkOverdueWork(dueAtConvergence map[keyengine.Ref]bool) {
	view := keyengine.NewView(&r.state, r.place)
	now := date(r.Converged.UnixMilli() + view.ClockOffset())
	for ref, key := range view.Families() {
		if err := overdueWork(key, r.place.Region, now); err != nil && dueAtConvergence[ref] {
			r.report("scheduled work", r.Converged, "the Regions have converged at Region time %s, but for key %s, %v",
				now, ref.KeyID, err)
		}
	}
}

func overdueWork(key *family.MemberState, region string, now date) error {
	blocked := key.Suspended || key.Halted != "" || key.Updating
	if !key.Live() || blocked {
		return nil
	}
	if key.State == family.PendingReplicaDeletion && !hasReplicas(key, region) {
		return errors.New("the waiting period is overdue: no replica is left")
	}

	overdue := func(work string, due date) error {
		return require(due == 0 || due > now, "%s is overdue since %s", work, due)
	}
	err := overdue("the deletion", date(key.DeletionAt))
	for _, id := range key.Held {
		err = cmp.Or(err, overdue(fmt.Sprintf("the expiry of material %.8s", id), dueExpiry(key, id)))
	}

	switch shared := &key.Record; {
	case shared.Primary != region: // only the primary rotates
	case shared.External():
		err = cmp.Or(err, overdue("the end of the rotation", date(shared.RotateAt)))
	case family.HeldByAllMembers(region, key, shared.Pending):
		err = cmp.Or(err, overdue("the end of the rotation", date(max(shared.PendingAt, shared.RotateAt))))
	case shared.Pending.IsZero() && key.State == family.Enabled:
		err = cmp.Or(err, overdue("the automatic rotation", date(shared.Rotation.NextAt)))
	}
	return err
}
