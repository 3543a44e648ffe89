package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Skew is how far a request's date may be from the verifier's clock, either way.
const Skew = 5 * time.Minute

const (
	algorithm  = "AWS4-HMAC-SHA256"
	terminator = "aws4_request"
	basicTime  = "20060102T150405Z"
)

// Errors of looking up a credential. Others are as ErrUnknown to the caller.
var (
	ErrUnknown = errors.New("unknown access key or session token")
	ErrExpired = errors.New("expired session token")
)

// A Credential is what belongs to an access key id.
type Credential struct {
	Secret    string
	Principal kmsapi.Principal
	Identity  kmsapi.Identity // nil: nothing is known but the Principal
	// Unverified says that the caller is believed: the signature need not fit.
	Unverified bool
}

// Signed is what a signature says.
type Signed struct {
	Caller   kmsapi.Principal
	Identity kmsapi.Identity
	Region   string
	// Signature is the hexadecimal signature, made At. Empty: none was checked, or the request is a presigned one, which may be sent
	// as often as its maker likes.
	Signature string
	At        time.Time
	BodyHash  [sha256.Size]byte // of the body
}

// A Verifier verifies requests. Its fields are set before first use and not changed after.
type Verifier struct {
	// Credentials finds the credential of an access key id, with the session token that came with it; empty: none
	// did. A lasting access key must come without one.
	Credentials func(accessKeyID, token string, now time.Time) (Credential, error)
	// Now is the wall clock: clients sign with real time.
	Now func() time.Time
	// Regions reports whether a Region is served here.
	Regions func(region string) bool
	// Service is the name that requests are signed for; empty means kms.
	Service string

	keys keyCache
}

// Verify returns the signer of r, with its body, and the Region that it was signed for; or why that cannot be told.
//
// What the signature does not cover beyond the package's promise are headers outside x-amz-* that
// the signer did not list. They may steer how a call is served, never what it may do.
func (v *Verifier) Verify(r *http.Request, body []byte) (Signed, *kmsapi.Fault) {
	a := new(authorization)
	if fault := a.read(r); fault != nil {
		return Signed{}, fault
	}
	if fault := v.checkScope(a); fault != nil {
		return Signed{}, fault
	}
	now := v.Now().UTC()
	credential, fault := v.credential(a, now)
	if fault != nil {
		return Signed{}, fault
	}
	if fault := a.checkDate(now); fault != nil {
		return Signed{}, fault
	}
	sum := sha256.Sum256(body)
	payload := hexOf(sum)
	if fault := a.checkPayload(payload); fault != nil {
		return Signed{}, fault
	}
	signed := Signed{Caller: credential.Principal, Identity: credential.Identity, Region: a.region, BodyHash: sum}
	if credential.Unverified {
		return signed, nil
	}
	key := v.keys.get(signingScope{secret: credential.Secret, date: a.date, region: a.region, service: v.service()})
	if !hmac.Equal(sign(key, r, a, payload), []byte(a.signature)) {
		return Signed{}, kmsapi.Errorf(kmsapi.InvalidSignatureException, "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access Key and signing method. Consult the service documentation for details.")
	}
	if !a.presigned {
		signed.Signature, signed.At = a.signature, a.at
	}
	return signed, nil
}

// root is the target of nearly every call. It must not be changed.
var root = &url.URL{Path: "/"}

// VerifyCall is Verify for a request that was taken off its transport.
func (v *Verifier) VerifyCall(raw kmsapi.Raw) (Signed, *kmsapi.Fault) {
	r := http.Request{Method: http.MethodPost, URL: root, Host: raw.Host, Header: raw.Header, ContentLength: int64(len(raw.Body))}
	if raw.Query != "" {
		r.URL = &url.URL{Path: "/", RawQuery: raw.Query}
	}
	return v.Verify(&r, raw.Body)
}

func (v *Verifier) service() string {
	if v.Service == "" {
		return "kms"
	}
	return v.Service
}

func (v *Verifier) checkScope(a *authorization) *kmsapi.Fault {
	switch {
	case !v.Regions(a.region):
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Credential should be scoped to a valid region.")
	case a.service != v.service():
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Credential should be scoped to correct service: '%s'.", v.service())
	case a.terminator != terminator:
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Credential should be scoped with a valid terminator: '%s'.", terminator)
	}
	return nil
}

func (v *Verifier) credential(a *authorization, now time.Time) (Credential, *kmsapi.Fault) {
	c, err := v.Credentials(a.accessKeyID, a.token, now)
	switch {
	case errors.Is(err, ErrExpired):
		return Credential{}, kmsapi.Errorf(kmsapi.ExpiredTokenException, "The security token included in the request is expired")
	case err != nil:
		return Credential{}, unrecognized()
	}
	return c, nil
}

func unrecognized() *kmsapi.Fault {
	return kmsapi.Errorf(kmsapi.UnrecognizedClientException, "The security token included in the request is invalid.")
}

// checkDate compares the request's time with this moment.
func (a *authorization) checkDate(now time.Time) *kmsapi.Fault {
	window := Skew
	if a.validFor != 0 {
		window = a.validFor
	}
	oldest, newest := now.Add(-window), now.Add(Skew)
	switch {
	case a.at.Before(oldest.Truncate(time.Second)):
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Signature expired: %s is now earlier than %s (%s - %s)", a.stamp, oldest.Format(basicTime), now.Format(basicTime), minutes(window))
	case a.at.After(newest):
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Signature not yet current: %s is still later than %s (%s + 5 min.)", a.stamp, newest.Format(basicTime), now.Format(basicTime))
	case a.date != a.stamp[:8]:
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '%s' != '%s', from '%s'.", shorten(a.date), a.stamp[:8], a.stamp)
	}
	return nil
}

// minutes writes a time as AWS does where it is whole minutes.
func minutes(d time.Duration) string {
	if d%time.Minute == 0 {
		return strconv.Itoa(int(d/time.Minute)) + " min."
	}
	return strconv.Itoa(int(d/time.Second)) + " sec."
}

// checkPayload compares the hash that a client may announce with that of the body. A body that no signature covers is
// refused in each of its forms: these services, unlike AWS's object store, have bodies that say what to do.
func (a *authorization) checkPayload(payload string) *kmsapi.Fault {
	switch {
	case a.payload == "UNSIGNED-PAYLOAD" || strings.HasPrefix(a.payload, "STREAMING-"):
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "Unsigned payloads are not supported.")
	case a.payload != "" && subtle.ConstantTimeCompare([]byte(a.payload), []byte(payload)) != 1:
		return mismatchedPayload()
	}
	return nil
}

func mismatchedPayload() *kmsapi.Fault {
	return kmsapi.Errorf(kmsapi.InvalidSignatureException, "The provided 'x-amz-content-sha256' header does not match what was computed.")
}
