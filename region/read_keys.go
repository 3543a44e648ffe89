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
//
// It works like cachedSnapshot, but keeps the snapshot in a function of its own, whose variables escape to the heap.
func readKeys[Out any](cr *cryptographer, call *kmsapi.Call, read func(keyReader) (Out, error)) (out Out, err error) {
	r := keyReader{cr: cr, call: call, facts: cr.facts(call)}
	used := call.Used
	consistent := cr.tryLiveView(func(v *keyengine.View) {
		r.view = v
		out, err = read(r)
	})
	if consistent {
		return out, err
	}
	call.Used = used // the first call may have reported another key
	return readKeysInSnapshot(r, read)
}

func readKeysInSnapshot[Out any](r keyReader, read func(keyReader) (Out, error)) (out Out, err error) {
	r.cr.snapshot(func(v *keyengine.View) {
		r.view = v
		out, err = read(r)
	})
	return out, err
}

// useKey is [keyReader.useKey] for a request that reads nothing else.
func (cr *cryptographer) useKey(call *kmsapi.Call, op, keyID string) (*keyengine.UsableKey, error) {
	return readKeys(cr, call, func(r keyReader) (*keyengine.UsableKey, error) { return r.useKey(op, keyID) })
}
