package inject

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

func parse(header []string) Directive {
	r, _ := http.NewRequest(http.MethodPost, "/", nil)
	return From(Accept(r, header).Context())
}

// TestWireFormat pins the header values. Release 6fb8673d sends and reads the first five.
func TestWireFormat(t *testing.T) {
	for d, values := range map[Directive][]string{
		{Effect: LostResponse}: {"effect=lost-response"},
		{Effect: "error", DryRun: true, Code: "A", Message: "b\nc"}: {"code=A&effect=error&message=b%0Ac"},
		{DryRun: true}: {"code=&effect=&message="},
		{Probe: true}:  {`stale-query={"probe":true}`},
		{Before: 7}:    {`stale-query={"before":7}`},

		{}:                                     {},
		{Effect: "latency", Lag: time.Second}:  {"effect=latency", `stale-query={"lag":1000000000}`},
		{DryRun: true, Code: "A", Status: 503}: {"code=A&effect=&message=&status=503"},
		{Authenticate: true}:                   {"authenticate=&effect="},

		{Via: Via{Service: "s3"}}:                    {"as-service=false&effect=&via=s3"},
		{Via: Via{Service: "logs", AsService: true}}: {"as-service=true&effect=&via=logs"},
	} {
		header := append([]string{"id"}, values...)
		if got := d.Header("id"); !slices.Equal(got, header) {
			t.Errorf("%+v is sent as %q, want %q", d, got, header)
		}
		if got := parse(header); got != d {
			t.Errorf("%q is read as %+v, want %+v", header, got, d)
		}
	}
	if got := parse(nil); got != (Directive{}) {
		t.Errorf("a request without the header is read as %+v", got)
	}
}

// A node serves only the API's path, so a request to DryRunPath must fail unless it is a dry run.
func TestOnlyDryRunsAreRedirected(t *testing.T) {
	for _, tc := range []struct {
		directive Directive
		url, want string
	}{
		{Directive{DryRun: true}, DryRunPath + "?Action=GetCallerIdentity", "/?Action=GetCallerIdentity"},
		{Directive{DryRun: true}, "/other", "/other"},
		{Directive{Effect: LostResponse}, DryRunPath, DryRunPath},
		{Directive{}, DryRunPath, DryRunPath},
	} {
		r := httptest.NewRequest(http.MethodPost, tc.url, nil)
		if got := Accept(r, tc.directive.Header("id")).URL.String(); got != tc.want {
			t.Errorf("%s with %+v is served as %s, want %s", tc.url, tc.directive, got, tc.want)
		}
	}
}

func FuzzAccept(f *testing.F) {
	f.Add("code=A&effect=error&status=503", `stale-query={"before":7}`)
	f.Fuzz(func(t *testing.T, first, second string) {
		d := parse(parse([]string{"id", first, second}).Header("id"))
		if again := parse(d.Header("id")); again != d {
			t.Errorf("%+v became %+v", d, again)
		}
	})
}
