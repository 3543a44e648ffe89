package console

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// host is the Host header that a browser sends to the console.
const host = "localhost:4566"

// newConsole returns the console of a stopped two-Region cluster. Faults can be injected without
// running nodes.
func newConsole(t *testing.T) (http.Handler, *client.Client) {
	t.Helper()
	file := &layout.Cluster{Format: layout.Format, ID: "secret-cluster", Host: "127.0.0.1", Port: 4566}
	for i, name := range []string{"us-east-1", "eu-west-1"} {
		addr := "127.0.0.1:1"
		file.Regions = append(file.Regions, layout.Region{Name: name, Port: layout.RegionPort(4566, i+1), Nodes: []layout.Node{
			{Name: name + "/1", ID: name, KMS: addr, Internal: addr, NATS: addr},
		}})
	}
	dir := layout.Dir(t.TempDir())
	if err := layout.WriteCluster(dir, file); err != nil {
		t.Fatal(err)
	}
	c, err := client.Open(string(dir), t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	return httpserver.Guard(nil, New(t.Context(), dir, process.Program{})), c // same middleware as the gateway
}

// request builds a browser request. The headers alternate between names and values.
func request(method, host, path, body string, headers ...string) *http.Request {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Host = host
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

func serve(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const partitionAction = `{"do":"partition","at":["us-east-1","eu-west-1"]}`

// Same-origin requests can inject a partition, observe it and heal it.
func TestSameOriginRequests(t *testing.T) {
	h, c := newConsole(t)
	own := []string{CSRFHeader, "1", "Sec-Fetch-Site", "same-origin", "Origin", "http://" + host}
	if w := serve(h, request("POST", host, Path+"act", partitionAction, own...)); w.Code != 200 {
		t.Fatalf("cut: %d %s", w.Code, w.Body)
	}
	if faults, err := c.Faults(); err != nil || len(faults) != 1 || faults[0].A != "us-east-1" {
		t.Errorf("active faults: %v, %v", faults, err)
	}
	// A poll returns as soon as any part has changed, so continue until the status arrives.
	var updates map[string]page.Update
	for marks := (url.Values{}); updates["status"].Mark == ""; {
		w := serve(h, request("GET", host, Path+"live?"+marks.Encode(), "", own...))
		if err := json.Unmarshal(w.Body.Bytes(), &updates); err != nil || w.Code != http.StatusOK {
			t.Fatalf("updates: %v %d %s", err, w.Code, w.Body)
		}
		for part, update := range updates {
			marks.Set(part, update.Mark)
		}
	}
	if status := updates["status"]; !strings.Contains(string(status.Value), `"kind":"partition"`) {
		t.Errorf("status: %s %s", status.Value, status.Error)
	}
	if w := serve(h, request("POST", host, Path+"act", `{"do":"heal","at":[]}`, own...)); w.Code != 200 {
		t.Errorf("heal: %d %s", w.Code, w.Body)
	}
	if faults, _ := c.Faults(); len(faults) > 0 {
		t.Errorf("active faults after heal: %v", faults)
	}
}

// Requests that a cross-origin page can trigger must neither change the cluster nor leak its state.
func TestCrossOriginRequestsAreRejected(t *testing.T) {
	const evil = "http://evil.example"
	for name, r := range map[string]*http.Request{
		"a form":                request("POST", host, Path+"act", partitionAction, "Origin", evil, "Sec-Fetch-Site", "cross-site", "Content-Type", "text/plain"),
		"a form, old browser":   request("POST", host, Path+"act", partitionAction, "Origin", evil, "Content-Type", "text/plain"),
		"a form without origin": request("POST", host, Path+"act", partitionAction, "Content-Type", "text/plain"),
		"a sandboxed form":      request("POST", host, Path+"act", partitionAction, "Origin", "null"),
		"a script":              request("GET", host, Path+"live", "", "Sec-Fetch-Site", "cross-site"),
		"a script, old browser": request("GET", host, Path+"live", ""),
		"a fetch, if allowed":   request("GET", host, Path+"live", "", CSRFHeader, "1", "Origin", evil, "Sec-Fetch-Site", "cross-site"),
		"a POST, if allowed":    request("POST", host, Path+"act", partitionAction, CSRFHeader, "1", "Origin", evil, "Sec-Fetch-Site", "cross-site"),
		"another port":          request("POST", host, Path+"act", partitionAction, CSRFHeader, "1", "Origin", "http://localhost:3000", "Sec-Fetch-Site", "same-site"),
		"another port, old":     request("GET", host, Path+"live", "", CSRFHeader, "1", "Origin", "http://localhost:3000"),
		"DNS rebinding: act":    request("POST", "evil.example:4566", Path+"act", partitionAction, CSRFHeader, "1", "Origin", evil+":4566"),
		"DNS rebinding: live":   request("GET", "evil.example:4566", Path+"live", "", CSRFHeader, "1"),
		"no header: key":        request("GET", host, Path+"key?id=mrk-1234abcd12ab34cd56ef1234567890ab", ""),
		"cross-site: play":      request("POST", host, Path+"play?name=rolling-restart", "", "Origin", evil, "Sec-Fetch-Site", "cross-site"),
		"no header: moment":     request("GET", host, Path+"moment?at=1", ""),
		"cross-site: calls":     request("GET", host, Path+"calls", "", "Sec-Fetch-Site", "cross-site"),
		"cross-site: try":       request("POST", host, Path+"try", `{"region":"us-east-1","call":"ListKeys","input":{}}`, "Origin", evil, "Content-Type", "text/plain"),
		"cross-site: why":       request("POST", host, Path+"why", `{"region":"us-east-1"}`, "Origin", evil, "Content-Type", "text/plain"),
		"DNS rebinding: page":   request("GET", "evil.example:4566", "/_meridian/", ""),
		"CORS preflight":        request("OPTIONS", host, Path+"act", "", "Origin", evil, "Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", CSRFHeader),
	} {
		t.Run(name, func(t *testing.T) {
			h, c := newConsole(t)
			w := serve(h, r)
			if w.Code < 400 || strings.Contains(w.Body.String(), c.Layout.ID) || strings.Contains(w.Body.String(), "us-east-1") {
				t.Errorf("unexpected response %d %s", w.Code, w.Body)
			}
			for header := range w.Header() {
				if strings.HasPrefix(header, "Access-Control-") {
					t.Errorf("the response has the CORS header %s: %s, want none", header, w.Header().Get(header))
				}
			}
			if faults, err := c.Faults(); err != nil || len(faults) > 0 {
				t.Errorf("active faults: %v, %v", faults, err)
			}
		})
	}
}

// The console requires the access code exactly when the control API does: if the development keys
// do not work, or if it cannot tell.
func TestAccessRule(t *testing.T) {
	const ownKeys = `accounts: [{id: "111122223333", root: {accessKeys: [{id: AKIAROOTEXAMPLE00001, secret: a-secret-for-tests}]}}]` + "\n"
	for name, tt := range map[string]struct {
		identity, listen  string
		publicCredentials bool
		want              int
	}{
		"default":                       {want: http.StatusOK},
		"own keys":                      {identity: ownKeys + "developmentKeys: false", want: http.StatusUnauthorized},
		"own and development keys":      {identity: ownKeys + "developmentKeys: true", want: http.StatusOK},
		"invalid identity file":         {identity: "melt: true", want: http.StatusUnauthorized},
		"public":                        {listen: "0.0.0.0", want: http.StatusUnauthorized},
		"public, with development keys": {listen: "0.0.0.0", publicCredentials: true, want: http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			h, c := newConsole(t)
			c.Layout.Listen, c.Layout.PublicCredentials = tt.listen, tt.publicCredentials
			err := layout.WriteCluster(c.Dir, c.Layout)
			if tt.identity != "" {
				err = errors.Join(err, layout.WriteText(c.Dir.IdentityFile(), []byte(tt.identity), 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			if w := serve(h, request("POST", host, Path+"act", partitionAction, CSRFHeader, "1")); w.Code != tt.want {
				t.Errorf("got %d %s, want %d", w.Code, w.Body, tt.want)
			}
		})
	}
}

// If the development keys are disabled, the console requires an unexpired access code, so that it
// cannot bypass access control.
func TestIdentityFileRequiresCode(t *testing.T) {
	h, c := newConsole(t)
	if err := layout.WriteText(c.Dir.IdentityFile(), []byte("developmentKeys: false"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := layout.WriteText(c.Dir.ConsoleCode(), []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(c.Dir.ConsoleCode(), time.Time{}, time.Now().Add(-controlapi.AccessCodeTTL-time.Minute)); err != nil {
		t.Fatal(err)
	}
	for _, r := range []*http.Request{
		request("GET", host, Path+"live", "", CSRFHeader, "old"),
		request("POST", host, Path+"act", partitionAction, CSRFHeader, "1"), request("GET", host, Path+"live", "", CSRFHeader, "1"), request("GET", host, Path+"key", "", CSRFHeader, "1"),
		request("GET", host, Path+"moment?at=1", "", CSRFHeader, "1"), request("GET", host, Path+"calls", "", CSRFHeader, "1"),
		request("POST", host, Path+"try", `{}`, CSRFHeader, "1"), request("POST", host, Path+"why", `{}`, CSRFHeader, "1"),
		request("POST", host, Path+"play?name=rolling-restart", "", CSRFHeader, "1"),
	} {
		if w := serve(h, r); w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), "`meridian console`") {
			t.Errorf("%s returned %d %s", r.URL, w.Code, w.Body)
		}
	}
	if faults, _ := c.Faults(); len(faults) > 0 {
		t.Errorf("active faults: %v", faults)
	}
	code, err := controlapi.IssueAccessCode(c.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if w := serve(h, request("POST", host, Path+"act", partitionAction, CSRFHeader, code, "Sec-Fetch-Site", "cross-site")); w.Code != http.StatusForbidden {
		t.Errorf("another page that has the code: %d %s", w.Code, w.Body)
	}
	if w := serve(h, request("POST", host, Path+"act", partitionAction, CSRFHeader, code)); w.Code != http.StatusOK {
		t.Errorf("with the code: %d %s", w.Code, w.Body)
	}
}

// The page loads no external resources and never turns text into markup.
func TestPageIsSelfContained(t *testing.T) {
	h, _ := newConsole(t)
	w := serve(h, request("GET", host, "/_meridian/", ""))
	csp := w.Header().Get("Content-Security-Policy")
	if w.Code != 200 {
		t.Errorf("status of the page = %v, want 200", w.Code)
	}
	if want := "<title>Meridian"; !strings.Contains(w.Body.String(), want) {
		t.Errorf("page %q lacks %q", w.Body.String(), want)
	}
	if want := "default-src 'none'"; !strings.Contains(csp, want) {
		t.Errorf("content security policy %q lacks %q", csp, want)
	}
	if strings.Contains(csp, "unsafe") {
		t.Errorf("content security policy %q allows an unsafe source", csp)
	}
	// Without a Trusted Types policy, the browser rejects every assignment to innerHTML.
	if !strings.Contains(csp, "require-trusted-types-for 'script'; trusted-types 'none'") {
		t.Errorf("policy %q lets scripts turn text into markup", csp)
	}
	for _, link := range regexp.MustCompile(`(?:src|href)="([^"#]+)"`).FindAllStringSubmatch(w.Body.String(), -1) {
		if w := serve(h, request("GET", host, link[1], "")); w.Code != 200 || !strings.HasPrefix(link[1], Path) {
			t.Errorf("%s returned %d", link[1], w.Code)
		}
	}
	outside := regexp.MustCompile(`https?://[^\s"'<>]+|innerHTML|InnerHTML|outerHTML|insertAdjacentHTML|document\.write`)
	err := fs.WalkDir(page.Files, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || path == "preact.js" || strings.HasSuffix(path, ".LICENSE") { // vendored; uses innerHTML only on request
			return err
		}
		text, err := fs.ReadFile(page.Files, path)
		for _, found := range outside.FindAllString(string(text), -1) {
			if found != "http://www.w3.org/2000/svg" { // an XML namespace, never fetched
				t.Errorf("%s has %s", path, found)
			}
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestInvalidActionsAreRejected(t *testing.T) {
	h, c := newConsole(t)
	for _, act := range []string{
		``, `[]`, `{"do":"partition"}`, `{"do":"partition","at":["us-east-1","mars-1"]}`, `{"do":"purge","at":[]}`, `{"do":"heal","at":["us-east-1"]}`,
		`{"do":"delay","at":["us-east-1","eu-west-1"],"latency":"soon"}`, `{"do":"delay","at":["us-east-1","eu-west-1"]}`,
		`{"do":"call","call":"Decrypt","at":["us-east-1"],"input":{}}`, `{"do":"call","call":"CreateKey","at":["us-east-1"]}`,
		`{"do":"kill","at":["--all"]}`, `{"do":"heal","at":[],"more":1}`, `{"do":"` + strings.Repeat("x", page.MaxBody) + `"}`,
	} {
		w := serve(h, request("POST", host, Path+"act", act, CSRFHeader, "1"))
		var resp struct{ Error string }
		if json.Unmarshal(w.Body.Bytes(), &resp) != nil || w.Code != http.StatusBadRequest || resp.Error == "" {
			t.Errorf("action %.80s: response = %d %s, want 400 with an error in JSON", act, w.Code, w.Body)
		}
	}
	if faults, _ := c.Faults(); len(faults) > 0 {
		t.Errorf("active faults: %v", faults)
	}
}

// The scenario list explains why a scenario cannot run on this cluster, and starting one fails.
func TestUnavailableScenarios(t *testing.T) {
	h, _ := newConsole(t)
	var offers []lesson.Offer
	if w := serve(h, request("GET", host, Path+"lessons", "", CSRFHeader, "1")); json.Unmarshal(w.Body.Bytes(), &offers) != nil || len(offers) < 30 {
		t.Fatalf("got %d lessons, want at least 30; response: %d %s", len(offers), w.Code, w.Body)
	}
	for _, o := range offers {
		if o.Name == "fence-a-lost-replica" && !strings.Contains(o.SkipReason, "ap-southeast-2") {
			t.Errorf("lesson %s is unavailable because of %q, want the missing ap-southeast-2", o.Name, o.SkipReason)
		}
		if want := "meridian up --nodes 3"; o.Name == "an-entry-is-overwritten" && o.Command != want {
			t.Errorf("lesson %s needs the command %q, want %q", o.Name, o.Command, want)
		}
		if o.Name == "single-region-keys-stay-home" && o.Title == "" {
			t.Errorf("lesson %s has no title", o.Name)
		}
	}
	for _, name := range []string{"fence-a-lost-replica", "no-such-story"} {
		if w := serve(h, request("POST", host, Path+"play?name="+name, "", CSRFHeader, "1")); w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), `"error":"`) {
			t.Errorf("playing %s: response = %d %s, want 409 with an error in JSON", name, w.Code, w.Body)
		}
	}
}

func TestLessonListWithoutDevelopmentKeys(t *testing.T) {
	h, c := newConsole(t)
	if err := layout.WriteText(c.Dir.IdentityFile(), []byte("developmentKeys: false"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, err := controlapi.IssueAccessCode(c.Dir)
	if err != nil {
		t.Fatal(err)
	}
	w := serve(h, request("GET", host, Path+"lessons", "", CSRFHeader, code))
	var offers []lesson.Offer
	if err := json.Unmarshal(w.Body.Bytes(), &offers); err != nil || len(offers) == 0 {
		t.Fatalf("response = %d %s, want a list of lessons", w.Code, w.Body)
	}
	for _, o := range offers {
		if !strings.Contains(o.SkipReason, "which is disabled") {
			t.Errorf("lesson %s is unavailable because of %q, want the disabled access key", o.Name, o.SkipReason)
		}
	}
}
