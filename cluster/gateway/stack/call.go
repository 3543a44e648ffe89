package stack

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// A call is one client request on its way to the backend.
type call struct {
	*Proxy
	r         *http.Request
	caller    Credentials
	service   string
	region    string
	operation string // empty if it is unknown or of no interest
	// callerAccount is the account of caller. account is the backend's account that serves the
	// request; the two differ if the request names another account's resource.
	callerAccount, account string

	form url.Values // the parameters of a Query request, if they were read
	in   object     // the body of a JSON request, if it was read

	fromCBOR       bool // the request was translated from CBOR to JSON
	hasLargeDecode bool // the call holds Proxy.largeDecode

	// response, if not nil, is sent in place of forwarding the request.
	response object

	// after holds the steps that inspect or edit the backend's response, in order.
	after []func(*http.Response) error
}

func (p *Proxy) newCall(r *http.Request) *call {
	c := &call{
		Proxy:   p,
		r:       r,
		service: Service(r),
		region:  cmp.Or(sigv4.ScopeRegion(r), sts.GlobalRegion),
		caller: Credentials{
			AccessKey: sigv4.ScopeAccessKey(r),
			Token:     cmp.Or(r.Header.Get("X-Amz-Security-Token"), r.URL.Query().Get("X-Amz-Security-Token")),
		},
	}
	_, c.operation, _ = strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	if c.service == "" && !strings.HasPrefix(r.URL.Path, "/moto-api") { // only S3 serves anonymous requests for paths
		c.service = "s3"
	}
	if c.service == "s3" {
		c.operation = s3Operation(r)
	}
	return c
}

// identify sets the accounts of the request. It fails rather than guess, because a wrong guess would
// act on another account's resources.
func (c *call) identify() error {
	account, apiErr := c.kms.Account(c.r, c.caller)
	switch {
	case apiErr == nil:
		c.accounts.put(c.caller.AccessKey, account)
	case apiErr.StatusCode() >= http.StatusInternalServerError:
		var known bool
		if account, known = c.accounts.get(c.caller.AccessKey); !known {
			message := "The caller's account cannot be determined while KMS is down: " + apiErr.Message
			return &serviceError{http.StatusServiceUnavailable, "ServiceUnavailable", message}
		}
	case isPlaceholder(c.caller.AccessKey):
		c.accounts.put(c.caller.AccessKey, "")
	case c.service == "s3":
		return s3Error(apiErr)
	default:
		return &serviceError{http.StatusForbidden, apiErr.Code, apiErr.Message}
	}
	c.callerAccount = cmp.Or(account, sigv4.DevelopmentAccount)
	c.account = cmp.Or(c.r.Header.Get(accountHeader), c.callerAccount)
	return nil
}

// isPlaceholder reports whether an access key that KMS rejects is made up, like "foo" or the examples
// in AWS's documentation, and so belongs to the default account. One in the format of IAM or STS may
// be a deleted key or an expired session of any account.
func isPlaceholder(accessKey string) bool {
	issued := strings.HasPrefix(accessKey, "AKIA") || strings.HasPrefix(accessKey, "ASIA")
	return !issued || strings.HasSuffix(accessKey, "EXAMPLE")
}

// onResponse adds a step that reads the response's body, which must therefore not be compressed.
func (c *call) onResponse(step func(*http.Response) error) {
	c.r.Header.Del("Accept-Encoding")
	c.after = append(c.after, step)
}

// onSuccess is like onResponse for a JSON service, and skips error responses. If step returns true,
// the client gets the edited output.
func (c *call) onSuccess(step func(out object) (edited bool, err error)) {
	c.onResponse(func(resp *http.Response) error {
		if resp.StatusCode != http.StatusOK {
			return nil
		}
		_, out, err := c.readResponse(resp)
		if err != nil {
			return err
		}
		if out == nil { // a step may set fields
			out = object{}
		}
		edited, err := step(out)
		if edited && err == nil {
			replaceBody(resp, out.encode())
		}
		return err
	})
}

// readForm reads the parameters of a Query request, and sets c.operation to its action.
func (c *call) readForm() error {
	body, err := c.readRequest(formValueBytes)
	if err != nil {
		return err
	}
	c.form, _ = url.ParseQuery(string(body)) // the backend reports malformed parameters
	c.operation = cmp.Or(c.form.Get("Action"), c.r.URL.Query().Get("Action"))
	return nil
}

// readJSON reads the body of a JSON request. The backend reports a malformed one.
func (c *call) readJSON() error {
	body, err := c.readRequest(jsonValueBytes)
	if err != nil {
		return err
	}
	c.in = decodeObject(body)
	return nil
}

// arn returns the ARN of one of the service's resources in c's Region and account.
func (c *call) arn(resource string) string {
	return fmt.Sprintf("arn:%s:%s:%s:%s:%s", arn.PartitionOf(c.region), c.service, c.region, c.account, resource)
}

// Fields of an ARN.
const (
	arnRegion   = 3
	arnAccount  = 4
	arnResource = 5
)

// arnField returns one field of an ARN, or "" if name is not an ARN.
func arnField(name string, field int) string {
	fields := strings.SplitN(name, ":", 6)
	if len(fields) < 6 || fields[0] != "arn" {
		return ""
	}
	return fields[field]
}

// A serviceError is an API error that Meridian returns in place of the backend's response.
type serviceError struct {
	status        int
	code, message string
}

func (e *serviceError) Error() string { return e.code + ": " + e.message }

// An object is a JSON object whose unknown fields survive editing.
type object map[string]any

// decodeObject returns nil if body is not a JSON object.
func decodeObject(body []byte) (o object) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if d.Decode(&o) != nil {
		return nil
	}
	return o
}

func (o object) encode() []byte {
	body, _ := json.Marshal(o) // an object holds only JSON values
	return body
}

// text returns a field that is a string or a number.
func (o object) text(name string) string {
	switch v := o[name].(type) {
	case string:
		return v
	case json.Number:
		return v.String()
	}
	return ""
}

// objects returns a field that is an object or a list of objects.
func (o object) objects(name string) (list []object) {
	values, ok := o[name].([]any)
	if !ok {
		values = []any{o[name]}
	}
	for _, v := range values {
		if fields, ok := v.(map[string]any); ok {
			list = append(list, fields)
		}
	}
	return list
}
