package storedkey

import (
	"net/url"
	"testing"
)

// A range's parameters may select more keys than the range, but never fewer.
func FuzzParseRange(f *testing.F) {
	f.Add("account=1&from=b&id=c&id=b&limit=2", "c")
	f.Add("from=b%00&limit=x", "c")
	f.Fuzz(func(t *testing.T, query, id string) {
		q, _ := url.ParseQuery(query)
		sent := ParseRange(q)
		received := ParseRange(sent.Values())
		if sent.Contains(id) && !received.Contains(id) {
			t.Errorf("%+v contains %q, but arrives as %+v", sent, id, received)
		}
		if received.Account != sent.Account {
			t.Errorf("the account %q arrives as %q", sent.Account, received.Account)
		}
	})
}
