// Package endpoint is a schemaless client for any server that implements the AWS KMS API: an
// emulator, Meridian or AWS itself.
//
// Errors distinguish an unreachable server, a timeout and a server that is not KMS. Requests are
// signed with the dummy access key "test" unless the caller sets [Endpoint.Key]. The package starts
// no goroutine.
//
// [NewSigned] builds a signed request for callers that send it themselves. It is here and not in
// package client, so that a client of any KMS does not import Meridian's storage.
package endpoint

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// Timeout and response size limit of one HTTP request.
const (
	requestTimeout   = 15 * time.Second
	maxResponseBytes = 4 << 20
)

// Endpoint is a client for one server that implements the KMS API.
type Endpoint struct {
	URL  string                  // an AWS URL is rewritten for each request's Region
	Key  aws.CredentialsProvider // nil uses the dummy access key "test"
	HTTP *http.Client            // nil uses a client that ignores redirects
	// OnResponse, if set, is called after each KMS response with its error code, or "" on success.
	OnResponse func(operation, code string)
	// Retries is how often a Describe, Get or List request is repeated after throttling, a server
	// error or a broken connection. Other operations are never repeated, because the first attempt
	// may have taken effect. With zero, the caller sees every response.
	Retries int
}

// Response is a decoded KMS response, either a result or an API error.
type Response struct {
	Status  int
	Code    string // error code; empty on success
	Message string // error message, if any
	Output  any
	Node    string // the Meridian node that responded; empty for any other server
}

// String returns the error code and message, or "accepted" on success.
func (r Response) String() string {
	switch {
	case r.Code == "":
		return "accepted"
	case r.Message == "":
		return r.Code + ", without a message"
	}
	return r.Code + ": " + r.Message
}

// Unimplemented reports whether the response means that the endpoint does not implement the operation.
func (r Response) Unimplemented() bool {
	if r.Status == http.StatusNotImplemented {
		return true
	}
	if strings.Contains(r.Code, "UnknownOperation") || strings.Contains(r.Code, "NotImplemented") {
		return true
	}
	// MiniStack's and floci's codes. KMS's own UnsupportedOperationException is about a key, not an operation.
	if r.Code == "InvalidAction" || r.Code == "UnsupportedOperation" {
		return true
	}
	notImplemented := regexp.MustCompile(`(?i)not (yet )?(been )?implemented`)
	return r.Status != http.StatusBadRequest && notImplemented.MatchString(r.Message)
}

// CheckURL returns an error unless text is an HTTP or HTTPS URL without a path, query or user.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return fmt.Errorf("invalid endpoint %.80q: expected a URL such as http://localhost:4566 or "+
			"https://kms.us-east-1.amazonaws.com", text)
	}
	if strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return fmt.Errorf("invalid endpoint %.80q: use only a scheme, a host and a port", text)
	}
	return nil
}

// IsLocal reports whether the endpoint's host is localhost or a loopback address.
func (e Endpoint) IsLocal() bool {
	u, err := url.Parse(e.URL)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// NewHTTPClient returns a client for [Endpoint.HTTP]. It does not follow redirects, because a SigV4 signature covers
// the host.
func NewHTTPClient(transport http.RoundTripper) *http.Client {
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: transport, CheckRedirect: noRedirect}
}

var noRedirectClient = NewHTTPClient(nil)

// ErrNotKMS means that the server responded, but not with the KMS protocol.
var ErrNotKMS = errors.New("the server does not implement the KMS API")

// send makes one attempt at a signed KMS request. An API error is returned in the Response; the error is for
// other failures, such as a missing response or one that is not from KMS.
func (e Endpoint) send(ctx context.Context, region, operation string, input any) (a Response, err error) {
	body, err := json.Marshal(input)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	const defaultAccount = ""
	key := DevelopmentKey(defaultAccount) // the dummy access key "test"
	if e.Key != nil {
		if key, err = e.Key.Retrieve(ctx); err != nil {
			return a, fmt.Errorf("cannot load AWS credentials: %w", err)
		}
	}
	r, err := NewSigned(ctx, e.url(region), region, operation, body, key)
	if err != nil {
		return a, err
	}
	resp, err := cmp.Or(e.HTTP, noRedirectClient).Do(r)
	if err != nil {
		var wrapped *url.Error
		if errors.As(err, &wrapped) { // shorten the message by dropping the HTTP method and URL
			err = wrapped.Err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = timeoutError{operation}
		}
		return a, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return a, err
	}
	a, err = parseResponse(resp, text)
	if err == nil && e.OnResponse != nil { // an optional observer of all KMS responses
		e.OnResponse(operation, a.Code)
	}
	return a, err
}

// parseResponse decodes a KMS response. The error code comes from the body's __type field or from
// the X-Amzn-ErrorType header. It returns ErrNotKMS for a response that is neither JSON with status 200,
// nor an error with a code, nor a server error.
func parseResponse(resp *http.Response, text []byte) (Response, error) {
	a := Response{Status: resp.StatusCode, Node: resp.Header.Get(awsjson.NodeHeader)}
	text = bytes.TrimSpace(text)
	err := json.Unmarshal(text, &a.Output)
	if a.Status == http.StatusOK && (err == nil || len(text) == 0) {
		return a, nil
	}
	fields, _ := a.Output.(map[string]any)
	code, _ := fields["__type"].(string)
	code = cmp.Or(code, resp.Header.Get("X-Amzn-ErrorType"))
	code, _, _ = strings.Cut(code, ":") // the full form is NAMESPACE#CODE:URL
	a.Code = code[strings.LastIndex(code, "#")+1:]
	for _, name := range []string{"message", "Message"} {
		if message, ok := fields[name].(string); ok && a.Message == "" {
			a.Message = message
		}
	}
	if a.Code == "" && a.Status >= 500 { // for example, an emulator's unhandled exception
		a.Code = fmt.Sprintf("HTTP %d %s", a.Status, http.StatusText(a.Status))
		isMarkup := bytes.HasPrefix(text, []byte("<")) // an HTML error page would be unreadable as a message
		if !isMarkup {
			const maxMessageBytes = 200
			a.Message = string(text[:min(len(text), maxMessageBytes)])
		}
	}
	malformedSuccess := a.Status == http.StatusOK // a well-formed one has returned above
	if a.Code == "" || malformedSuccess {
		contentType := cmp.Or(resp.Header.Get("Content-Type"), "no Content-Type")
		return a, fmt.Errorf("%w: HTTP %d, %s", ErrNotKMS, a.Status, contentType)
	}
	return a, nil
}

// AvailableRegions probes the named Regions with ListKeys and returns those that succeed, up to
// limit. If names is empty, it probes the default Regions of the endpoint's partition.
func (e Endpoint) AvailableRegions(ctx context.Context, names []string, limit int) (available []string, err error) {
	available, _, err = e.ProbeRegions(ctx, names, limit)
	return available, err
}

// ClusterRegions returns the Regions that a Meridian server runs, or nil if the endpoint is another kind of server.
func (e Endpoint) ClusterRegions(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(e.URL, "/")+"/_meridian/", nil)
	if err != nil {
		return nil, err
	}
	resp, err := cmp.Or(e.HTTP, noRedirectClient).Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var overview struct{ Regions []struct{ Region string } }
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&overview) // others respond with anything
	for _, region := range overview.Regions {
		names = append(names, region.Region)
	}
	return names, e.CheckRegions(names)
}

// ProbeRegions is like [Endpoint.AvailableRegions], and also returns the last response of each Region that failed and
// may have keys: one of names, or a default Region that responded only with server errors or throttling.
func (e Endpoint) ProbeRegions(
	ctx context.Context, names []string, limit int,
) (available []string, failing []*APIError, err error) {
	guessed := len(names) == 0
	if guessed {
		names = e.defaultRegions()
	}
	for _, name := range names {
		a, failed := e.Call(ctx, name, "ListKeys", map[string]any{"Limit": 1})
		switch _, lists := jsonpath.At(a.Output, "Keys"); {
		case failed != nil:
			return nil, nil, failed
		case a.Code != "":
			err = fmt.Errorf("ListKeys failed in %s: %s", name, a)
			if !guessed || transient(a, nil) {
				failing = append(failing, &APIError{"ListKeys", name, a})
			}
		case !lists:
			return nil, nil, ErrNotKMS
		default:
			available = append(available, name)
		}
		if len(available) == limit {
			break
		}
	}
	if len(available) > 0 {
		err = nil
	}
	return available, failing, err
}

// maxPages stops pagination at a server that never returns a last page.
const maxPages = 10_000

// APIError is an error response to a request.
type APIError struct {
	Operation, Region string
	Response          Response
}

// Error implements error.
func (e *APIError) Error() string {
	return fmt.Sprintf("%s in %s: %s", e.Operation, e.Region, e.Response)
}

// List calls do for each item on every page of a list. The list is empty if the endpoint lacks the
// operation. Any other error response is returned as an [*APIError].
func (e Endpoint) List(
	ctx context.Context, region, operation string, input map[string]any, field string, do func(item any) error,
) error {
	input = maps.Clone(input)
	for range maxPages {
		a, err := e.Call(ctx, region, operation, input)
		if err != nil || a.Unimplemented() {
			return err
		}
		if a.Code != "" {
			return &APIError{operation, region, a}
		}
		items, _ := jsonpath.At(a.Output, field)
		list, ok := items.([]any)
		if !ok {
			return fmt.Errorf("%s in %s: %w: the response has no list %s", operation, region, ErrNotKMS, field)
		}
		for _, item := range list {
			if err := do(item); err != nil {
				return err
			}
		}
		next := Text(a.Output, "NextMarker")
		if next == "" {
			return nil
		}
		input["Marker"] = next
	}
	return fmt.Errorf("%s in %s returned too many pages", operation, region)
}

// Text returns the string at a dotted path in a decoded response, or "" if there is none.
func Text(v any, path string) string {
	found, _ := jsonpath.At(v, path)
	text, _ := found.(string)
	return text
}
