package region

import (
	"cmp"
	"errors"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// managerErrorCodes maps key manager errors to AWS error codes, by operation:
//
//   - create: CreateCustomKeyStore, and UpdateCustomKeyStore if update is empty.
//   - connect: the store's ConnectionErrorCode.
//   - key: CreateKey.
//
// Cryptographic operations use cryptoError instead. The map is read-only.
var managerErrorCodes = map[keymanager.Kind]errorCodes{
	keymanager.Unreachable:        proxyUnreachable("XKS_PROXY_NOT_REACHABLE"),
	keymanager.Unavailable:        proxyUnreachable("XKS_PROXY_NOT_REACHABLE"),
	keymanager.Throttled:          proxyUnreachable("XKS_PROXY_NOT_REACHABLE"),
	keymanager.InvalidTLS:         proxyUnreachable("XKS_PROXY_INVALID_TLS_CONFIGURATION"),
	keymanager.TimedOut:           proxyUnreachable("XKS_PROXY_TIMED_OUT"),
	keymanager.DependencyTimedOut: proxyUnreachable("XKS_PROXY_TIMED_OUT"),
	keymanager.AccessDenied:       proxyMisconfigured("XKS_PROXY_ACCESS_DENIED"),
	keymanager.InvalidPath:        proxyMisconfigured("XKS_PROXY_INVALID_CONFIGURATION"),
	keymanager.InvalidResponse:    proxyInvalidResponse,
	keymanager.Internal:           proxyInvalidResponse,
	keymanager.Unsupported:        proxyInvalidResponse,
	keymanager.AuthenticationFailed: {
		create:  kmsapi.XksProxyIncorrectAuthenticationCredentialException,
		connect: "INVALID_CREDENTIALS",
	},
	keymanager.VPCServiceNotFound: {
		create:  kmsapi.XksProxyVpcEndpointServiceNotFoundException,
		connect: "XKS_VPC_ENDPOINT_SERVICE_NOT_FOUND",
	},
	keymanager.VPCServiceUnsuitable: {
		create:  kmsapi.XksProxyVpcEndpointServiceInvalidConfigurationException,
		connect: "XKS_VPC_ENDPOINT_SERVICE_INVALID_CONFIGURATION",
	},
	keymanager.KeyNotFound:   {key: kmsapi.XksKeyNotFoundException},
	keymanager.KeyDisabled:   {key: kmsapi.XksKeyInvalidConfigurationException},
	keymanager.KeyUnsuitable: {key: kmsapi.XksKeyInvalidConfigurationException},

	keymanager.ClusterNotFound: {create: kmsapi.CloudHsmClusterNotFoundException, connect: "CLUSTER_NOT_FOUND"},
	keymanager.ClusterNotActive: {
		create:  kmsapi.CloudHsmClusterNotActiveException,
		connect: "INSUFFICIENT_CLOUDHSM_HSMS",
	},
	keymanager.TooFewHSMs: {
		create:  kmsapi.CloudHsmClusterInvalidConfigurationException,
		connect: "INSUFFICIENT_CLOUDHSM_HSMS",
		key:     kmsapi.CloudHsmClusterInvalidConfigurationException,
	},
	keymanager.WrongTrustAnchor: {
		create:  kmsapi.IncorrectTrustAnchorException,
		update:  kmsapi.CloudHsmClusterNotRelatedException,
		connect: "CLUSTER_NOT_FOUND",
	},
	keymanager.WrongPassword: {connect: "INVALID_CREDENTIALS"},
	keymanager.UserLockedOut: {connect: "USER_LOCKED_OUT"},
	keymanager.UserLoggedIn:  {connect: "USER_LOGGED_IN"},
	keymanager.UserNotFound:  {connect: "USER_NOT_FOUND"},
}

type errorCodes struct{ create, update, connect, key string }

var proxyInvalidResponse = errorCodes{
	create:  kmsapi.XksProxyInvalidResponseException,
	connect: "XKS_PROXY_INVALID_RESPONSE",
}

func proxyUnreachable(connect string) errorCodes {
	return errorCodes{create: kmsapi.XksProxyUriUnreachableException, connect: connect}
}

func proxyMisconfigured(connect string) errorCodes {
	return errorCodes{create: kmsapi.XksProxyInvalidConfigurationException, connect: connect}
}

// storeError converts a key manager error to the API error for CreateCustomKeyStore,
// UpdateCustomKeyStore or CreateKey.
func storeError(operation string, err error) *kmsapi.Error {
	var apiErr *kmsapi.Error
	if errors.As(err, &apiErr) {
		return apiErr
	}
	kind := keymanager.KindOf(err)
	codes := managerErrorCodes[kind]
	code := codes.create
	switch {
	case operation == "CreateKey":
		code = cmp.Or(codes.key, kmsapi.CustomKeyStoreInvalidStateException)
	case operation == keymanager.UpdateStore && codes.update != "":
		code = codes.update
	}
	if code == "" {
		return kmsapi.Errorf(kmsapi.KMSInternalException,
			"The custom key store's key manager returned an unexpected response. Try again.")
	}
	return &kmsapi.Error{Code: code, Message: kind.Message()}
}

// connectionFailure converts a key manager error to a ConnectionErrorCode.
func connectionFailure(err error) string {
	if code := managerErrorCodes[keymanager.KindOf(err)].connect; code != "" {
		return code
	}
	return "INTERNAL_ERROR"
}

// unreachableError is the API error for a key manager that this node cannot reach. The request can
// be retried on the leader, which connected the store.
type unreachableError struct{ apiErr *kmsapi.Error }

func (e unreachableError) Error() string { return e.apiErr.Error() }

func (e unreachableError) Unwrap() error { return e.apiErr }

// cryptoError converts a key manager error to the API error for a cryptographic operation.
func cryptoError(err error) error {
	kind := keymanager.KindOf(err)
	apiErr := &kmsapi.Error{Code: kmsapi.KMSInvalidStateException, Message: kind.Message()}
	switch kind {
	case "":
		return err
	case keymanager.Unreachable:
		return unreachableError{apiErr}
	}
	return apiErr
}
