package stack

import (
	"net/http"
	"testing"
)

func TestUsersBoundaryAppliesAlthoughTheBackendDropsIt(t *testing.T) {
	const id, want = "<UserId>abcdefghij0123456789</UserId>", "within " + prefix + "policy/team/limit"
	f := newFixture(t)
	f.details = managedPolicy("team/limit", allowKMS) + user("bob", id)
	f.other = respond(http.StatusOK, "<R><CreateUserResult><User>"+id+"</User></CreateUserResult></R>")
	callIAM(f.proxy(), "CreateUser&UserName=bob&PermissionsBoundary="+prefix+"policy/team/limit")
	if got := f.policiesOf(prefix + "user/bob"); got != want {
		t.Errorf("the new user has %q, want %q", got, want)
	}

	restarted := f.proxy()
	if err := restarted.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := f.policiesOf(prefix + "user/bob"); got != want {
		t.Errorf("after a restart, the user has %q, want %q", got, want)
	}

	f.details = managedPolicy("team/limit", allowKMS) + user("bob", "<UserId>zyxwvutsrq0123456789</UserId>")
	callIAM(restarted, "CreateUser&UserName=bob")
	if got := f.policiesOf(prefix + "user/bob"); got != "" {
		t.Errorf("a new user of the same name has %q, want no boundary", got)
	}
}
