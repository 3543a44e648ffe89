package keyengine

import (
	"errors"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Disaster recovery commands for an operator who has permanently lost a Region. They are a last
// resort and are not reachable through the KMS API.
type (
	// FenceLost is the command that declares a key's replica in Region permanently lost. It runs in
	// the primary's Region, or in one that is recovering from log loss.
	FenceLost struct {
		Ref            Ref
		Region         string
		AcceptDataLoss bool // see [View.CheckFence]
	}
	// ForcePromote is the command that makes this Region's replica the primary without the old
	// primary's agreement, and declares the old primary lost.
	ForcePromote struct{ Ref Ref }
)

func (c FenceLost) decide(d *draft) (any, error) {
	if !arn.ValidRegion(c.Region) {
		return nil, validationError("invalid Region name")
	}
	if err := d.CheckFence(c, d.facts.Regions); err != nil {
		return nil, err
	}
	return nil, d.runOperatorCommand(c.Ref, family.FenceLost{Region: c.Region})
}

// CheckFence returns a ConflictException if c, without AcceptDataLoss, would end a recovery's wait for one of regions,
// the cluster's. The recovered key would overrule any newer changes in that Region. A Region outside the cluster can
// never respond, so waiting for it would save nothing.
func (v *View) CheckFence(c FenceLost, regions []string) error {
	key, ok := v.Family(c.Ref)
	endsWait := ok && family.WaitsFor(v.place.Region, key, c.Region) && slices.Contains(regions, c.Region)
	if endsWait && !c.AcceptDataLoss {
		return apiError(kmsapi.ConflictException,
			"%s is recovering, and %s may have newer changes to its keys", v.place.Region, c.Region)
	}
	return nil
}

func (c ForcePromote) decide(d *draft) (any, error) {
	return nil, d.runOperatorCommand(c.Ref, family.ForcePromote{})
}

// runOperatorCommand runs a disaster recovery command on a key in any account, without
// authorization. A rejection becomes KMSInvalidStateException.
func (d *draft) runOperatorCommand(ref Ref, c family.Command) error {
	if err := d.checkRef(ref); err != nil {
		return err
	}
	err := d.family(ref, c)
	var r *family.Rejection
	if errors.As(err, &r) {
		return apiError(kmsapi.KMSInvalidStateException, "%v", r)
	}
	return err
}
