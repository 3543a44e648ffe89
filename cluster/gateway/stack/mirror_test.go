package stack

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func (f *fixture) hasRole(name string) bool { return strings.Contains(string(f.file), "name: "+name) }

// TestMirrorRequests checks what each request costs the backend, since Terraform sends hundreds.
func TestMirrorRequests(t *testing.T) {
	const details = "GetAccountAuthorizationDetails"
	f := newFixture(t)
	p := f.proxy()
	expect := func(want string, do func()) {
		t.Helper()
		f.actions = nil
		do()
		if got := strings.Join(f.actions, " "); got != want {
			t.Errorf("the backend got %q, want %q", got, want)
		}
	}
	change := func(action, want string) {
		t.Helper()
		expect(strings.TrimSpace(action+" "+want), func() { callIAM(p, action) })
	}
	expect(details, func() { _ = p.Sync(t.Context()) })
	f.details = user("bob", "") + role("app", "", readOnlyARN, administratorARN, denyAllARN)
	change("CreateRole", details+" ListRoles ListAccessKeys GetPolicy GetPolicyVersion")
	change("TagRole", details+" ListRoles")
	change("GetRole", "")

	// A key that is deleted while the mirror fails must not survive in its cache.
	f.replaced = map[string]http.HandlerFunc{details: respond(http.StatusInternalServerError, "")}
	change("DeleteAccessKey", details+" "+details) // the second time without roles
	f.replaced = nil
	change("TagRole", details+" ListRoles ListAccessKeys")

	f.other = respond(http.StatusConflict, "exists")
	change("CreateRole", "")
}

func TestFailedStackIsMirrored(t *testing.T) {
	f := newFixture(t)
	f.details = role("app", "")
	f.other = respond(http.StatusBadRequest, "the second resource is invalid")
	create := func() {
		t.Helper()
		w := sendQuery(f.proxy(), "cloudformation", "test", "Action=CreateStack")
		if w.Body.String() != "the second resource is invalid" || !f.hasRole("app") {
			t.Errorf("got %d %s, with the identity file:\n%s", w.Code, w.Body, f.file)
		}
	}
	create()
	f.replaced = map[string]http.HandlerFunc{"ListRoles": respond(http.StatusInternalServerError, "")}
	create() // the stack's error matters more than the mirror's
}

func TestChangeIsMirroredAfterTheClientDisconnects(t *testing.T) {
	f := newFixture(t)
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	f.other = func(http.ResponseWriter, *http.Request) {
		f.details = role("app", "")
		disconnect()
	}
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/?Action=CreateRole", nil)
	f.proxy().ServeHTTP(httptest.NewRecorder(), sign(r, "iam"))
	if !f.hasRole("app") {
		t.Error("the role was not mirrored")
	}
}

func TestMotoResetEmptiesEveryAccount(t *testing.T) {
	const other = "444455556666"
	f := newFixture(t)
	p := f.proxy()
	f.details = strings.ReplaceAll(role("app", ""), "000000000000", other)
	if sendQuery(p, "iam", other, "Action=CreateRole"); !f.hasRole("app") {
		t.Fatal("the role was not mirrored")
	}
	f.other = func(http.ResponseWriter, *http.Request) { f.details = "" }
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/moto-api/reset", nil))
	if w.Code != http.StatusOK || f.hasRole("app") {
		t.Errorf("got %d %s, with the identity file:\n%s", w.Code, w.Body, f.file)
	}
}

// TestSyncRejectsBadListings checks that a response that is not a complete listing never counts as an
// empty one, which would remove every principal.
func TestSyncRejectsBadListings(t *testing.T) {
	const action = "GetAccountAuthorizationDetails"
	listing := func(result string) string {
		return "<" + action + "Response><R>" + result + "</R></" + action + "Response>"
	}
	for _, tt := range []struct {
		status     int
		body, want string
	}{
		{200, "<html></html>", "must provide IAM"},
		{200, "<" + action + "Response>", "must provide IAM"},
		{500, listing(""), "status 500"},
		{200, listing("<IsTruncated>true</IsTruncated><Marker>same</Marker>"), "no new marker"},
	} {
		f := newFixture(t)
		f.replaced = map[string]http.HandlerFunc{action: respond(tt.status, tt.body)}
		if err := f.proxy().Sync(t.Context()); err == nil || !strings.Contains(err.Error(), tt.want) || f.file != nil {
			t.Errorf("%+v: got %v, with the identity file:\n%s", tt, err, f.file)
		}
	}
}

func TestUserDeletedDuringSync(t *testing.T) {
	f := newFixture(t)
	f.details = user("bob", "") + role("app", "")
	f.replaced = map[string]http.HandlerFunc{
		"ListAccessKeys": respond(http.StatusNotFound, "<ErrorResponse><Error><Code>NoSuchEntity</Code></Error></ErrorResponse>"),
	}
	if err := f.proxy().Sync(t.Context()); err != nil || !f.hasRole("app") {
		t.Errorf("got %v, with the identity file:\n%s", err, f.file)
	}
}

// withUnreadableRole makes the backend fail every listing that has the role "stack", as moto does. Its other
// roles are "app", and "text" whose inline policy is not JSON.
func (f *fixture) withUnreadableRole() {
	result := func(w http.ResponseWriter, r *http.Request, text string) {
		fmt.Fprintf(w, "<%[1]sResponse><R>%s</R></%[1]sResponse>", r.FormValue("Action"), text)
	}
	// paged responds with one page for each text.
	paged := func(first, second string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("Marker") == "" {
				result(w, r, first+"<IsTruncated>true</IsTruncated><Marker>2</Marker>")
				return
			}
			result(w, r, second)
		}
	}
	listed := func(name string) string {
		return "<Roles><member><Arn>" + prefix + "role/" + name + "</Arn></member></Roles>"
	}
	attached := func(arn string) string {
		return "<AttachedPolicies><member><PolicyArn>" + arn + "</PolicyArn></member></AttachedPolicies>"
	}
	f.replaced = map[string]http.HandlerFunc{
		"GetAccountAuthorizationDetails": func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.Form.Encode(), "=Role") {
				w.WriteHeader(http.StatusInternalServerError)
			}
			result(w, r, f.details)
		},
		"ListRoles": paged(listed("stack")+listed("text"), listed("app")),
		"GetRole": func(w http.ResponseWriter, r *http.Request) {
			boundary := "<PermissionsBoundary><PermissionsBoundaryArn>" + administratorARN + "</PermissionsBoundaryArn></PermissionsBoundary>"
			rename := strings.NewReplacer("<RoleDetailList><member>", "<Role>", "</member></RoleDetailList>", "</Role>")
			result(w, r, rename.Replace(role(r.FormValue("RoleName"), boundary)))
		},
		"ListAttachedRolePolicies": paged(attached(administratorARN), attached(denyAllARN)),
		"ListRolePolicies":         paged("<PolicyNames><member>p</member></PolicyNames>", "<PolicyNames><member>q</member></PolicyNames>"),
		"GetRolePolicy": func(w http.ResponseWriter, r *http.Request) {
			document := allowKMS
			switch r.FormValue("RoleName") {
			case "stack":
				w.WriteHeader(http.StatusInternalServerError)
			case "text":
				document = strings.ReplaceAll(allowKMS, `"`, "'")
			}
			result(w, r, "<PolicyDocument>"+document+"</PolicyDocument>")
		},
	}
}

func TestUnreadableRoleIsSkipped(t *testing.T) {
	f := newFixture(t)
	f.withUnreadableRole()
	f.details = user("bob", "")
	p := f.proxy()
	for range 2 {
		if w := callIAM(p, "CreateRole"); w.Code != http.StatusOK {
			t.Fatalf("CreateRole = %d %s, want 200 despite the unreadable role", w.Code, w.Body)
		}
	}
	policies := f.policiesOf(prefix + "role/app")
	for _, want := range []string{"inline policy p", "inline policy q", administratorARN + denyAllARN, "within " + administratorARN} {
		if !strings.Contains(policies, want) {
			t.Errorf("the readable role has %q, want %q among them", policies, want)
		}
	}
	if !f.hasRole("bob") {
		t.Error("the user was not mirrored")
	}
	for _, name := range []string{"stack", "text"} {
		if f.hasRole(name) || strings.Count(f.log.String(), "role "+name+" is skipped") != 1 {
			t.Errorf("want the role %s to be skipped with one warning, got the log:\n%s", name, &f.log)
		}
	}
}

func TestOtherFailuresBesideUnreadableRole(t *testing.T) {
	for action, status := range map[string]int{
		"GetAccountAuthorizationDetails": http.StatusInternalServerError,
		"ListRoles":                      http.StatusInternalServerError,
		"GetRole":                        http.StatusServiceUnavailable,
		"ListAttachedRolePolicies":       http.StatusForbidden,
		"ListRolePolicies":               http.StatusForbidden,
		"GetRolePolicy":                  http.StatusBadGateway,
	} {
		f := newFixture(t)
		f.withUnreadableRole()
		f.replaced[action] = respond(status, "")
		if w := callIAM(f.proxy(), "CreateRole"); !strings.Contains(w.Body.String(), "IAMMirrorFailed") || f.file != nil {
			t.Errorf("%s fails: got %d %s, with the identity file:\n%s", action, w.Code, w.Body, f.file)
		}
	}
}

func TestTemplateWithKMSResourceWarns(t *testing.T) {
	for parameter, want := range map[string]bool{
		"TemplateBody=AWS::KMS::Key":                    true,
		"TemplateBody=AWS::S3::Bucket":                  false,
		"TemplateURL=http://localhost/assets/keys.json": true,
		"TemplateURL=http://localhost/assets/none.json": false,
	} {
		f := newFixture(t)
		f.other = func(w http.ResponseWriter, r *http.Request) {
			if r.Host == "localhost" && r.URL.Path == "/assets/keys.json" {
				fmt.Fprint(w, `{"Type": "AWS::KMS::Alias"}`)
			}
		}
		w := sendQuery(f.proxy(), "cloudformation", "test", "Action=CreateChangeSet&StackName=app&"+parameter)
		if got := strings.Contains(f.log.String(), "seed file"); got != want || w.Code != http.StatusOK {
			t.Errorf("%s: got status %d and the log %q", parameter, w.Code, &f.log)
		}
	}
}

func TestTemplateWithUnenforceableResourceIsRejected(t *testing.T) {
	for _, tc := range []struct {
		resource          string
		enforce, rejected bool
	}{
		{`{"Type": "AWS::KMS::Key"}`, true, true},
		{`{"Type": "AWS::KMS::Key"}`, false, false},
		{`{Type: AWS::KMS::Key, Condition: CreateNewKey}`, true, false},
		{`{Type: AWS::IAM::User, Properties: {PermissionsBoundary: !Ref Limit}}`, false, true},
		{`{Type: AWS::IAM::User}`, true, false},
	} {
		p := newFixture(t).proxy()
		p.EnforceKeys = tc.enforce
		template := url.QueryEscape("Resources: {Mine: " + tc.resource + "}")
		w := sendQuery(p, "cloudformation", "test", "Action=CreateStack&StackName=app&TemplateBody="+template)
		if rejected := strings.Contains(w.Body.String(), "Mine"); rejected != tc.rejected {
			t.Errorf("%+v: got %d %s", tc, w.Code, w.Body)
		}
	}
}

func TestAdministratorHasBothKeys(t *testing.T) {
	f := newFixture(t)
	if err := f.proxy().Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	keys := f.directory().AccessKeys("aws")
	current, old := keys[AdminAccessKey].Caller, keys["AKIAMERIDIANADMIN000"].Caller
	if old == nil || old.Attrs.ARN != current.Attrs.ARN {
		t.Errorf("the older key belongs to %+v", old)
	}
	if identity := fmt.Sprint(current.Attrs, AdminAccessKey); strings.Contains(identity, AdminSecret) {
		t.Errorf("the secret is part of %s", identity)
	}
}
