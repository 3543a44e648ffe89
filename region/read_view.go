package region

import (
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// errStateChanged means that a write has overtaken the state on which a handler began, and that the handler has
// committed nothing. serveHere then runs it again. Return it only on evidence of such a write, or that never ends.
var errStateChanged = errors.New("the state changed while the request was being served")

// facts returns the engine inputs for a read-only request, such as the time and the caller.
func (st *state) facts(call *kmsapi.Call) keyengine.Facts {
	return keyengine.Facts{
		Now:       st.Now(),
		RequestID: call.RequestID,
		Caller:    call.Caller,
		Regions:   st.regions(),
		Auth:      st.authRequestOf(call),
		Identify:  st.identifyFunc,
		Seeding:   call.Seeding,
	}
}

// viewFunc calls f with a consistent view. It is either state.cachedSnapshot or state.snapshot.
type viewFunc func(r *state, f func(*keyengine.View))

// runRead calls read with the request's facts and a consistent view of the applied state. It may call read twice.
func runRead[Out any](
	st *state, call *kmsapi.Call, withView viewFunc, read func(*keyengine.View, keyengine.Facts) (Out, error),
) (out Out, err error) {
	facts := st.facts(call)
	withView(st, func(v *keyengine.View) { out, err = read(v, facts) })
	return out, err
}

// runQuery is runRead for a query of the key engine, which takes the request in.
func runQuery[In, Out any](
	st *state, call *kmsapi.Call, in In, withView viewFunc,
	query func(*keyengine.View, keyengine.Facts, In) (Out, error),
) (Out, error) {
	return runRead(st, call, withView, func(v *keyengine.View, f keyengine.Facts) (Out, error) {
		return query(v, f, in)
	})
}

// ResolveKey resolves a key ID, alias or ARN for an account, using this node's possibly stale
// state.
func (r *Region) ResolveKey(account, id string) (key arn.Key, ok bool) {
	r.cachedSnapshot(func(v *keyengine.View) { key, ok = v.KeyNamed(account, id) })
	return key, ok
}
