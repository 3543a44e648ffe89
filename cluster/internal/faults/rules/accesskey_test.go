package rules

import (
	"testing"
	"time"
)

func TestLogMasksAnAccessKeyThatMayBeASecret(t *testing.T) {
	const secret, account = "madeUpSecretOfFortyCharacters0123456789a", "111122223333"
	for _, c := range []struct {
		name string
		req  Request
		want string
	}{
		{"secret of AWS", Request{AccessKey: secret}, "****789a"},
		{"short secret", Request{AccessKey: "a-secret"}, "****cret"},
		{"secret in upper case", Request{AccessKey: "0123456789ABCDEF0123456789ABCDEF"}, "****CDEF"},
		{"secret in drop-in mode", Request{AccessKey: secret, Account: account, AnyKeyWorks: true}, "****789a"},
		{"key of the identity file", Request{AccessKey: "aliceAccessKey0001", Account: account}, "aliceAccessKey0001"},
		{"unknown key of AWS", Request{AccessKey: "AKIAUSERSOWNKEY00001"}, "AKIAUSERSOWNKEY00001"},
		{"hidden login", Request{AccessKey: "hidden-by-meridian"}, "hidden-by-meridian"},
		{"development key", Request{AccessKey: "test"}, "test"},
		{"account", Request{AccessKey: account}, account},
		{"unsigned", Request{}, ""},
	} {
		var l Log
		l.Append(&c.req, Response{}, time.Time{})
		if calls, _ := l.Calls(Filter{}); calls[0].AccessKey != c.want {
			t.Errorf("%s: logged %q, want %q", c.name, calls[0].AccessKey, c.want)
		}
	}
}

func TestFailAgainNeedsTheCallerOfAMaskedKey(t *testing.T) {
	req := alicesRequest("ListKeys", nil)
	req.AccessKey, req.AnyKeyWorks = "aliceAccessKey0001", true
	if r, ok := ruleAgainst(req, Response{}, ""); ok {
		t.Errorf("got a rule for the caller %s, which matches no request", r.Caller)
	}
	if r, ok := ruleAgainst(req, Response{}, againAlice); !ok || !ruleHits(t, r, req) {
		t.Error("got no rule that matches the caller's ARN")
	}
}
