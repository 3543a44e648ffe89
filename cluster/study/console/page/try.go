package page

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

const (
	maxResponseBytes = 64 << 10        // larger KMS responses are truncated
	maxRecords       = 50              // audit records per response
	auditTimeout     = 3 * time.Second // maximum wait for an audit record
)

// Try is a KMS request that the console signs and sends through the gateway, like an ordinary
// client.
type Try struct {
	Region    string          `json:"region"`
	Call      string          `json:"call"`
	Input     json.RawMessage `json:"input"`
	Account   string          `json:"account"` // send as this account's root unless Key is set
	AccessKey string          `json:"accessKey"`
	Secret    string          `json:"secret"`
}

// Exchange is the HTTP transcript of a [Try] request and its response.
type Exchange struct {
	Request   string          `json:"request"`
	Response  string          `json:"answer"`
	Status    int             `json:"status"`
	RequestID string          `json:"requestId"`
	Output    json.RawMessage `json:"output,omitempty"`
	Millis    float64         `json:"millis"`
}

// Send sends a signed request with do and returns the transcript of the request and response.
func Send(r *http.Request, do func(*http.Request) (*http.Response, error)) (*Exchange, error) {
	requestDump, err := httputil.DumpRequestOut(r, true)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	resp, err := do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	resp.Body = io.NopCloser(io.LimitReader(resp.Body, maxResponseBytes))
	responseDump, err := httputil.DumpResponse(resp, true)
	if err != nil {
		return nil, err
	}
	t := &Exchange{
		Request:   string(requestDump),
		Response:  string(responseDump),
		Status:    resp.StatusCode,
		RequestID: resp.Header.Get("X-Amzn-Requestid"),
		Millis:    float64(time.Since(start).Microseconds()) / 1000,
	}
	t.Output, err = io.ReadAll(resp.Body)
	if !json.Valid(t.Output) {
		t.Output = nil
	}
	return t, err
}

// AccessQuery asks a Region whether a principal is authorized for a request.
type AccessQuery struct {
	adminapi.Question
	Region string `json:"region"`
}

// records returns the newest audit log records, at most maxRecords, that match the filters in q: "key"
// (a KMS key), "failed" (only errors) and "request" (a request ID). With "request", it waits for that
// request's record, which may not be written yet.
func records(ctx context.Context, c Cluster, q url.Values) ([]json.RawMessage, error) {
	request := q.Get("request")
	key := q.Get("key")
	onlyFailed := q.Get("failed") == "1"
	awaitRequest := request != ""
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	found := []json.RawMessage{}
	err := c.Records(ctx, request, func(r *audit.Record) error {
		otherRequest := awaitRequest && r.Event.RequestID != request
		otherKey := key != "" && !r.Concerns(key)
		if otherRequest || otherKey || (onlyFailed && r.Event.ErrorCode == "") {
			return nil
		}
		found = append(found, json.RawMessage(r.Line))
		if len(found) > maxRecords {
			found = found[1:] // drop the oldest
		}
		if awaitRequest {
			return errFound // only an error stops c.Records
		}
		return nil
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return found, err
}

var errFound = errors.New("found")
