package inject

import (
	"net/http"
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
	} {
		header := append([]string{"id"}, values...)
		if got := d.Header("id"); !slices.Equal(got, header) {
			t.Errorf("%+v is sent as %q, want %q", d, got, header)
		}
		if got := parse(header); got != d {
			t.Errorf("%q is read as %+v, want %+v", header, got, d)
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
