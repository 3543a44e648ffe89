//go:build !nextlevel

package replication

import "github.com/meridian-kms/meridian/keyengine/family"

// StatusBody carries a replica's status report to the primary.
type StatusBody struct {
	Nonce     Nonce         `cbor:"1,keyasint"`
	Partition string        `cbor:"2,keyasint"`
	Account   string        `cbor:"3,keyasint"`
	KeyID     string        `cbor:"4,keyasint"`
	Status    family.Status `cbor:"5,keyasint"`
}

// setLevelFields sets the fields that require a minimum feature level. There are none yet.
func (b *StatusBody) setLevelFields(uint32) {}
