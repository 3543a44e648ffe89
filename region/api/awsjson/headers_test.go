package awsjson

import (
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// HTTP allows header values that are not UTF-8. Another Region must still be able to decode the request's context.
func TestHeadersReachAnotherRegion(t *testing.T) {
	for _, tc := range []struct{ name, sent, want string }{
		{name: "UTF-8", sent: "app/café", want: "app/café"},
		{name: "Latin-1", sent: "app/caf\xe9", want: "app/caf\uFFFD"},
		{
			name: "Latin-1 at the size limit",
			sent: strings.Repeat("a\xe9", maxConditionHeader/2),
			want: strings.Repeat("a\uFFFD", maxConditionHeader/2),
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			header := http.Header{
				"User-Agent":           {tc.sent},
				"X-Amz-Source-Arn":     {tc.sent},
				"X-Amz-Source-Account": {tc.sent},
			}
			call := &kmsapi.Call{Raw: kmsapi.Raw{Header: header}}
			if err := readHeaders(call); err != nil {
				t.Fatal(err)
			}
			encoded, err := identity.RemoteCaller{
				ARN:           "s3.amazonaws.com",
				UserAgent:     call.UserAgent,
				SourceARN:     call.SourceARN,
				SourceAccount: call.SourceAccount,
			}.Encode()
			if err != nil {
				t.Fatal(err)
			}
			received, err := identity.DecodeRemoteCaller(encoded)
			if err != nil {
				t.Fatalf("the other Region cannot decode the caller: %v", err)
			}

			for name, got := range map[string]string{
				"User-Agent":           received.UserAgent,
				"X-Amz-Source-Arn":     received.SourceARN,
				"X-Amz-Source-Account": received.SourceAccount,
			} {
				if got != tc.want {
					t.Errorf("%s arrived as %q, want %q", name, got, tc.want)
				}
				if raw := header.Get(name); raw != tc.sent {
					t.Errorf("the raw %s changed to %q, which breaks a forwarded request's signature", name, raw)
				}
			}
		})
	}
}
