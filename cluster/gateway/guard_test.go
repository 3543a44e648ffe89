package gateway

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// guardedPaths calls test with each way in which the gateway can pass on a request. seen returns the
// headers that were last passed on, or nil.
func guardedPaths(t *testing.T, test func(t *testing.T, h http.Handler, r *http.Request, seen func() http.Header)) {
	for _, path := range []struct {
		name, port, service string
		inProcess           bool
	}{
		{name: "shared port", service: "kms"},
		{name: "Region port", port: "eu-west-1", service: "kms"},
		{name: "in process", service: "kms", inProcess: true},
		{name: "STS", service: "sts"},
		{name: "other service", service: "s3"},
	} {
		t.Run(path.name, func(t *testing.T) {
			received := make(chan http.Header, 1)
			receive := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/_meridian/ready" {
					received <- r.Header.Clone()
				}
			})
			fakes := newTestGateway(t, "")
			config := Config{
				File: fakes.gateway.file, Dir: fakes.gateway.dir, Log: fakes.gateway.log,
				OtherServices: receive, LocalNodes: new(forward.LocalNodes),
			}
			if path.inProcess {
				config.LocalNodes.Register("eu-west-1/1", httpserver.New(httpserver.Config{Handler: receive}))
			} else {
				fakes.nodes["eu-west-1/1"].do = receive
			}
			g := New(config)
			node := g.pool("eu-west-1").nodes()[0]
			node.ready.Store(true)
			defer node.conns.Close()
			r := httptest.NewRequest(http.MethodPost, "http://localhost:4566/", http.NoBody)
			r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/eu-west-1/"+path.service+"/aws4_request")
			test(t, g.Handler(path.port), r, func() http.Header {
				select {
				case h := <-received:
					return h
				default:
					return nil
				}
			})
		})
	}
}

func TestInternalHeadersAreStripped(t *testing.T) {
	guardedPaths(t, func(t *testing.T, h http.Handler, r *http.Request, seen func() http.Header) {
		public := []string{"X-Meridian-Consistency", "X-Meridian-Explain", "X-Meridian-Session", "X-Meridian-Test-Id"}
		internal := []string{
			"X-Meridian-Request-Id", "X-Meridian-Source", "X-Meridian-Traceparent",
			"x-meridian-source",
		}
		for _, name := range slices.Concat(public, internal) {
			r.Header[name] = []string{"from the client"}
		}
		h.ServeHTTP(httptest.NewRecorder(), r)
		var passed []string
		for name, values := range seen() {
			if slices.Contains(values, "from the client") {
				passed = append(passed, name)
			} else if name != "Authorization" && name != "Content-Length" && !isInternalHeader(name) {
				t.Errorf("the gateway added %s, which a client could also send: add it to internalHeaders", name)
			}
		}
		slices.Sort(passed)
		if !slices.Equal(passed, public) {
			t.Errorf("client headers passed on: %q, want %q", passed, public)
		}
	})
}

func TestCrossSiteRequestsAreNotForwarded(t *testing.T) {
	const browser = "Mozilla/5.0"
	guardedPaths(t, func(t *testing.T, h http.Handler, r *http.Request, seen func() http.Header) {
		for _, tt := range []struct {
			site, referer, agent string
			forwarded            bool
		}{
			{forwarded: true},
			{site: "none", agent: browser, forwarded: true},
			{site: "same-origin", agent: browser, forwarded: true},
			{site: "cross-site"},
			{site: "same-site"},
			{referer: "http://localhost:4566/bucket/page.html", agent: browser, forwarded: true},
			{referer: "https://elsewhere.example/", agent: "Boto3", forwarded: true},
			{referer: "https://elsewhere.example/", agent: browser},
			{referer: "http://localhost:3000/", agent: browser},
		} {
			for _, method := range []string{http.MethodGet, http.MethodPost} {
				if method == http.MethodGet && strings.HasSuffix(t.Name(), "in_process") {
					continue // only POST requests take that path
				}
				r := r.Clone(t.Context())
				r.Method = method
				for name, value := range map[string]string{"Sec-Fetch-Site": tt.site, "Referer": tt.referer, "User-Agent": tt.agent} {
					if value != "" {
						r.Header.Set(name, value)
					}
				}
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if forwarded := seen() != nil; forwarded != tt.forwarded || (w.Code == http.StatusForbidden) == forwarded {
					t.Errorf("%s %+v: forwarded = %v, status %d", method, tt, forwarded, w.Code)
				}
			}
		}
	})
}

func TestLinkToOwnPageIsAllowed(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/_meridian/", nil)
	r.Header.Set("Sec-Fetch-Site", "cross-site")
	w := httptest.NewRecorder()
	newTestGateway(t, "").gateway.Handler("").ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
}
