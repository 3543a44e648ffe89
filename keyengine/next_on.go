//go:build nextlevel

package keyengine

// testLevels is the number of test-only feature levels. Upgrade tests use the nextlevel build tag
// to build a second binary with a newer version of one event, and run both binaries in one cluster.
const testLevels = 1

// NextMark is the suffix that version 2 of DescriptionUpdated appends to a description.
const NextMark = " (as of the next level)"

// DescriptionUpdated replaces a key's description.
type DescriptionUpdated struct {
	Account     string `cbor:"1,keyasint"`
	KeyID       string `cbor:"2,keyasint"`
	Description string `cbor:"3,keyasint"`
	Mark        string `cbor:"4,keyasint,omitempty"` // added in version 2; appended to the description
}

func (e DescriptionUpdated) evolve(s state) {
	s.changeKey(Ref{e.Account, e.KeyID}, func(k *Key) { k.Description = e.Description + e.Mark })
}

// setDescription emits a DescriptionUpdated event, in version 2 once the test-only feature level is
// active.
func (d *draft) setDescription(ref Ref, text string) {
	e := DescriptionUpdated{Account: ref.Account, KeyID: ref.KeyID, Description: text}
	if d.Level() >= FeatureLevel {
		e.Mark = NextMark
	}
	d.emit(e)
}
