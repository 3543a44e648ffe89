//go:build !nextlevel

package keyengine

// testLevels is the number of test-only feature levels, which exist only with the nextlevel build
// tag.
const testLevels = 0

// DescriptionUpdated replaces a key's description.
type DescriptionUpdated struct {
	Account     string `cbor:"1,keyasint"`
	KeyID       string `cbor:"2,keyasint"`
	Description string `cbor:"3,keyasint"`
}

func (e DescriptionUpdated) evolve(s state) {
	s.changeKey(Ref{e.Account, e.KeyID}, func(k *Key) { k.Description = e.Description })
}

// setDescription emits a DescriptionUpdated event.
func (d *draft) setDescription(ref Ref, text string) {
	d.emit(DescriptionUpdated{Account: ref.Account, KeyID: ref.KeyID, Description: text})
}
