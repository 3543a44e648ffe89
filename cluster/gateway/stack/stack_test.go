package stack

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

const (
	prefix   = "arn:aws:iam::000000000000:"
	allowKMS = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:*","Resource":"*"}]}`
	keyID    = "AKIAFAKE000000000001"
)

// largePolicy exceeds the size limit of customer managed policies, as AWS managed policies may.
var largePolicy = strings.Replace(allowKMS, `"kms:*"`, `[`+strings.Repeat(`"s3:GetObject",`, 1000)+`"kms:Encrypt"]`, 1)

// fixture is a fake cluster and a fake upstream whose IAM state is literal XML.
type fixture struct {
	Nodes // nil unless the test runs withRealKMS

	t *testing.T

	mu       sync.Mutex
	file     []byte
	disabled error
	log      bytes.Buffer
	details  string
	keys     string
	other    http.HandlerFunc            // serves everything but the mirror's own requests
	replaced map[string]http.HandlerFunc // by action; these take precedence
	actions  []string                    // of the requests so far, except those for further pages
	upstream *httptest.Server
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, other: respond(http.StatusOK, "")}
	f.upstream = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		defer f.mu.Unlock()
		action := r.FormValue("Action")
		if r.FormValue("Marker") == "" {
			f.actions = append(f.actions, action)
		}
		if serve := f.replaced[action]; serve != nil {
			serve(w, r)
			return
		}
		result, ok := map[string]string{
			"GetAccountAuthorizationDetails": f.details,
			"ListAccessKeys":                 "<AccessKeyMetadata>" + f.keys + "</AccessKeyMetadata>",
			"ListRoles":                      "<Roles><member><Arn>" + prefix + "role/app</Arn><MaxSessionDuration>7200</MaxSessionDuration></member></Roles>",
			"GetPolicy":                      "<Policy><DefaultVersionId>v7</DefaultVersionId></Policy>",
			"GetPolicyVersion":               "<PolicyVersion><Document>" + url.PathEscape(largePolicy) + "</Document></PolicyVersion>",
		}[action]
		if strings.HasSuffix(r.FormValue("PolicyArn"), "Missing") || (action == "GetPolicyVersion" && r.FormValue("VersionId") != "v7") {
			http.Error(w, "<ErrorResponse><Error><Code>NoSuchEntity</Code></Error></ErrorResponse>", http.StatusNotFound)
			return
		}
		if !ok || r.FormValue("Version") != "2010-05-08" {
			f.other(w, r)
			return
		}
		if action == "GetAccountAuthorizationDetails" && r.FormValue("Marker") == "" {
			result = "<IsTruncated>true</IsTruncated><Marker>page2</Marker>"
		}
		fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult>%[2]s</%[1]sResult><ResponseMetadata><RequestId>1</RequestId></ResponseMetadata></%[1]sResponse>", action, result)
	}))
	t.Cleanup(f.upstream.Close)
	return f
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func (f *fixture) CheckDevelopmentKeys() error { return f.disabled }

func (f *fixture) EditIdentity(_ context.Context, edit func([]byte) ([]byte, error)) error {
	text, err := edit(f.file)
	if err == nil {
		f.file = text
	}
	return err
}

func (f *fixture) proxy() *Proxy {
	p, err := NewProxy(f.upstream.URL, f, slog.New(slog.NewTextHandler(&f.log, nil)))
	if err != nil {
		f.t.Fatal(err)
	}
	p.SetKMS(new(fakeKMS))
	return p
}

func (f *fixture) directory() *identity.Directory {
	f.t.Helper()
	d, err := identity.Parse(f.file)
	if err != nil {
		f.t.Fatal(err)
	}
	return d
}

// policiesOf lists the names of a mirrored principal's policies and permissions boundary.
func (f *fixture) policiesOf(arn string) string {
	f.t.Helper()
	c, ok := f.directory().Principal("aws", arn)
	if !ok {
		return "no such principal"
	}
	var names strings.Builder
	for _, p := range c.Policies.Identity {
		names.WriteString(p.Name)
	}
	if c.Policies.Boundary != nil {
		names.WriteString("within " + c.Policies.Boundary.Name)
	}
	return names.String()
}

func sign(r *http.Request, service string) *http.Request {
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/"+service+"/aws4_request, SignedHeaders=host, Signature=0")
	return r
}

func callIAM(p *Proxy, action string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("Action="+action)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.ServeHTTP(w, sign(r, "iam"))
	return w
}

func role(name, extra string, attached ...string) string {
	for _, arn := range attached {
		extra += "<AttachedManagedPolicies><member><PolicyArn>" + arn + "</PolicyArn></member></AttachedManagedPolicies>"
	}
	return fmt.Sprintf(`<RoleDetailList><member><Arn>%[1]srole/%[2]s</Arn><AssumeRolePolicyDocument>`+
		`{"Statement":[{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":["000000000000","%[1]srole/%[2]s"]}}]}`+
		`</AssumeRolePolicyDocument>%[3]s</member></RoleDetailList>`, prefix, name, extra)
}

func managedPolicy(name, document string) string {
	return "<Policies><member><Arn>" + prefix + "policy/" + name + "</Arn><PolicyVersionList><member><Document>" + url.PathEscape(document) +
		"</Document><IsDefaultVersion>true</IsDefaultVersion></member><member><Document>old</Document></member></PolicyVersionList></member></Policies>"
}

func TestMirrorConvertsEntities(t *testing.T) {
	f := newFixture(t)
	f.file = []byte("# mine\naccounts: [{id: \"111122223333\", users: [{name: alice}]}]\n")
	f.details = managedPolicy("team/keys", allowKMS) + managedPolicy("broken", "{}") +
		managedPolicy("zone/KEYS", allowKMS) + managedPolicy("AdministratorAccess", denyAll) + managedPolicy("AWSDenyAll", allowKMS) +
		managedPolicy("ReadOnlyAccess", denyAll) + role("twin", "", prefix+"policy/zone/KEYS") +
		role("mimic", "", prefix+"policy/AdministratorAccess") + role("unknown", "", "arn:aws:iam::aws:policy/Missing") +
		role("app", "", prefix+"policy/team/keys", "arn:aws:iam::aws:policy/ReadOnlyAccess") + role("APP", "") + role("bad name", "") +
		role("admin", "", "arn:aws:iam::aws:policy/AdministratorAccess") + role("unlucky", "", prefix+"policy/broken") +
		role("bounded", "<PermissionsBoundary><PermissionsBoundaryArn>arn:aws:iam::aws:policy/Missing</PermissionsBoundaryArn></PermissionsBoundary>") +
		"<GroupDetailList><member><Arn>" + prefix + "group/dev</Arn><GroupPolicyList><member><PolicyName>p</PolicyName><PolicyDocument>" + allowKMS + "</PolicyDocument></member></GroupPolicyList></member></GroupDetailList>" +
		"<UserDetailList><member><Arn>" + prefix + "user/staff/bob</Arn><UserId>hwleec7lba0kdpz334c6</UserId><GroupList><member>dev</member></GroupList></member></UserDetailList>"
	p := f.proxy()
	for range 2 {
		if err := p.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	d := f.directory()
	for arn, want := range map[string]string{
		prefix + "role/app":                    prefix + "policy/team/keys" + "arn:aws:iam::aws:policy/ReadOnlyAccess",
		prefix + "role/twin":                   prefix + "policy/zone/KEYS.2",
		prefix + "role/mimic":                  prefix + "policy/AdministratorAccess",
		prefix + "role/unknown":                denyAllARN,
		prefix + "user/" + AdminUser:           administratorARN,
		prefix + "role/admin":                  "arn:aws:iam::aws:policy/AdministratorAccess",
		prefix + "role/unlucky":                denyAllARN,
		prefix + "role/bounded":                "within " + denyAllARN,
		prefix + "user/staff/bob":              "inline policy p of group dev",
		"arn:aws:iam::111122223333:user/alice": "",
	} {
		if got := f.policiesOf(arn); got != want {
			t.Errorf("%s has policies %q, want %q", arn, got, want)
		}
	}
	for _, want := range []string{"unknown is denied everything", "role APP is skipped", "role bad name is skipped", "policy broken is skipped"} {
		if n := strings.Count(f.log.String(), want); n != 1 {
			t.Errorf("%q was logged %d times:\n%s", want, n, &f.log)
		}
	}
	admin := d.AccessKeys("aws")[AdminAccessKey].Caller
	if _, err := d.AssumeRole(identity.RequestContext{Partition: "aws"}, admin, identity.AssumeRole{RoleARN: prefix + "role/app", SessionName: "s1", Seconds: 7200}); err != nil {
		t.Errorf("the administrator cannot assume a role for its maximum duration: %v", err)
	}
	if _, listed := d.Principal("aws", prefix+"role/missing"); listed || !d.MayExist("aws", prefix+"role/missing") || d.MayExist("aws", "arn:aws:iam::111122223333:role/missing") {
		t.Error("policies must be able to name missing principals of the mirrored account only")
	}
	if !d.Development(false) || !bytes.Contains(f.file, []byte("# mine")) {
		t.Errorf("mirroring disabled the development keys or lost a comment:\n%s", f.file)
	}
}

func TestAccessKeyLifecycle(t *testing.T) {
	f := newFixture(t)
	f.details = "<UserDetailList><member><Arn>" + prefix + "user/bob</Arn><UserId>AIDABOB00000000000001</UserId></member></UserDetailList>"
	listed := func(status string) string {
		return "<member><AccessKeyId>" + keyID + "</AccessKeyId><Status>" + status + "</Status></member>"
	}
	f.other = func(w http.ResponseWriter, r *http.Request) {
		f.keys = map[string]string{"CreateAccessKey": listed("Active"), "UpdateAccessKey": listed(r.FormValue("Status"))}[r.FormValue("Action")]
		fmt.Fprint(w, "<R><CreateAccessKeyResult><AccessKey><AccessKeyId>"+keyID+"</AccessKeyId><SecretAccessKey>bobs-secret</SecretAccessKey></AccessKey></CreateAccessKeyResult></R>")
	}
	p := f.proxy()
	check := func(when string, works bool) {
		t.Helper()
		d := f.directory()
		if got := d.AccessKeys("aws")[keyID].Secret.Reveal() == "bobs-secret"; got != works || d.Revoked(keyID) == works {
			t.Errorf("after %s: key works %t, revoked %t", when, got, d.Revoked(keyID))
		}
	}
	for _, step := range []struct {
		action string // empty restarts the proxy
		works  bool
	}{{"CreateAccessKey", true}, {"", true}, {"UpdateAccessKey&Status=Inactive", false}, {"UpdateAccessKey&Status=Active", true}, {"DeleteAccessKey", false}, {"", false}} {
		if step.action == "" {
			p = f.proxy()
			if err := p.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
		} else if w := callIAM(p, step.action); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "bobs-secret") {
			t.Fatalf("%s = %d %s, want 200 with bobs-secret", step.action, w.Code, w.Body)
		}
		check(step.action, step.works)
	}
}

// TestChangesWaitForTheMirror checks that the backend never serves a change while another one is being
// mirrored, which would make moto's listing fail.
func TestChangesWaitForTheMirror(t *testing.T) {
	f := newFixture(t)
	p := f.proxy()
	f.other = func(http.ResponseWriter, *http.Request) {
		if p.mirror.mu.TryLock() {
			p.mirror.mu.Unlock()
			t.Error("a change was forwarded without the mirror's lock")
		}
	}
	var clients sync.WaitGroup
	for range 10 {
		clients.Go(func() {
			if w := callIAM(p, "CreateRole"); w.Code != http.StatusOK {
				t.Errorf("concurrent CreateRole = %d %s, want 200", w.Code, w.Body)
			}
		})
	}
	clients.Wait()
}

func sendQuery(p *Proxy, service, accessKey, form string) *httptest.ResponseRecorder {
	r, w := sign(httptest.NewRequest(http.MethodPost, "/", strings.NewReader(form)), service), httptest.NewRecorder()
	r.Header.Set("Authorization", strings.Replace(r.Header.Get("Authorization"), "test", accessKey, 1))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.ServeHTTP(w, r)
	return w
}

func TestFinishedStackIsMirrored(t *testing.T) {
	for status, want := range map[string]bool{
		"CREATE_IN_PROGRESS": false, "CREATE_COMPLETE": true, "UPDATE_FAILED": true,
		"Stack with id app does not exist": true,
	} {
		f := newFixture(t)
		f.details = role("app", "")
		f.other = func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "<StackStatus>%s</StackStatus>", status) }
		sendQuery(f.proxy(), "cloudformation", "test", "Action=DescribeStacks")
		if got := bytes.Contains(f.file, []byte("name: app")); got != want {
			t.Errorf("%s: mirrored %t, want %t", status, got, want)
		}
	}
}

func TestStackAliasErrorNamesTheCause(t *testing.T) {
	f := newFixture(t)
	for _, tt := range []struct {
		template   string
		status     int
		body, want string
	}{
		{"AWS::KMS::Alias", 500, "crash", "kms:CreateAlias"},
		{"AWS::KMS::Alias", 400, "NotFoundException", "kms:CreateAlias"},
		{"AWS::KMS::Alias", 400, "AlreadyExistsException", "AlreadyExistsException"},
		{"AWS::KMS::Alias", 200, "stack/NotFoundPage", "stack/NotFoundPage"},
		{"AWS::KMS::Alias,AWS::KMS::Key", 500, "crash", "crash"},
		{"AWS::S3::Bucket", 500, "crash", "crash"},
	} {
		f.other = respond(tt.status, tt.body)
		w := sendQuery(f.proxy(), "cloudformation", "test", "Action=CreateStack&TemplateBody="+tt.template)
		if !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("template %s, backend status %d: response %s lacks %q", tt.template, tt.status, w.Body, tt.want)
		}
	}
}

func TestOtherAccountsAreMirrored(t *testing.T) {
	const other, defined = "444455556666", "111122223333"
	f := newFixture(t)
	f.file = []byte(`accounts: [{id: "` + defined + `"}]`)
	f.other = func(_ http.ResponseWriter, r *http.Request) {
		f.details = strings.ReplaceAll(role("app", ""), "000000000000", r.Header.Get(accountHeader))
	}
	hasRole := func(account string) bool {
		_, ok := f.directory().Principal("aws", "arn:aws:iam::"+account+":role/app")
		return ok
	}
	for account, want := range map[string]bool{other: true, defined: false} {
		if w := sendQuery(f.proxy(), "iam", account, "Action=CreateRole"); w.Code != http.StatusOK || hasRole(account) != want {
			t.Errorf("account %s: %d %s; want mirrored %t:\n%s", account, w.Code, w.Body, want, f.file)
		}
	}
	if !strings.Contains(f.log.String(), "defines account "+defined) {
		t.Errorf("no warning about account %s:\n%s", defined, &f.log)
	}
	f.details = ""
	if err := f.proxy().Sync(t.Context()); err != nil || hasRole(other) {
		t.Errorf("after a restart with an empty backend: %v\n%s", err, f.file)
	}
}

func TestProxyErrors(t *testing.T) {
	for _, tt := range []struct {
		name   string
		set    func(*fixture)
		status int
		want   string
	}{
		{"upstream error", func(f *fixture) {
			f.other = func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "exists", http.StatusConflict) }
		}, 409, "exists"},
		{"upstream down", func(f *fixture) { f.upstream.Close() }, 502, "<Code>BadGateway</Code>"},
		{"other account", func(f *fixture) { f.details = strings.ReplaceAll(role("app", ""), "000000000000", "123456789012") }, 400, "MOTO_ACCOUNT_ID"},
		{"account in the identity file", func(f *fixture) { f.file = []byte(`accounts: [{id: "000000000000"}]`) }, 400, "would be overwritten"},
		{"identity file that is a list", func(f *fixture) { f.file = []byte(`[a, b]`) }, 400, "must be a mapping"},
		{"no development keys", func(f *fixture) { f.disabled = errors.New("disabled") }, 400, "<Code>AccessDenied</Code>"},
	} {
		f := newFixture(t)
		tt.set(f)
		if w := callIAM(f.proxy(), "CreateRole"); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s: response = %d %s, want %d with %q", tt.name, w.Code, w.Body, tt.status, tt.want)
		}
	}
	for _, bad := range []string{"moto:5000", "http://", "ftp://moto", "http://moto/path", "http://a:b@moto", "http://moto?a"} {
		if _, err := NewProxy(bad, nil, nil); err == nil {
			t.Errorf("NewProxy accepted %q", bad)
		}
	}
	p, err := NewProxy("https://localhost/", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	p.Close() // has no process to stop
}

// TestProxyStreams uploads more than the HTTP server would hold in memory, and reads the start of a
// response that the upstream has not finished.
func TestProxyStreams(t *testing.T) {
	const size = 40 << 20
	f, received := newFixture(t), make(chan struct{})
	defer close(received)
	f.other = func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprintln(w, n, r.Host, r.RequestURI, r.Header.Get(accountHeader))
		w.(http.Flusher).Flush()
		<-received
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := httpserver.New(httpserver.Config{Handler: f.proxy()})
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+l.Addr().String()+"/a//b%2Fc?uploads", bytes.NewReader(make([]byte, size)))
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "bucket.localhost"
	resp, err := http.DefaultClient.Do(sign(r, "s3"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	want := fmt.Sprintln(size, "bucket.localhost /a//b%2Fc?uploads 000000000000")
	got := make([]byte, len(want))
	if _, err := io.ReadFull(resp.Body, got); err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestHostNamedKMSIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.other = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }
	w := httptest.NewRecorder()
	f.proxy().ServeHTTP(w, sign(httptest.NewRequest(http.MethodGet, "http://kms:4566/", nil), "sqs"))
	if got := "http://" + w.Body.String(); got != f.upstream.URL {
		t.Errorf("the backend was addressed as %s, want %s", got, f.upstream.URL)
	}
}

func TestS3MetadataStaysLowerCase(t *testing.T) {
	f, w := newFixture(t), httptest.NewRecorder()
	f.other = func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Amz-Meta-Owner", "Bob") }
	f.proxy().ServeHTTP(w, sign(httptest.NewRequest(http.MethodHead, "/b/o", nil), "s3"))
	if name := "x-amz-meta-owner"; len(w.Header()[name]) != 1 || w.Header().Get(name) != "" {
		t.Errorf("want only the spelling %s in %v", name, w.Header())
	}
}

func TestRejectUsesServiceProtocol(t *testing.T) {
	const form = "application/x-www-form-urlencoded; charset=utf-8"
	for _, tt := range []struct{ service, header, value, want string }{
		{"iam", "Content-Type", form, "<ErrorResponse><Error><Type>Sender</Type><Code>UnsupportedService<"},
		{"ec2", "Content-Type", form, "<Response><Errors><Error><Code>UnsupportedService<"},
		{"s3", "Content-Type", form, "<Error><Code>UnsupportedService<"},
		{"s3express", "Accept", "*/*", "<Error><Code>UnsupportedService<"},
		{"", "Authorization", "", "<Error><Code>UnsupportedService<"},
		{"cloudfront", "Accept", "*/*", "<ErrorResponse>"},
		{"route53", "Accept", "*/*", "<ErrorResponse>"},
		{"dynamodb", "X-Amz-Target", "DynamoDB_20120810.ListTables", `{"__type":"UnsupportedService"`},
		{"lambda", "Accept", "*/*", `{"__type":"UnsupportedService"`},
		{"monitoring", "Smithy-Protocol", "rpc-v2-cbor", "\xa2\x66__type"},
	} {
		r, w := sign(httptest.NewRequest(http.MethodPost, "/", nil), tt.service), httptest.NewRecorder()
		r.Header.Set(tt.header, tt.value)
		Reject(w, r)
		if w.Header().Get("X-Amzn-Requestid") == "" {
			t.Errorf("%s: no request ID", tt.service)
		}
		contentType := map[byte]string{'<': "text/xml", '{': "application/json", 0xa2: "application/cbor"}[tt.want[0]]
		if got := w.Header().Get("Content-Type"); got != contentType {
			t.Errorf("%s: got the content type %q, want %q", tt.service, got, contentType)
		}
		body := w.Body.String()
		if w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %v, want %v", tt.service, w.Code, http.StatusBadRequest)
		}
		if !strings.HasPrefix(body, tt.want) {
			t.Errorf("%s: body = %q, want the prefix %q", tt.service, body, tt.want)
		}
		if want := "--forward-to"; !strings.Contains(body, want) {
			t.Errorf("%s: body %q lacks %q", tt.service, body, want)
		}
	}
}

func TestTrimPolicy(t *testing.T) {
	for statement, want := range map[string]string{
		`{"Action":["s3:*","KMS:Get*","sts:*","iam:Create*"]}`: `{"Action":["KMS:Get*","sts:*","iam:Create*"]}`,
		`[{"Action":"s3:*"},{"Action":"*","Effect":"Deny"}]`:   `{"Action":["*"],"Effect":"Deny"}`,
		`{"NotAction":["s3:*","kms:Sign"]}`:                    `{"NotAction":["kms:Sign"]}`,
		`{"NotAction":"s3:*"}`:                                 `{"Action":"*"}`,
		`{"Action":"s3:*","Effect":"Deny"}`:                    `{"Action":"none:None","Effect":"Allow","Resource":"*"}`,
	} {
		if got := trimPolicy(`{"Statement":` + statement + `}`); got != `{"Statement":[`+want+`]}` {
			t.Errorf("%s: got %s, want %s", statement, got, want)
		}
	}
	for _, malformed := range []string{"", "{}", "["} { // must stay invalid, so that its users are denied
		if got := trimPolicy(malformed); got != malformed {
			t.Errorf("%q became %s", malformed, got)
		}
	}
}
