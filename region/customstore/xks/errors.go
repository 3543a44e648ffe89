package xks

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// ErrorName is the errorName field of an XKS error response.
type ErrorName string

// The error names that an XKS proxy may return.
const (
	ValidationException           ErrorName = "ValidationException"
	InvalidStateException         ErrorName = "InvalidStateException"
	InvalidCiphertextException    ErrorName = "InvalidCiphertextException"
	InvalidKeyUsageException      ErrorName = "InvalidKeyUsageException"
	AuthenticationFailedException ErrorName = "AuthenticationFailedException"
	AccessDeniedException         ErrorName = "AccessDeniedException"
	KeyNotFoundException          ErrorName = "KeyNotFoundException"
	InvalidURIPathException       ErrorName = "InvalidUriPathException"
	ThrottlingException           ErrorName = "ThrottlingException"
	UnsupportedOperationException ErrorName = "UnsupportedOperationException"
	DependencyTimeoutException    ErrorName = "DependencyTimeoutException"
	InternalException             ErrorName = "InternalException"
)

// errorsOf maps each XKS error name to its HTTP status and keymanager.Kind.
var errorsOf = map[ErrorName]struct {
	status int
	kind   keymanager.Kind
}{
	ValidationException:           {http.StatusBadRequest, keymanager.InvalidResponse},
	InvalidStateException:         {http.StatusBadRequest, keymanager.KeyDisabled},
	InvalidCiphertextException:    {http.StatusBadRequest, keymanager.InvalidCiphertext},
	InvalidKeyUsageException:      {http.StatusBadRequest, keymanager.KeyUnsuitable},
	AuthenticationFailedException: {http.StatusUnauthorized, keymanager.AuthenticationFailed},
	AccessDeniedException:         {http.StatusForbidden, keymanager.AccessDenied},
	KeyNotFoundException:          {http.StatusNotFound, keymanager.KeyNotFound},
	InvalidURIPathException:       {http.StatusNotFound, keymanager.InvalidPath},
	ThrottlingException:           {http.StatusTooManyRequests, keymanager.Throttled},
	UnsupportedOperationException: {http.StatusNotImplemented, keymanager.Unsupported},
	DependencyTimeoutException:    {http.StatusServiceUnavailable, keymanager.DependencyTimedOut},
	InternalException:             {http.StatusInternalServerError, keymanager.Internal},
}

// Status returns the error's HTTP status, or 0 for an unknown name.
func (n ErrorName) Status() int { return errorsOf[n].status }

// ErrorResponse is the body of an XKS error response.
type ErrorResponse struct {
	Name    ErrorName `json:"errorName"`
	Message string    `json:"errorMessage,omitempty"`
}

// readError converts a non-200 response to an error, classified by its errorName rather than its
// status.
func readError(status int, body []byte) error {
	var r ErrorResponse
	if err := Decode(body, &r); err != nil {
		return keymanager.Errorf(keymanager.InvalidResponse,
			"the proxy returned status %d without a valid XKS error: %v", status, err)
	}
	known, ok := errorsOf[r.Name]
	if !ok {
		return keymanager.Errorf(keymanager.InvalidResponse,
			"the proxy returned status %d and the unknown error %s", status, quote(string(r.Name)))
	}
	return keymanager.Errorf(known.kind, "the proxy returned %s: %s", r.Name, quote(r.Message))
}

// quote truncates and escapes untrusted text for logging.
func quote(text string) string {
	return fmt.Sprintf("%+q", strings.ToValidUTF8(truncate.Bytes(text, 200, "..."), "?"))
}
