package region

import (
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// RingCheck counts the stored key materials of a Region by the result of unwrapping them. Custom
// key store credentials are wrapped in the same way and count as materials.
type RingCheck struct {
	Unwrapped int
	Destroyed int // the ring has destroyed the key-encryption key
	Failed    int // the ring has a key-encryption key, but the wrong one
}

// Total returns the number of materials that were checked.
func (c RingCheck) Total() int { return c.Unwrapped + c.Destroyed + c.Failed }

// CheckRing unwraps every key material in state with ring and discards the plaintext.
func CheckRing(state rows.Reader, ring *keyring.Ring) RingCheck {
	var c RingCheck
	unwrapAll(state, ring, func(_ keyengine.Ref, _ uint64, err error) {
		switch {
		case err == nil:
			c.Unwrapped++
		case errors.Is(err, keyring.ErrDestroyed):
			c.Destroyed++
		default:
			c.Failed++
		}
	})
	return c
}

// WrongLeaves identifies the materials that [CheckRing] counts as failed. It maps the leaf of each
// one's key-encryption key to the material's KMS key.
func WrongLeaves(state rows.Reader, ring *keyring.Ring) map[uint64]keyengine.Ref {
	wrong := map[uint64]keyengine.Ref{}
	unwrapAll(state, ring, func(owner keyengine.Ref, leaf uint64, err error) {
		if err != nil && !errors.Is(err, keyring.ErrDestroyed) {
			wrong[leaf] = owner
		}
	})
	return wrong
}

// unwrapAll tests whether ring can unwrap each key material and custom key store credential in state,
// and discards the plaintext. It calls report for each, with its owner, the number (leaf) of its
// wrapping key, and the error, if any.
func unwrapAll(state rows.Reader, ring *keyring.Ring, report func(owner keyengine.Ref, leaf uint64, err error)) {
	place := keyengine.Place{Partition: arn.PartitionOf(ring.Region()), Region: ring.Region()}
	v := keyengine.NewView(state, place)
	check := func(owner keyengine.Ref, id, secretID family.MaterialID, spec string) {
		leaf, wrapped, ok := v.Secret(secretID)
		if !ok {
			return // statedb.Verify and statedb.Rewrite report missing materials
		}
		binding := keyring.Binding{
			Partition: place.Partition, Account: owner.Account, KeyID: owner.KeyID, ID: id, Spec: spec,
		}
		m, err := ring.Unwrap(leaf, binding, wrapped)
		if err == nil {
			m.Destroy()
		}
		report(owner, leaf, err)
	}
	for ref, store := range v.CustomStores("") { // of all accounts
		id := store.Credential.ID
		check(keyengine.CredentialOwner(ref.Account), id, id, keyengine.CredentialSpec)
	}
	for ref, member := range v.Families() { // every KMS key in this Region
		for _, id := range member.Held {
			check(ref, id, keyengine.SecretID(ref, member, id), member.Record.Spec)
		}
	}
}
