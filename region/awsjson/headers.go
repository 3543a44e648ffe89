package awsjson

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Headers of Meridian's own. Node, Account (the caller's) and Session are answers'; Consistency is a request's and
// Session may be sent back in one.
const (
	NodeHeader        = "X-Meridian-Node"
	SessionHeader     = "X-Meridian-Session"
	AccountHeader     = "X-Meridian-Account"
	ConsistencyHeader = "X-Meridian-Consistency"
	RequestIDHeader   = "X-Amzn-Requestid"
)

// ContentType is the media type of requests and answers.
const ContentType = "application/x-amz-json-1.1"

// NewRequest is the request of a call as clients send it to an address, or to a URL, before it is signed. Headers alternate names and
// values; one without a value is left out.
func NewRequest(ctx context.Context, addr, operation string, input []byte, headers ...string) (*http.Request, error) {
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, addr+"/", bytes.NewReader(input))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", ContentType)
	r.Header.Set("X-Amz-Target", kmsapi.TargetPrefix+"."+operation)
	for i := 0; i < len(headers); i += 2 {
		if headers[i+1] != "" {
			r.Header.Set(headers[i], headers[i+1])
		}
	}
	return r, nil
}

// Bounds of headers, in bytes: of one that goes into the call, and of one that policies compare.
const (
	maxHeader   = 256
	maxCompared = 2048
)

// readHeaders takes the headers that steer a call, and those that policies may ask for.
func readHeaders(call *kmsapi.Call) error {
	for _, h := range [...]struct {
		name string
		most int
		into *string
	}{
		{"User-Agent", maxCompared, &call.UserAgent},
		{"X-Amz-Source-Arn", maxCompared, &call.SourceARN},
		{"X-Amz-Source-Account", maxCompared, &call.SourceAccount},
		{ConsistencyHeader, maxHeader, &call.Consistency},
		{SessionHeader, maxHeader, &call.Session},
	} {
		values := call.Raw.Header[h.name]
		if len(values) == 0 {
			continue
		}
		*h.into = values[0] // the record of a call that is refused names its agent, too
		if len(values) > 1 || len(values[0]) > h.most {
			return kmsapi.Errorf(kmsapi.ValidationException, "The header %s must be sent once and be no longer than %d bytes.", h.name, h.most)
		}
	}
	// Clients that are no AWS SDK may send anything here; it then just does not tie attempts together.
	if ids := call.Raw.Header["Amz-Sdk-Invocation-Id"]; len(ids) == 1 && isUUID(ids[0]) {
		call.InvocationID = ids[0]
	}
	return nil
}

func isUUID(s string) bool {
	if len(s) != 36 {
		return false
	}
	for i := range len(s) {
		switch c := s[i]; {
		case i == 8 || i == 13 || i == 18 || i == 23:
			if c != '-' {
				return false
			}
		case '0' <= c && c <= '9', 'a' <= c && c <= 'f', 'A' <= c && c <= 'F':
		default:
			return false
		}
	}
	return true
}

// header adds the headers of an answer to those that are there.
func (h *Handler) header(header http.Header, call *kmsapi.Call) http.Header {
	if header == nil {
		header = http.Header{}
	}
	maps.Copy(header, h.always)
	header[RequestIDHeader] = []string{call.RequestID}
	if account := call.Caller.Account; account != "" {
		header[AccountHeader] = []string{account}
	}
	for _, said := range call.Reply {
		header.Set(said.Name, said.Value)
	}
	return header
}
