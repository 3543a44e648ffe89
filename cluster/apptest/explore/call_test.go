package explore

import (
	"fmt"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const defaultAccount = "000000000000"

func newRequest(region, operation, body string) *rules.Request {
	return &rules.Request{
		Operation: operation, Region: region, Account: defaultAccount,
		Body: []byte(body), Fields: rules.ParseFields([]byte(body)),
	}
}

func TestCallNamesKeysInTheirOwnersAccount(t *testing.T) {
	const other = "arn:aws:kms:us-east-1:111122223333:"
	for body, want := range map[string][]ref{
		`{"KeyId": "alias/a"}`:              {{defaultAccount, "alias/a"}},
		`{"KeyId": "alias/a:b:c:d:e:f"}`:    {{defaultAccount, "alias/a:b:c:d:e:f"}},
		`{"KeyId": "` + other + `alias/a"}`: {{"111122223333", "alias/a"}},
		`{"KeyId": 7}`:                      nil,
		`{"SourceKeyId": "k", "DestinationKeyId": "` + other + `key/k"}`: {{defaultAccount, "k"}, {"111122223333", "k"}},
	} {
		if got := newCall(newRequest("us-east-1", "ReEncrypt", body)).names; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", body, got, want)
		}
	}
}

func TestCallShowsItsOutcome(t *testing.T) {
	for want, resp := range map[string]rules.Response{
		"Sign k in us-east-1: ok (200 )":                 {Status: 200},
		"Sign k in us-east-1: no response (0 )":          {},
		"Sign k in us-east-1: Bad Gateway (502 )":        {Status: 502},
		"Sign k in us-east-1: DisabledException (400 x)": {Status: 400, Error: &kmsapi.Error{Code: "DisabledException", Message: "x"}},
	} {
		c := newCall(newRequest("us-east-1", "Sign", `{"KeyId": "k"}`))
		c.setOutcome(resp)
		if got := fmt.Sprintf("%s (%d %s)", c, c.Status, c.Message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCallProperties(t *testing.T) {
	for _, c := range []struct{ operation, body, want string }{
		{"Encrypt", `{}`, "[cryptographic]"},
		{"DescribeKey", `{}`, "[]"},
		{"NoSuchOperation", `{}`, "[]"},
		{"ListKeys", `{}`, "[long list]"},
		{"ListKeys", `{"Marker": "m"}`, "[]"},
		{"ListRetirableGrants", `{}`, "[long list]"},
		{"ListAliases", `{}`, "[long list]"},
		{"ListAliases", `{"KeyId": "k"}`, "[]"},
		{"ListGrants", `{"KeyId": "k"}`, "[long list]"},
		{"ListGrants", `{"KeyId": "k", "GrantId": "g"}`, "[]"},
		{"RotateKeyOnDemand", `{"KeyId": "k"}`, "[mutating asynchronous]"},
		{"EnableKeyRotation", `{"KeyId": "k"}`, "[mutating]"},
		{"EnableKeyRotation", `{"KeyId": "mrk-k"}`, "[mutating asynchronous]"},
		{"DisableKey", `{"KeyId": "mrk-k"}`, "[mutating]"},
	} {
		call := newCall(newRequest("us-east-1", c.operation, c.body))
		var got []string
		add := func(set bool, property string) {
			if set {
				got = append(got, property)
			}
		}
		add(call.cryptographic(), "cryptographic")
		add(call.startsLongList(), "long list")
		add(call.mutating(), "mutating")
		add(call.asynchronous(), "asynchronous")
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s %s: got %v, want %s", c.operation, c.body, got, c.want)
		}
	}
}
