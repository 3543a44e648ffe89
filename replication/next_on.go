//go:build nextlevel

package replication

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// StatusBody carries a replica's status report to the primary. This variant, built with the
// nextlevel tag, adds a field to test upgrades to a future feature level.
type StatusBody struct {
	Nonce     Nonce         `cbor:"1,keyasint"`
	Partition string        `cbor:"2,keyasint"`
	Account   string        `cbor:"3,keyasint"`
	KeyID     string        `cbor:"4,keyasint"`
	Status    family.Status `cbor:"5,keyasint"`
	Mark      string        `cbor:"6,keyasint,omitempty"` // test-only field that older Regions cannot decode
}

// setLevelFields sets the fields that the two Regions' common feature level allows.
func (b *StatusBody) setLevelFields(level uint32) {
	if level >= keyengine.FeatureLevel {
		b.Mark = "as of the next level"
	}
}
