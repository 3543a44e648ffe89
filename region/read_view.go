package region

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// facts returns the engine inputs for a read-only request, such as the time and the caller.
func (st *state) facts(call *kmsapi.Call) keyengine.Facts {
	return keyengine.Facts{
		Now:        st.Now(),
		RequestID:  call.RequestID,
		Caller:     call.Caller,
		Regions:    st.regions(),
		SameBinary: st.SameBinary,
		Asker:      st.authRequestOf(call),
		Identify:   st.identifyFunc,
		Seeding:    call.Seeding,
	}
}

// viewFunc calls f with a consistent view. It is either state.cachedSnapshot or state.snapshot.
type viewFunc func(r *state, f func(*keyengine.View))

// runRead calls read with the request's facts and a consistent view of the applied state.
func runRead[In, Out any](
	st *state, call *kmsapi.Call, in In, withView viewFunc,
	read func(*keyengine.View, keyengine.Facts, In) (Out, error),
) (out Out, err error) {
	facts := st.facts(call)
	withView(st, func(v *keyengine.View) { out, err = read(v, facts, in) })
	return out, err
}

// ResolveKey resolves a key ID, alias or ARN for an account, using this node's possibly stale
// state.
func (r *Region) ResolveKey(account, id string) (key arn.Key, ok bool) {
	r.cachedSnapshot(func(v *keyengine.View) { key, ok = v.KeyNamed(account, id) })
	return key, ok
}
