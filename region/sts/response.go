package sts

import (
	"encoding/xml"
	"net/http"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/sessions"
)

// namespace is the XML namespace of STS responses.
const namespace = "https://sts.amazonaws.com/doc/2011-06-15/"

// result is an operation's output, which can wrap itself in a response envelope.
type result interface{ envelope(requestID string) any }

// response is the XML envelope of a successful response.
type response[T any] struct {
	XMLName   xml.Name
	Result    T
	RequestID string `xml:"ResponseMetadata>RequestId"`
}

// newResponse wraps result in an envelope element named after the operation.
func newResponse[T any](operation, requestID string, result T) any {
	return response[T]{
		XMLName:   xml.Name{Space: namespace, Local: operation + "Response"},
		Result:    result,
		RequestID: requestID,
	}
}

type getCallerIdentity struct {
	XMLName xml.Name `xml:"GetCallerIdentityResult"`
	ARN     string   `xml:"Arn"`
	UserID  string   `xml:"UserId"`
	Account string
}

func (x *getCallerIdentity) envelope(id string) any { return newResponse("GetCallerIdentity", id, x) }

type getSessionToken struct {
	XMLName     xml.Name `xml:"GetSessionTokenResult"`
	Credentials credentials
}

func (x *getSessionToken) envelope(id string) any { return newResponse("GetSessionToken", id, x) }

type getFederationToken struct {
	XMLName       xml.Name `xml:"GetFederationTokenResult"`
	Credentials   credentials
	FederatedUser struct {
		ARN string `xml:"Arn"`
		ID  string `xml:"FederatedUserId"`
	}
	PackedPolicySize *int `xml:",omitempty"`
}

func (x *getFederationToken) envelope(id string) any { return newResponse("GetFederationToken", id, x) }

type assumeRole struct {
	XMLName         xml.Name `xml:"AssumeRoleResult"`
	SourceIdentity  string   `xml:",omitempty"`
	AssumedRoleUser struct {
		ARN string `xml:"Arn"`
		ID  string `xml:"AssumedRoleId"`
	}
	Credentials      credentials
	PackedPolicySize *int `xml:",omitempty"`
}

func (x *assumeRole) envelope(id string) any { return newResponse("AssumeRole", id, x) }

// credentials holds session credentials in plaintext. It must be used only in responses.
type credentials struct {
	AccessKeyID     string `xml:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string
	Expiration      string
}

func revealCredentials(s sessions.Issued) credentials {
	return credentials{s.AccessKeyID, s.Secret.Reveal(), s.Token, s.Expires.Format(time.RFC3339)}
}

// errorResponse is the XML envelope of an error.
type errorResponse struct {
	XMLName   xml.Name `xml:"https://sts.amazonaws.com/doc/2011-06-15/ ErrorResponse"`
	Type      string   `xml:"Error>Type"`
	Code      string   `xml:"Error>Code"`
	Message   string   `xml:"Error>Message"`
	RequestID string   `xml:"RequestId"`
}

// WriteError writes an API error in the STS XML format, translating KMS error codes.
func WriteError(w http.ResponseWriter, requestID string, f *kmsapi.Error) {
	f = toSTSError(f)
	out := errorResponse{Type: "Sender", Code: f.Code, Message: f.Message, RequestID: requestID}
	if f.StatusCode() >= http.StatusInternalServerError {
		out.Type = "Receiver"
	}
	write(w, requestID, f.StatusCode(), out)
}

// toSTSError maps a KMS error code and HTTP status to their STS equivalents.
func toSTSError(f *kmsapi.Error) *kmsapi.Error {
	code, status := f.Code, f.Status
	switch f.Code {
	case kmsapi.InvalidSignatureException:
		code, status = "SignatureDoesNotMatch", http.StatusForbidden
	case kmsapi.IncompleteSignatureException:
		code, status = "IncompleteSignature", http.StatusBadRequest
	case kmsapi.MissingAuthenticationTokenException:
		code, status = "MissingAuthenticationToken", http.StatusForbidden
	case kmsapi.UnrecognizedClientException:
		code, status = "InvalidClientTokenId", http.StatusForbidden
	case kmsapi.ExpiredTokenException:
		if status == 0 { // an expired web identity token has an explicit status and keeps this code
			code, status = "ExpiredToken", http.StatusForbidden
		}
	case kmsapi.KMSInternalException:
		code, status = "InternalFailure", http.StatusInternalServerError
	case identity.AccessDenied:
		status = http.StatusForbidden
	}
	return &kmsapi.Error{Code: code, Message: f.Message, Status: status}
}

// write sends v as an XML response.
func write(w http.ResponseWriter, requestID string, status int, v any) {
	body, err := xml.Marshal(v)
	if err != nil {
		body, status = nil, http.StatusInternalServerError
	}
	header := w.Header()
	header.Set("Content-Type", "text/xml")
	header.Set("X-Amzn-Requestid", requestID)
	header.Set("Cache-Control", "no-store")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
