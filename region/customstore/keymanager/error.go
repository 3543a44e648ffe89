package keymanager

import (
	"errors"
	"fmt"
)

// Kind classifies a Manager error, in enough detail to choose a KMS error or ConnectionErrorCode.
type Kind string

// InvalidCiphertext means that the ciphertext, context and key do not match. It is the only Kind
// shared by CloudHSM and external key stores.
const InvalidCiphertext Kind = "InvalidCiphertext"

// Error kinds for an external key manager and its XKS proxy.
const (
	Unreachable          Kind = "Unreachable"          // cannot connect to the proxy
	VPCServiceNotFound   Kind = "VPCServiceNotFound"   // the store's VPC endpoint service does not exist
	VPCServiceUnsuitable Kind = "VPCServiceUnsuitable" // the VPC endpoint service is in another Region
	InvalidTLS           Kind = "InvalidTLS"           // the TLS handshake or certificate verification failed
	TimedOut             Kind = "TimedOut"             // no complete response before the deadline
	// The response is malformed, or the proxy rejected a valid request.
	InvalidResponse      Kind = "InvalidResponse"
	AuthenticationFailed Kind = "AuthenticationFailed" // the proxy rejected the credential
	AccessDenied         Kind = "AccessDenied"         // the proxy's own authorization rules deny the request
	InvalidPath          Kind = "InvalidPath"          // the proxy does not serve the store's URI path
	Internal             Kind = "Internal"             // the proxy cannot communicate with its key manager
	Unsupported          Kind = "Unsupported"          // the proxy does not support the operation
	Throttled            Kind = "Throttled"            // the proxy is rate limiting requests
	DependencyTimedOut   Kind = "DependencyTimedOut"   // the proxy timed out waiting for its key manager
	Unavailable          Kind = "Unavailable"          // the proxy is up, but all its key managers are down
	KeyNotFound          Kind = "KeyNotFound"          // the external key does not exist
	KeyDisabled          Kind = "KeyDisabled"          // the external key is disabled
	KeyUnsuitable        Kind = "KeyUnsuitable"        // the external key has the wrong spec or usage
)

// Error kinds for a CloudHSM cluster.
const (
	ClusterNotFound  Kind = "ClusterNotFound"
	ClusterNotActive Kind = "ClusterNotActive" // the cluster has not been initialized with a certificate
	TooFewHSMs       Kind = "TooFewHSMs"       // too few active HSMs for the operation
	WrongTrustAnchor Kind = "WrongTrustAnchor" // the store's certificate does not match the cluster's
	WrongPassword    Kind = "WrongPassword"    // the kmsuser password is incorrect
	UserLockedOut    Kind = "UserLockedOut"    // too many failed logins
	UserLoggedIn     Kind = "UserLoggedIn"     // another client is logged in as kmsuser
	UserNotFound     Kind = "UserNotFound"     // the cluster has no kmsuser account
	KeyLost          Kind = "KeyLost"          // the key no longer exists in the cluster
	ClusterFailed    Kind = "ClusterFailed"    // the HSMs returned an unexpected error
)

// messages holds the error texts returned to KMS clients. Those for external key managers follow
// AWS's XKS proxy API specification.
var messages = map[Kind]string{
	InvalidCiphertext: "The external key store proxy rejected the request because the specified ciphertext or " +
		"encryption context is corrupted, missing, or otherwise invalid.",

	Internal: "The external key store proxy rejected the request because it cannot communicate with the " +
		"external key manager. Verify that the external key store proxy configuration is correct and that the " +
		"external key manager is available.",
	Unsupported: "The external key store proxy rejected the request because it does not support the requested " +
		"operation. If you see this error repeatedly, report it to your external key store proxy administrator.",
	KeyNotFound: "The external key associated with this KMS key in an external key store was not found in its " +
		"external key manager. If the external key ID associated with this KMS key is incorrect, " +
		"create a new KMS key with the correct external key ID.",

	Unreachable: "AWS KMS cannot communicate with the external key store proxy. This might be a transient " +
		"network issue. If you see this error repeatedly, verify that your external key store proxy is active and " +
		"is connected to the network, and that its endpoint URI is correct in your external key store.",
	VPCServiceUnsuitable: "The VPC endpoint service of the external key store is in another Region. " +
		"Use one in the Region of the key store.",
	VPCServiceNotFound: "There is no VPC endpoint service through which AWS KMS could reach the external key " +
		"store proxy. Verify its name and that it leads to the proxy.",
	InvalidTLS: "AWS KMS cannot establish a TLS connection to the external key store proxy. " +
		"Verify the TLS configuration, including its certificate.",
	TimedOut: "AWS KMS rejected the request because the external key store proxy did not respond in " +
		"time. Retry the request. If you see this error repeatedly, " +
		"report it to your external key store proxy administrator.",
	InvalidResponse: "AWS KMS cannot interpret the response from the external key store proxy. " +
		"If you see this error repeatedly, report it to your external key store proxy administrator.",
	AuthenticationFailed: "The external key store proxy rejected the request because it could not authenticate AWS " +
		"KMS. Verify the XKS proxy authentication credentials for your external key store and update if necessary.",
	AccessDenied: "The external key store proxy denied access to the operation. Verify that the user and " +
		"the external key are both authorized for this operation, and try the request again.",
	InvalidPath: "The external key store proxy rejected the request because of an invalid URI path. " +
		"Verify the URI path for your external key store and update if necessary.",
	Throttled: "The external key store proxy rejected the request due to a very high request rate. " +
		"Reduce the frequency of your calls using KMS keys in this external key store.",
	DependencyTimedOut: "The external key store proxy did not respond to the request in the time allotted. Retry " +
		"the request. If you see this error repeatedly, report it to your external key store proxy administrator.",
	Unavailable: "The external key store proxy cannot reach any of its external key managers. " +
		"Verify that at least one of them is active, and try the request again.",
	KeyDisabled: "The external key associated with this KMS key in an external key store is not enabled " +
		"in the external key manager. Enable the external key in the external key manager and retry the request.",
	KeyUnsuitable: "The external key associated with this KMS key in an external key store does not support " +
		"the requested operation. Enable the operation on the key in your external key manager, " +
		"and try the request again.",

	ClusterNotFound: "There is no CloudHSM cluster with this ID in this account and Region. " +
		"Verify the cluster ID, and try the request again.",
	ClusterNotActive: "The CloudHSM cluster is not active. Initialize and activate it, and try the request again.",
	TooFewHSMs: "The CloudHSM cluster has too few active HSMs. Connecting and cryptographic operations need " +
		"one active HSM; creating a custom key store or a KMS key needs two in different Availability Zones.",
	WrongTrustAnchor: "The trust anchor certificate is not the one with which the CloudHSM cluster was " +
		"initialized. Pass the content of its customerCA.crt.",
	WrongPassword: "The CloudHSM cluster does not accept the password of kmsuser. " +
		"Disconnect the custom key store, update it with the current password, and connect it again.",
	UserLockedOut: "The CloudHSM cluster locked kmsuser out after too many wrong passwords. Disconnect the " +
		"custom key store, set a new password in the cluster, update the store with it, and connect it again.",
	UserLoggedIn: "Another client is logged in to the CloudHSM cluster as kmsuser. " +
		"Disconnect the custom key store, end that session, and connect the store again.",
	KeyLost: "The key material of this KMS key is no longer in the CloudHSM cluster of its custom key " +
		"store. Restore the cluster from a backup that has it.",
	ClusterFailed: "The CloudHSM cluster did not carry out the request. If you see this error repeatedly, " +
		"verify the state of its HSMs.",
	UserNotFound: "The CloudHSM cluster has no user kmsuser. Disconnect the custom key store, create the user, " +
		"update the store with its password, and connect it again.",
}

// Message returns the error text shown to KMS clients.
func (k Kind) Message() string { return messages[k] }

// Error is the error type returned by a [Manager].
type Error struct {
	Kind Kind
	// Detail describes the cause for the server log, in at most a few hundred printable characters.
	// It may quote an untrusted proxy.
	Detail string
}

// Errorf returns an Error of the given kind with a formatted Detail.
func Errorf(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Detail: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return string(e.Kind) + ": " + e.Detail }

// KindOf returns the Kind of the [Error] in err's chain, or "" if there is none.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return ""
}
