package region

import (
	"cmp"
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/replication"
)

// A call that reaches into another Region is decided there about the same caller. What the other Region cannot look up
// travels: what the session alone knows, and how the call came.

// callerOf returns the caller of a call. A call without a verified signature acts as its account's root user.
func (r *callers) callerOf(call *kmsapi.Call) *identity.Caller {
	if c := identity.Of(call); c != nil {
		return c
	}
	return r.directory().RootCaller(r.Place.Partition, call.Caller.Account)
}

// principal is who called, as AWS tells a key manager: of a session of a role, the role.
func (r *callers) principal(call *kmsapi.Call) string {
	return cmp.Or(r.callerOf(call).Who.Role, call.Caller.ARN)
}

// remoteCaller is a call's caller as another Region needs to know it.
func (r *callers) remoteCaller(call *kmsapi.Call) ([]byte, error) {
	t := r.callerOf(call).RemoteCaller()
	t.RequestID, t.SourceIP, t.UserAgent = call.RequestID, call.SourceIP, call.UserAgent
	b, err := t.Encode()
	if err != nil {
		return nil, kmsapi.Errorf(kmsapi.LimitExceededException, "%v.", err)
	}
	return b, nil
}

// cameFrom enters the caller in another Region into facts, with the policies that this Region has for it. An older Region
// names no caller. One that a newer version wrote cannot be decided about: the fault is no verdict, and the question comes
// again.
func (r *callers) cameFrom(pre replication.Pre, facts *keyengine.Facts) *kmsapi.Fault {
	caller, came := (*identity.Caller)(nil), policy.Context(nil)
	switch {
	case len(pre.Init.Caller) > 0:
		t, err := identity.DecodeRemoteCaller(pre.Init.Caller)
		switch {
		case errors.Is(err, format.ErrNewer):
			return kmsapi.Errorf(kmsapi.KMSInternalException, "Region %s cannot read the caller that Region %s names, which is newer: upgrade it.", r.Place.Region, pre.From)
		case err != nil:
			return kmsapi.Errorf(kmsapi.AccessDeniedException, "Region %s cannot read the caller that Region %s names.", r.Place.Region, pre.From)
		case t.ARN != pre.Init.By:
			return kmsapi.Errorf(kmsapi.AccessDeniedException, "Region %s names two callers.", pre.From)
		}
		if caller, err = r.directory().RemoteCaller(r.Place.Partition, t); err != nil {
			return r.stranger(pre.Init.By)
		}
		came = abroad{t, caller}
	case pre.Init.By != "": // an older Region, which tells the name alone
		var ok bool
		if caller, ok = r.directory().Principal(r.Place.Partition, pre.Init.By); !ok {
			return r.stranger(pre.Init.By)
		}
	default:
		return nil
	}
	a := r.askerFor(caller)
	a.Context = came
	facts.Asker, facts.Caller = a, kmsapi.Principal{Account: a.Who.Account, ARN: a.Who.ARN}
	return nil
}

func (r *callers) stranger(name string) *kmsapi.Fault {
	return kmsapi.Errorf(kmsapi.AccessDeniedException, "User: %.256s is not known in Region %s.", name, r.Place.Region)
}

// abroad answers for the condition keys about how a call came to another Region.
type abroad struct {
	*identity.RemoteCaller
	caller *identity.Caller
}

var _ policy.Context = abroad{}

// Lookup implements policy.Context.
func (a abroad) Lookup(key string) []string {
	switch key {
	case "aws:sourceip":
		return some(a.SourceIP)
	case "aws:useragent":
		return some(a.UserAgent)
	case "aws:securetransport":
		return some("true")
	case "aws:viaawsservice": // the caller called another Region, and this service goes on from there
		return some("true")
	case "aws:sourceidentity":
		return some(a.SourceID)
	case "sts:rolesessionname":
		return some(a.caller.SessionName)
	}
	return nil
}
