package keyengine

import (
	"errors"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Disaster recovery commands for an operator who has permanently lost a Region. They are a last
// resort and are not reachable through the KMS API.
type (
	// FenceLost is the command that declares a key's replica in Region permanently lost. It runs in
	// the primary's Region.
	FenceLost struct {
		Ref    Ref
		Region string
	}
	// ForcePromote is the command that makes this Region's replica the primary without the old
	// primary's agreement, and declares the old primary lost.
	ForcePromote struct{ Ref Ref }
)

func (c FenceLost) decide(d *draft) (any, error) {
	if !arn.ValidRegion(c.Region) {
		return nil, validationError("invalid Region name")
	}
	return nil, d.runOperatorCommand(c.Ref, family.FenceLost{Region: c.Region})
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
