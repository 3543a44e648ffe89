package kmsapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
)

// Error is a KMS API error that is returned to the client.
type Error struct {
	// Code is the error type, such as NotFoundException.
	Code string
	// Message is the human-readable description. It must never contain secrets.
	Message string
	// Status is the HTTP status code. If zero, it is derived from Code.
	Status int
	// Denial is set if policies caused the error. It is not sent to the client.
	Denial *Denial `json:"-"`
}

// Errorf returns an API error with the given code and a formatted message. Unlike fmt.Errorf, it
// does not wrap errors.
func Errorf(code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Error implements error.
func (err *Error) Error() string {
	if err.Message == "" {
		return err.Code
	}
	return err.Code + ": " + err.Message
}

// Common error codes that any operation may return. The service model does not list them.
const (
	AccessDeniedException               = "AccessDeniedException"
	ExpiredTokenException               = "ExpiredTokenException"
	IncompleteSignatureException        = "IncompleteSignatureException"
	InvalidSignatureException           = "InvalidSignatureException"
	MissingAuthenticationTokenException = "MissingAuthenticationTokenException"
	NotAuthorizedException              = "NotAuthorizedException"
	SerializationException              = "SerializationException"
	ThrottlingException                 = "ThrottlingException"
	UnknownOperationException           = "UnknownOperationException"
	UnrecognizedClientException         = "UnrecognizedClientException"
	ValidationException                 = "ValidationException"
)

// StatusCode returns the HTTP status of the error: by default 400 for client errors, and 5xx, which
// SDKs retry, for server errors.
func (err *Error) StatusCode() int {
	switch {
	case err.Status != 0:
		return err.Status
	case err.Code == DependencyTimeoutException:
		return 503
	case err.Retryable():
		return 500
	}
	return 400
}

// Retryable reports whether the service model marks the error code as a server error.
func (err *Error) Retryable() bool { return isServerError(err.Code) }

// errorBody is the JSON body of an error response.
type errorBody struct {
	Type    string `json:"__type"`
	Message string `json:"message,omitempty"`
	Capital string `json:"Message,omitempty"`
}

// Body encodes the error as AWS does: an empty message is omitted, <, > and & are not escaped, and
// AccessDeniedException and SerializationException capitalize the "Message" key.
func (err *Error) Body() []byte {
	body := errorBody{Type: err.Code, Message: err.Message}
	if err.Code == AccessDeniedException || err.Code == SerializationException {
		body = errorBody{Type: err.Code, Capital: err.Message}
	}
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	_ = e.Encode(body) // strings always encode
	return bytes.TrimSuffix(text.Bytes(), []byte("\n"))
}

// ParseError decodes an error response. It returns nil if the body has no error code.
func ParseError(status int, body []byte) *Error {
	var b errorBody
	if json.Unmarshal(body, &b) != nil || b.Type == "" {
		return nil
	}
	return &Error{Code: b.Type, Message: cmp.Or(b.Message, b.Capital), Status: status}
}
