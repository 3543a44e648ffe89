package stack

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
)

func TestRouter(t *testing.T) {
	server := func(name string) *url.URL {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/closed" {
				panic(http.ErrAbortHandler)
			}
			fmt.Fprint(w, name, " ", r.Host, " ", r.Header.Get(accountHeader))
		}))
		t.Cleanup(s.Close)
		return &url.URL{Scheme: "http", Host: s.Listener.Addr().String()}
	}
	router := httptest.NewServer(NewRouter(server("gateway"), server("backend"), nil))
	defer router.Close()
	for _, c := range []struct{ service, path, want string }{
		{"kms", "/", "gateway signed "},
		{"sts", "/", "gateway signed "},
		{"", "/_meridian/v1/rules", "gateway signed "},
		{"s3", "/_meridian", "backend signed 111122223333"},
		{"", "/public/object", "backend signed "},
		{"kms", "/closed", "no response"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, router.URL+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "signed"
		if c.service != "" {
			credential := "111122223333/20260101/us-east-1/" + c.service + "/aws4_request"
			req.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+credential+", SignedHeaders=host, Signature=0")
		}
		got := []byte("no response")
		if resp, err := router.Client().Do(req); err == nil {
			got, _ = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		if string(got) != c.want {
			t.Errorf("%s %s: got %q, want %q", c.service, c.path, got, c.want)
		}
	}
}
