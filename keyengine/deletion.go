package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	defaultWindowDays = 30
	minWindowDays     = 7
	maxWindowDays     = 30
)

// ScheduleKeyDeletion is the command that starts a key's waiting period. For a primary key with
// replicas, the period starts only after the last replica is deleted.
type ScheduleKeyDeletion struct {
	Request *kmsapi.ScheduleKeyDeletionRequest
}

// decide authorizes the request, validates the waiting period and has the key's lifecycle state
// machine schedule the deletion. A primary that still has replicas becomes PendingReplicaDeletion, and
// has no deletion date yet.
func (c ScheduleKeyDeletion) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "ScheduleKeyDeletion", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	days := int32(defaultWindowDays)
	if c.Request.PendingWindowInDays != nil {
		days = *c.Request.PendingWindowInDays
	}
	if days < minWindowDays || days > maxWindowDays {
		return nil, validationError("PendingWindowInDays must be between %d and %d", minWindowDays, maxWindowDays)
	}
	if err := d.runFamily(t, family.ScheduleDeletion{WindowDays: uint16(days)}); err != nil {
		return nil, err
	}
	t, err = d.find(t.ref) // reload the key to see its new state
	if err != nil {
		return nil, err
	}
	out := &kmsapi.ScheduleKeyDeletionResponse{
		KeyId: new(t.arn), KeyState: new(t.apiState()), PendingWindowInDays: new(days),
	}
	if t.local.State == family.PendingDeletion {
		out.DeletionDate = timestamp(t.local.DeletionAt)
	}
	return out, nil
}

// CancelKeyDeletion is the command that cancels a scheduled deletion and leaves the key Disabled,
// or in PendingImport if it lacks imported key material.
type CancelKeyDeletion struct {
	Request *kmsapi.CancelKeyDeletionRequest
}

func (c CancelKeyDeletion) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "CancelKeyDeletion", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	if err := d.runFamily(t, family.CancelDeletion{}); err != nil {
		return nil, err
	}
	return &kmsapi.CancelKeyDeletionResponse{KeyId: new(t.arn)}, nil
}
