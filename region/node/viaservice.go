package node

import (
	"crypto/sha256"
	"errors"
	"net/http"
	"net/url"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// requestVerifier authenticates the KMS requests of clients, and those that the gateway makes as an
// AWS service.
type requestVerifier struct {
	*sigv4.Verifier
	region string
}

// VerifyVia resolves the credentials of a request that an AWS service, such as S3, makes for a caller.
// There is no signature to check, because the service does not have the caller's secret. With
// via.AsService, the principal is the service itself, in the caller's account.
func (v requestVerifier) VerifyVia(raw kmsapi.Raw, via inject.Via) (sigv4.Signed, *kmsapi.Error) {
	accessKey := sigv4.ScopeAccessKey(&http.Request{URL: new(url.URL), Header: raw.Header})
	credential, err := v.Credentials(accessKey, http.Header(raw.Header).Get("X-Amz-Security-Token"), v.Now())
	switch {
	case errors.Is(err, sigv4.ErrExpired):
		return sigv4.Signed{}, kmsapi.Errorf(kmsapi.ExpiredTokenException,
			"The security token included in the request is expired")
	case err != nil:
		return sigv4.Signed{}, kmsapi.Errorf(kmsapi.UnrecognizedClientException,
			"The security token included in the request is invalid.")
	}
	signed := sigv4.Signed{
		Caller:   credential.Principal,
		Identity: credential.Identity,
		Region:   v.region,
		BodyHash: sha256.Sum256(raw.Body),
	}
	if via.AsService {
		name := via.Service + "." + v.region + ".amazonaws.com"
		service := &identity.Caller{
			Attrs: policy.Principal{
				Kind: policy.Service, Account: credential.Principal.Account, ARN: name, UserID: name, Service: name,
			},
		}
		signed.Caller, signed.Identity = service.Principal(), service
	}
	return signed, nil
}
