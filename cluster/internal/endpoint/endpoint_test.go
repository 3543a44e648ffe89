package endpoint_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

// transport adapts a function to http.RoundTripper.
type transport func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (tr transport) RoundTrip(r *http.Request) (*http.Response, error) { return tr(r) }

// stub returns an in-memory endpoint that sends the same response to every request.
func stub(status int, body string, headers ...string) endpoint.Endpoint {
	return endpoint.Endpoint{URL: "http://localhost:5000", HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
		h := http.Header{}
		for i := 0; i < len(headers); i += 2 {
			h.Set(headers[i], headers[i+1])
		}
		return &http.Response{StatusCode: status, Header: h, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
	})}}
}

func TestNonKMSServerIsDetected(t *testing.T) {
	for name, e := range map[string]endpoint.Endpoint{
		"a web page":          stub(200, "<html>Welcome</html>", "Content-Type", "text/html"),
		"a page not found":    stub(404, "404 page not found", "Content-Type", "text/plain"),
		"another API":         stub(200, `{"hello":"world"}`),
		"an error of another": stub(400, `{"error":"no"}`),
		"a list":              stub(200, `[1]`),
	} {
		if _, err := e.AvailableRegions(t.Context(), nil, 2); !errors.Is(err, endpoint.ErrNotKMS) {
			t.Errorf("%s: AvailableRegions returned %v, want ErrNotKMS", name, err)
		}
	}
}

func TestHangingEndpointTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := endpoint.Endpoint{URL: "http://localhost:5000", HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})}}
		if _, err := e.AvailableRegions(t.Context(), nil, 2); err == nil || !strings.Contains(err.Error(), "no response to ListKeys within 15s") {
			t.Error(err)
		}
	})
}

func TestErrorResponseFormats(t *testing.T) {
	for _, c := range []struct {
		e       endpoint.Endpoint
		want    string
		missing bool
	}{
		{stub(400, `{"__type":"NotFoundException","message":"gone"}`), "NotFoundException: gone", false},
		{stub(400, `{"__type":"com.amazonaws.kms#NotFoundException","Message":"gone"}`), "NotFoundException: gone", false},
		{stub(400, `{}`, "X-Amzn-Errortype", "NotFoundException:http://internal.amazon.com/"), "NotFoundException, without a message", false},
		{stub(400, `{"__type":"UnknownOperationException"}`), "UnknownOperationException, without a message", true},
		{stub(400, `{"__type":"InvalidAction","message":"Unknown action"}`), "InvalidAction: Unknown action", true},
		{stub(400, `{"__type":"UnsupportedOperation","message":"no"}`), "UnsupportedOperation: no", true},
		{stub(400, `{"__type":"UnsupportedOperationException","message":"no"}`), "UnsupportedOperationException: no", false},
		{stub(501, "not yet"), "HTTP 501 Not Implemented: not yet", true},
		{stub(500, "<html>"), "HTTP 500 Internal Server Error, without a message", false},
		{stub(200, ""), "accepted", false},
	} {
		a, err := c.e.Call(t.Context(), "us-east-1", "DescribeKey", map[string]any{})
		if err != nil || a.String() != c.want || a.Unimplemented() != c.missing {
			t.Errorf("%v, missing %t, %v; want %s", a, a.Unimplemented(), err, c.want)
		}
	}
}

// Only AWS URLs are rewritten for the request's Region, and the default access key is "test".
func TestRequestHostAndCredentials(t *testing.T) {
	for address, want := range map[string]string{
		"https://kms.us-east-1.amazonaws.com":     "kms.eu-west-1.amazonaws.com",
		"https://kms.cn-north-1.amazonaws.com.cn": "kms.eu-west-1.amazonaws.com.cn",
		"http://kms.us-east-1.example.com":        "kms.us-east-1.example.com",
		"http://localhost:4566":                   "localhost:4566",
	} {
		e := stub(200, "{}")
		next := e.HTTP.Transport
		e.URL, e.HTTP.Transport = address, transport(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host != want || !strings.Contains(r.Header.Get("Authorization"), "Credential=test/") {
				t.Errorf("request for %s went to %s with %s", address, r.URL.Host, r.Header.Get("Authorization"))
			}
			return next.RoundTrip(r)
		})
		if _, err := e.Call(t.Context(), "eu-west-1", "ListKeys", map[string]any{}); err != nil {
			t.Error(err)
		}
	}
	for _, address := range []string{"localhost:4566", "ftp://localhost", "http://localhost/kms", "http://a:b@localhost", "%"} {
		if endpoint.CheckURL(address) == nil {
			t.Errorf("CheckURL accepted %s", address)
		}
	}
}
