// Package endpoint calls whatever speaks the API of KMS: an emulator, Meridian, or AWS.
//
// What does not answer, answers too late or is no KMS is told apart by errors. Nobody but AWS gets credentials that are worth something,
// unless the caller sets a Key. The package starts no goroutine.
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

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/scenario/language"
)

// Bounds of one call.
const (
	callTime  = 15 * time.Second
	maxAnswer = 4 << 20
)

// Endpoint is what speaks the API of KMS.
type Endpoint struct {
	URL  string                  // one of AWS's leads to all of AWS's Regions
	Key  aws.CredentialsProvider // nil: the access key test, which emulators take
	HTTP *http.Client            // nil: an ordinary one
	// Heard, if set, is told of every answer: the code of an error, or none.
	Heard func(operation, code string)
	// Retries is how often a Describe, Get or List request is repeated after throttling, a server
	// error or a broken connection. Other operations are never repeated, because the first attempt
	// may have taken effect. With zero, the caller sees every response.
	Retries int
}

// Answer is what an endpoint answered to a call.
type Answer struct {
	Status  int
	Code    string // of the error; empty: it worked
	Message string // of the error; empty: there is none
	Output  any
}

// String shows an error for people.
func (a Answer) String() string {
	switch {
	case a.Code == "":
		return "accepted"
	case a.Message == "":
		return a.Code + ", without a message"
	}
	return a.Code + ": " + a.Message
}

// Missing says whether the endpoint has no such operation.
func (a Answer) Missing() bool {
	return a.Status == http.StatusNotImplemented || strings.Contains(a.Code, "UnknownOperation") || strings.Contains(a.Code, "NotImplemented") ||
		a.Status != http.StatusBadRequest && regexp.MustCompile(`(?i)not (yet )?(been )?implemented`).MatchString(a.Message)
}

// CheckURL refuses what is no address of an endpoint.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return fmt.Errorf("%.80q is no address such as http://localhost:4566 or https://kms.us-east-1.amazonaws.com", text)
	}
	if strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return fmt.Errorf("%.80q has more than a scheme, a host and a port", text)
	}
	return nil
}

// Here says whether the endpoint is on this machine.
func (e Endpoint) Here() bool {
	u, err := url.Parse(e.URL)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// direct follows no redirection: a call is signed for one address.
var direct = http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// ErrNotKMS means that something answers, and not as KMS does.
var ErrNotKMS = errors.New("it does not answer as KMS does")

// send makes one attempt at a request.
func (e Endpoint) send(ctx context.Context, region, operation string, input any) (a Answer, err error) {
	body, err := json.Marshal(input)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	key := client.DevelopmentKey("")
	if e.Key != nil {
		if key, err = e.Key.Retrieve(ctx); err != nil {
			return a, fmt.Errorf("there are no credentials for it: %w", err)
		}
	}
	r, err := client.Signed(ctx, e.url(region), region, operation, body, key)
	if err != nil {
		return a, err
	}
	resp, err := cmp.Or(e.HTTP, &direct).Do(r)
	if err != nil {
		var wrapped *url.Error
		if errors.As(err, &wrapped) {
			err = wrapped.Err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = timeoutError{operation}
		}
		return a, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return a, err
	}
	if a, err = read(resp, text); err == nil && e.Heard != nil {
		e.Heard(operation, a.Code)
	}
	return a, err
}

// read reads an answer: an error has a code in its body, or in a header.
func read(resp *http.Response, text []byte) (Answer, error) {
	a := Answer{Status: resp.StatusCode}
	text = bytes.TrimSpace(text)
	err := json.Unmarshal(text, &a.Output)
	if a.Status == http.StatusOK && (err == nil || len(text) == 0) {
		return a, nil
	}
	members, _ := a.Output.(map[string]any)
	code, _ := members["__type"].(string)
	code = cmp.Or(code, resp.Header.Get("X-Amzn-ErrorType"))
	code, _, _ = strings.Cut(code, ":")
	a.Code = code[strings.LastIndex(code, "#")+1:]
	for _, name := range []string{"message", "Message"} {
		if said, ok := members[name].(string); ok && a.Message == "" {
			a.Message = said
		}
	}
	if a.Code == "" && a.Status >= 500 { // an emulator that stumbles
		a.Code = fmt.Sprintf("HTTP %d %s", a.Status, http.StatusText(a.Status))
		if !bytes.HasPrefix(text, []byte("<")) {
			a.Message = string(text[:min(len(text), 200)])
		}
	}
	if a.Code == "" || a.Status == http.StatusOK {
		return a, fmt.Errorf("%w: HTTP %d, %s", ErrNotKMS, a.Status, cmp.Or(resp.Header.Get("Content-Type"), "without a type"))
	}
	return a, nil
}

// Answering returns the Regions that answer, most of them at most: of those with names, or of the usual ones.
func (e Endpoint) Answering(ctx context.Context, names []string, most int) (answering []string, err error) {
	if len(names) == 0 {
		names = e.defaultRegions()
	}
	for _, name := range names {
		a, failed := e.Call(ctx, name, "ListKeys", map[string]any{"Limit": 1})
		switch _, lists := language.At(a.Output, "Keys"); {
		case failed != nil:
			return nil, failed
		case a.Code != "":
			err = fmt.Errorf("%s refuses ListKeys with %s", name, a)
		case !lists:
			return nil, ErrNotKMS
		default:
			answering = append(answering, name)
		}
		if len(answering) == most {
			break
		}
	}
	if len(answering) > 0 {
		err = nil
	}
	return answering, err
}

// maxPages bounds a list whose end never comes.
const maxPages = 10_000

// APIError is an error response to a request.
type APIError struct {
	Operation, Region string
	Answer            Answer
}

// Error implements error.
func (e *APIError) Error() string {
	return fmt.Sprintf("%s in %s: %s", e.Operation, e.Region, e.Answer)
}

// List calls do for each item on every page of a list. The list is empty if the endpoint lacks the
// operation. Any other error response is returned as an [*APIError].
func (e Endpoint) List(ctx context.Context, region, operation string, input map[string]any, members string, do func(item any) error) error {
	input = maps.Clone(input)
	for range maxPages {
		a, err := e.Call(ctx, region, operation, input)
		if err != nil || a.Missing() {
			return err
		}
		items, _ := language.At(a.Output, members)
		list, ok := items.([]any)
		if a.Code != "" {
			return &APIError{operation, region, a}
		}
		if !ok {
			return fmt.Errorf("%s in %s: %w: the response has no list %s", operation, region, ErrNotKMS, members)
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
	return fmt.Errorf("%s in %s has no end", operation, region)
}

// Text is a text in an answer; empty: there is none.
func Text(v any, path string) string {
	found, _ := language.At(v, path)
	text, _ := found.(string)
	return text
}
