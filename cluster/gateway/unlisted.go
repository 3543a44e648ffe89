package gateway

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// UnlistedFailures returns the latest failed requests that [Gateway.Calls] omits.
func (g *Gateway) UnlistedFailures() *rules.UnlistedFailures { return &g.unlisted }

// logSTSFailure notes a request if resp is an error of STS, which can be in XML or JSON.
func (g *Gateway) logSTSFailure(e *exchange, resp response) {
	if resp.Status < http.StatusBadRequest {
		return
	}
	var body struct{ Error kmsapi.Error }
	if err := xml.Unmarshal(resp.Body, &body); err != nil {
		_ = json.Unmarshal(resp.Body, &body) // any other body leaves the code empty
	}
	apiErr := cmp.Or(kmsapi.ParseError(resp.Status, resp.Body), &body.Error) // the gateway's own have KMS's format

	// Other messages may quote secrets of the request, which only the audit log can redact.
	quotesNoSecret := []string{
		"ExpiredToken", "InternalFailure", "InvalidClientTokenId", "InvalidIdentityToken", "MissingAuthenticationToken",
		"SignatureDoesNotMatch", kmsapi.ExpiredTokenException, kmsapi.KMSInternalException,
	}
	if !slices.Contains(quotesNoSecret, apiErr.Code) {
		apiErr.Message = ""
	}
	g.logUnlisted(e, resp, apiErr)
}

// logUnknownOperation notes a request that names no operation.
func (g *Gateway) logUnknownOperation(e *exchange, resp response) {
	if apiErr := kmsapi.ParseError(resp.Status, resp.Body); apiErr != nil {
		g.logUnlisted(e, resp, &kmsapi.Error{Code: apiErr.Code})
	}
}

// logUnlisted notes a failure that the request log omits, unless the request is a browser's for a page or an icon.
func (g *Gateway) logUnlisted(e *exchange, resp response, apiErr *kmsapi.Error) {
	if e.r.Method != http.MethodPost && e.Operation != rules.STS {
		return
	}
	region, operation := e.signedRegion, cmp.Or(e.Operation, "An unknown operation")
	if e.pool != nil {
		region = e.pool.region
	}
	if e.forSTS {
		operation = rules.STS
	}
	call := rules.Call{ // Sprintf also copies what points into the request
		Time:      e.start.UTC(),
		Region:    fmt.Sprintf("%.64s", region),
		AccessKey: fmt.Sprintf("%.128s", e.LoggedAccessKey()),
		Operation: operation,
		Status:    resp.Status,
		Error:     apiErr.Code,
		Message:   fmt.Sprintf("%.500s", apiErr.Message),
		RequestID: strings.Clone(resp.Header.Get(awsjson.RequestIDHeader)),
		LatencyMs: float64(time.Since(e.start).Microseconds()) / 1000,
	}
	g.unlisted.Append(call, g.calls.Last())
}
