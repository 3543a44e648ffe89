package region

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// facts are what the engine must know of a call that changes nothing.
func (r *state) facts(call *kmsapi.Call) keyengine.Facts {
	return keyengine.Facts{Now: r.Now(), RequestID: call.RequestID, Caller: call.Caller, Regions: r.Regions, Asker: r.askerOf(call), Identify: r.knows, Seeding: call.Seeding}
}

// within is settled or snapshot.
type within func(r *state, f func(*keyengine.View))

// ask answers a read from one consistent state.
func ask[In, Out any](r *state, call *kmsapi.Call, in In, state within, read func(*keyengine.View, keyengine.Facts, In) (Out, error)) (out Out, err error) {
	facts := r.facts(call)
	state(r, func(v *keyengine.View) { out, err = read(v, facts, in) })
	return out, err
}

// KeyNamed returns the key that a caller of an account means by an identifier, as far as this node knows.
func (r *Region) KeyNamed(account, id string) (key arn.Key, ok bool) {
	r.settled(func(v *keyengine.View) { key, ok = v.KeyNamed(account, id) })
	return key, ok
}
