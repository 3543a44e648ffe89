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

// Cross-Region operations are also authorized in the destination Region, for the same caller. The
// source Region therefore sends the session attributes and request metadata that the destination
// cannot look up.

// callerOf returns the request's authenticated caller. A request without a verified signature acts
// as its account's root user.
func (az *authorizer) callerOf(call *kmsapi.Call) *identity.Caller {
	if c := identity.Of(call); c != nil {
		return c
	}
	return az.directory().RootCaller(az.Place.Partition, call.Caller.Account)
}

// principal returns the caller ARN to send to an external key manager. As in AWS, a role session is
// identified by its role's ARN.
func (az *authorizer) principal(call *kmsapi.Call) string {
	return cmp.Or(az.callerOf(call).Who.Role, call.Caller.ARN)
}

// remoteCaller encodes the caller and request metadata for authorization in another Region.
func (az *authorizer) remoteCaller(call *kmsapi.Call) ([]byte, error) {
	t := az.callerOf(call).RemoteCaller()
	t.RequestID, t.SourceIP, t.UserAgent = call.RequestID, call.SourceIP, call.UserAgent
	b, err := t.Encode()
	if err != nil {
		return nil, kmsapi.Errorf(kmsapi.LimitExceededException, "%v.", err)
	}
	return b, nil
}

// setRemoteCaller handles a precheck, in which another Region asks whether this one would accept an
// operation. It adds the original caller and that caller's IAM policies in this Region to facts. It
// does nothing if the sender's release is too old to include a caller. A caller encoded in a newer
// format yields KMSInternalException instead of a denial, so that the sender retries.
func (az *authorizer) setRemoteCaller(pre replication.ConsentRequest, facts *keyengine.Facts) *kmsapi.Error {
	caller, conditions := (*identity.Caller)(nil), policy.Context(nil)
	switch {
	case len(pre.Init.Caller) > 0:
		t, err := identity.DecodeRemoteCaller(pre.Init.Caller)
		switch {
		case errors.Is(err, format.ErrNewer):
			return kmsapi.Errorf(kmsapi.KMSInternalException, "Region %s cannot decode the caller identity sent by Region %s, which runs a newer release. Upgrade the older Region.", az.Place.Region, pre.From)
		case err != nil:
			return kmsapi.Errorf(kmsapi.AccessDeniedException, "Region %s cannot decode the caller identity sent by Region %s.", az.Place.Region, pre.From)
		case t.ARN != pre.Init.By:
			return kmsapi.Errorf(kmsapi.AccessDeniedException, "Region %s sent inconsistent caller identities.", pre.From)
		}
		if caller, err = az.directory().RemoteCaller(az.Place.Partition, t); err != nil {
			return az.unknownPrincipal(pre.Init.By)
		}
		conditions = remoteConditions{t, caller}
	case pre.Init.By != "": // older releases send only the caller's ARN
		var ok bool
		if caller, ok = az.directory().Principal(az.Place.Partition, pre.Init.By); !ok {
			return az.unknownPrincipal(pre.Init.By)
		}
	default:
		return nil
	}
	a := az.authRequestFor(caller)
	a.Context = conditions
	facts.Asker, facts.Caller = a, kmsapi.Principal{Account: a.Who.Account, ARN: a.Who.ARN}
	return nil
}

func (az *authorizer) unknownPrincipal(name string) *kmsapi.Error {
	return kmsapi.Errorf(kmsapi.AccessDeniedException, "User: %.256s is not known in Region %s.", name, az.Place.Region)
}

// remoteConditions supplies the policy condition keys of a request that originated in another
// Region.
type remoteConditions struct {
	*identity.RemoteCaller
	caller *identity.Caller
}

var _ policy.Context = remoteConditions{}

// Lookup returns the values of a policy condition key. It implements policy.Context.
func (a remoteConditions) Lookup(key string) []string {
	switch key {
	case "aws:sourceip":
		return nonEmpty(a.SourceIP)
	case "aws:useragent":
		return nonEmpty(a.UserAgent)
	case "aws:securetransport":
		return nonEmpty("true")
	case "aws:sourceidentity":
		return nonEmpty(a.SourceID)
	case "sts:rolesessionname":
		return nonEmpty(a.caller.SessionName)
	}
	return nil
}
