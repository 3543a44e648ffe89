package stack

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// Service returns the name of the AWS service that r addresses, or "" if r does not identify one.
// It does not read the body or verify the signature.
func Service(r *http.Request) string {
	target, _, hasOperation := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	if target == "TrentService" {
		return "kms"
	}
	if service := sigv4.ScopeService(r); service != "" {
		return service
	}
	switch {
	case hasOperation && r.Header.Get("Authorization") == "": // such as Cognito's public operations
		return target
	case r.URL.Query().Has("AWSAccessKeyId"), strings.HasPrefix(r.Header.Get("Authorization"), "AWS "):
		return "s3" // Signature Version 2
	case strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data"):
		return "s3" // presigned POST
	}
	return ""
}

// Reject responds that Meridian does not provide the service that r addresses. Clients do not retry
// the error.
func Reject(w http.ResponseWriter, r *http.Request) {
	reject(w, r, "UnsupportedService", fmt.Sprintf("Meridian provides only kms and %s, not %.64s. "+
		"To use one endpoint for all services, run another emulator and pass --forward-to URL "+
		"to `meridian serve` (or set %s), `meridian explore` or `meridian chaos`.",
		sts.Service, Service(r), EnvVar))
}

// reject writes an error with status 400.
func reject(w http.ResponseWriter, r *http.Request, code, message string) {
	discardBody(r, httpserver.Stream(w, r))
	writeError(w, r, http.StatusBadRequest, code, message)
}

// discardBody reads the body of a request that is about to fail, unless the client waits for
// permission to send it. A client that is cut off during an upload would report a connection error and
// retry.
func discardBody(r *http.Request, body io.Reader) {
	if r.Header.Get("Expect") == "" {
		const maxDiscard = 64 << 20
		_, _ = io.CopyN(io.Discard, body, maxDiscard) // the response is the same after a read error
	}
}

// writeError writes an error in the wire protocol of the service that r addresses.
func writeError(w http.ResponseWriter, r *http.Request, status int, code, message string) {
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(message)) // a Builder cannot fail
	fields := "<Code>" + code + "</Code><Message>" + escaped.String() + "</Message>"
	object := map[string]string{"__type": code, "message": strings.ToValidUTF8(message, "?")}
	id, contentType := uuid.NewString(), "text/xml"
	var body []byte
	switch service := Service(r); {
	case r.Header.Get(protocolHeader) == cborProtocol:
		if service == taggingService { // whose model capitalizes the field, and CBOR clients follow the model
			object["Message"] = object["message"]
		}
		w.Header().Set(protocolHeader, cborProtocol)
		contentType, body = cborContentType, canonical.Marshal(object)
	case service == "s3" || service == "s3express" || service == "":
		body = fmt.Appendf(nil, "<Error>%s<RequestId>%s</RequestId></Error>", fields, id)
	case service == "ec2":
		const format = "<Response><Errors><Error>%s</Error></Errors><RequestID>%s</RequestID></Response>"
		body = fmt.Appendf(nil, format, fields, id)
	case service == "route53" || service == "cloudfront" || isQuery(r):
		const format = "<ErrorResponse><Error><Type>Sender</Type>%s</Error><RequestId>%s</RequestId></ErrorResponse>"
		body = fmt.Appendf(nil, format, fields, id)
	default: // the JSON and REST-JSON protocols
		w.Header().Set("X-Amzn-Errortype", code)
		contentType = "application/json"
		body, _ = json.Marshal(object) // a string map always encodes
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Amzn-Requestid", id)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}

// isQuery reports whether r uses the AWS query protocol.
func isQuery(r *http.Request) bool {
	isForm := strings.HasPrefix(r.Header.Get("Content-Type"), "application/x-www-form-urlencoded")
	return isForm || r.URL.Query().Has("Action")
}
