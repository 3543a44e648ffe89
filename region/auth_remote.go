package region

import (
	"cmp"
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
)

// Cross-Region operations are also authorized in the destination Region, for the same caller. The
// source Region therefore sends the session attributes and request metadata that the destination
// cannot look up.

// callerOf returns the request's authenticated caller. A request without a verified signature acts
// as its account's root user.
func (az *authorizer) callerOf(call *kmsapi.Call) *identity.Caller {
	if c := identity.CallerOf(call); c != nil {
		return c
	}
	return az.directory().RootCaller(az.Place.Partition, call.Caller.Account)
}

// principal returns the caller ARN to send to an external key manager. As in AWS, a role session is
// identified by its role's ARN.
func (az *authorizer) principal(call *kmsapi.Call) string {
	return cmp.Or(az.callerOf(call).Attrs.Role, call.Caller.ARN)
}

// remoteCaller encodes the caller and request metadata for authorization in another Region.
// authorized records that the other Region has already allowed the request, so that it does not decide
// again when the key record arrives.
func (w *writer) remoteCaller(call *kmsapi.Call, authorized bool) ([]byte, error) {
	caller := w.callerOf(call)
	t := caller.RemoteCaller()
	t.RequestID = call.RequestID
	t.SourceIP, t.UserAgent = call.SourceIP, call.UserAgent
	t.RequestTime, t.Authorized = w.Now(), authorized
	if caller.IsService() {
		t.SourceARN, t.SourceAccount = call.SourceARN, call.SourceAccount
	}
	b, err := t.Encode()
	if err != nil {
		return nil, kmsapi.Errorf(kmsapi.LimitExceededException, "%v.", err)
	}
	return b, nil
}

// setRemoteCaller prepares this Region to authorize a ReplicateKey or UpdatePrimaryRegion request that
// a client sent to another Region. It sets facts, the key engine's inputs, to the original caller, that
// caller's IAM policies in this Region, and the request's context and time.
//
// It runs up to twice per request: for the other Region's precheck, and when the committed change
// arrives by replication (pre.Arrived). It leaves facts without an authorization request (Asker), so that the
// engine skips authorization, if the precheck already passed or if pre names no caller.
func (az *authorizer) setRemoteCaller(pre replication.PrecheckRequest, facts *keyengine.Facts) *kmsapi.Error {
	callerARN := pre.Init.By
	var caller *identity.Caller
	sent := new(identity.RemoteCaller) // the session and request context that the other Region sent, if any
	switch {
	case len(pre.Init.Caller) > 0: // the full identity, encoded
		var apiErr *kmsapi.Error
		sent, apiErr = az.decodeRemoteCaller(pre)
		if apiErr != nil {
			return apiErr
		}
		if sent.Authorized && pre.Arrived { // this Region allowed the request in advance
			return nil
		}
		var err error
		caller, err = az.directory().ResolveCaller(az.Place.Partition, sent)
		if err != nil {
			return az.unknownPrincipal(callerARN)
		}
	case callerARN != "": // a stored key record of an early release has only the ARN
		var ok bool
		caller, ok = az.directory().Principal(az.Place.Partition, callerARN)
		if !ok {
			return az.unknownPrincipal(callerARN)
		}
	default: // the key returns after a recovery, or an earlier release left the caller out of the key record
		return nil
	}

	original := &kmsapi.Call{
		RequestID:     sent.RequestID,
		Caller:        kmsapi.Principal{Account: caller.Attrs.Account, ARN: caller.Attrs.ARN},
		Identity:      caller,
		SourceIP:      sent.SourceIP,
		UserAgent:     sent.UserAgent,
		SourceARN:     sent.SourceARN,
		SourceAccount: sent.SourceAccount,
	}
	facts.Auth = az.newAuthRequest(original, nil, nil) // without the API input or grant tokens
	facts.Caller = original.Caller
	facts.Now = cmp.Or(sent.RequestTime, facts.Now)
	return nil
}

// decodeRemoteCaller decodes the caller identity in a precheck, which must match the ARN sent with it.
// A newer format yields KMSInternalException instead of a denial, so that the sender retries.
func (az *authorizer) decodeRemoteCaller(pre replication.PrecheckRequest) (*identity.RemoteCaller, *kmsapi.Error) {
	sent, err := identity.DecodeRemoteCaller(pre.Init.Caller)
	switch {
	case errors.Is(err, format.ErrNewer):
		return nil, kmsapi.Errorf(kmsapi.KMSInternalException,
			"Region %s cannot decode the caller identity sent by Region %s, which runs a newer release. "+
				"Upgrade the older Region.", az.Place.Region, pre.From)
	case err != nil:
		return nil, kmsapi.Errorf(kmsapi.AccessDeniedException,
			"Region %s cannot decode the caller identity sent by Region %s.", az.Place.Region, pre.From)
	case sent.ARN != pre.Init.By:
		return nil, kmsapi.Errorf(kmsapi.AccessDeniedException,
			"Region %s sent inconsistent caller identities.", pre.From)
	}
	return sent, nil
}

func (az *authorizer) unknownPrincipal(name string) *kmsapi.Error {
	return kmsapi.Errorf(kmsapi.AccessDeniedException, "User: %.256s is not known in Region %s.", name, az.Place.Region)
}
