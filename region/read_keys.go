package region

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A keyReader resolves, authorizes and checks the keys of a cryptographic request, all on one state.
type keyReader struct {
	cr    *cryptographer
	call  *kmsapi.Call
	view  *keyengine.View
	facts keyengine.Facts
}

// readKeys calls read with a keyReader. It may call it twice, so the cryptography itself must follow afterwards.
func readKeys[Out any](cr *cryptographer, call *kmsapi.Call, read func(keyReader) (Out, error)) (out Out, err error) {
	facts := cr.facts(call)
	used := call.Used
	cr.cachedSnapshot(func(v *keyengine.View) {
		call.Used = used // an earlier call may have reported another key
		out, err = read(keyReader{cr: cr, call: call, view: v, facts: facts})
	})
	return out, err
}

// useKey is [keyReader.useKey] for a request that reads nothing else.
func (cr *cryptographer) useKey(call *kmsapi.Call, op, keyID string) (*keyengine.UsableKey, error) {
	return readKeys(cr, call, func(r keyReader) (*keyengine.UsableKey, error) { return r.useKey(op, keyID) })
}
