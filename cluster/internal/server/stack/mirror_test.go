package stack

import (
	"context"
	"net/http"
	"net/http/httptest"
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
	change("DeleteAccessKey", details)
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
