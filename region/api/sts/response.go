package sts

import (
	"encoding/json"
	"encoding/xml"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sessions"
)

// namespace is the XML namespace of STS responses.
const namespace = "https://sts.amazonaws.com/doc/2011-06-15/"

// result is an operation's output: a struct whose XMLName is the operation's name and "Result".
type result any

type getCallerIdentity struct {
	XMLName xml.Name `xml:"GetCallerIdentityResult" json:"-"`
	ARN     string   `xml:"Arn" json:"Arn"`
	UserID  string   `xml:"UserId" json:"UserId"`
	Account string
}

type getSessionToken struct {
	XMLName     xml.Name `xml:"GetSessionTokenResult" json:"-"`
	Credentials credentials
	tokenSize
}

type getFederationToken struct {
	XMLName       xml.Name `xml:"GetFederationTokenResult" json:"-"`
	Credentials   credentials
	FederatedUser struct {
		ARN string `xml:"Arn" json:"Arn"`
		ID  string `xml:"FederatedUserId" json:"FederatedUserId"`
	}
	PackedPolicySize *int `xml:",omitempty"`
	tokenSize
}

type assumeRole struct {
	XMLName          xml.Name `xml:"AssumeRoleResult" json:"-"`
	SourceIdentity   string   `xml:",omitempty" json:",omitempty"`
	AssumedRoleUser  assumedRoleUser
	Credentials      credentials
	PackedPolicySize *int `xml:",omitempty"`
	tokenSize
}

type assumedRoleUser struct {
	ARN string `xml:"Arn" json:"Arn"`
	ID  string `xml:"AssumedRoleId" json:"AssumedRoleId"`
}

// credentials holds session credentials in plaintext. It must be used only in responses.
type credentials struct {
	AccessKeyID     string `xml:"AccessKeyId" json:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string
	Expiration      string `json:"-"`
	// ExpirationSeconds replaces Expiration in JSON, in which AWS gives a Unix time.
	ExpirationSeconds int64 `xml:"-" json:"Expiration"`
}

func revealCredentials(s sessions.Issued) credentials {
	return credentials{s.AccessKeyID, s.Secret.Reveal(), s.Token, s.Expires.Format(time.RFC3339), s.Expires.Unix()}
}

// tokenSize is part of every response that has credentials.
type tokenSize struct {
	SessionTokenUtilization int // percentage of the largest size
	SessionTokenSize        int // in bytes
}

func sizeOf(s sessions.Issued) tokenSize {
	const maxTokenBytes = 4 * identity.MaxSessionBytes / 3 // in base64
	return tokenSize{SessionTokenUtilization: max(1, 100*len(s.Token)/maxTokenBytes), SessionTokenSize: len(s.Token)}
}

// writeResult sends the response to a successful request.
func writeResult(w http.ResponseWriter, r *http.Request, requestID, operation string, out result) {
	var envelope any = struct {
		XMLName   xml.Name
		Result    result
		RequestID string `xml:"ResponseMetadata>RequestId"`
	}{xml.Name{Space: namespace, Local: operation + "Response"}, out, requestID}
	if wantsJSON(r) {
		envelope = map[string]any{operation + "Response": map[string]any{
			operation + "Result": out,
			"ResponseMetadata":   map[string]string{"RequestId": requestID},
		}}
	}
	write(w, r, requestID, http.StatusOK, envelope)
}

// wantsJSON reports whether JSON is the first media type that r accepts. The AWS SDKs expect XML.
func wantsJSON(r *http.Request) bool {
	first, _, _ := strings.Cut(r.Header.Get("Accept"), ",")
	mediaType, _, _ := mime.ParseMediaType(first)
	return mediaType == "application/json"
}

// errorResponse is the envelope of an error.
type errorResponse struct {
	XMLName   xml.Name `xml:"https://sts.amazonaws.com/doc/2011-06-15/ ErrorResponse" json:"-"`
	Error     struct{ Type, Code, Message string }
	RequestID string `xml:"RequestId" json:"RequestId"`
}

// WriteError writes an API error in the STS format, translating KMS error codes. It writes JSON if r asks for it.
func WriteError(w http.ResponseWriter, r *http.Request, requestID string, err *kmsapi.Error) {
	err = toSTSError(err)
	out := errorResponse{RequestID: requestID}
	out.Error.Type = "Sender"
	out.Error.Code, out.Error.Message = err.Code, err.Message
	if err.StatusCode() >= http.StatusInternalServerError {
		out.Error.Type = "Receiver"
	}
	write(w, r, requestID, err.StatusCode(), out)
}

// toSTSError maps a KMS error code and HTTP status to their STS equivalents.
func toSTSError(err *kmsapi.Error) *kmsapi.Error {
	code, status := err.Code, err.Status
	switch err.Code {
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
	return &kmsapi.Error{Code: code, Message: err.Message, Status: status, Denial: err.Denial}
}

// write sends v in the format that r asks for.
func write(w http.ResponseWriter, r *http.Request, requestID string, status int, v any) {
	marshal, contentType := xml.Marshal, "text/xml"
	if wantsJSON(r) {
		marshal, contentType = json.Marshal, "application/json"
	}
	body, err := marshal(v)
	if err != nil {
		body, status = nil, http.StatusInternalServerError
	}
	header := w.Header()
	header.Set("Content-Type", contentType)
	header.Set("X-Amzn-Requestid", requestID)
	header.Set("Cache-Control", "no-store")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
