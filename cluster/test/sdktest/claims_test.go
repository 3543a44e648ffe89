package sdktest

import (
	"flag"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the list of known differences")

// knownDifferences is the path of the list of AWS behavior claims that Meridian does not satisfy.
const knownDifferences = "../../../cluster/compare/results/meridian.txt"

// claims checks Meridian against all claims about AWS KMS behavior in package compare. Pass -args
// -rewrite to regenerate the list of known differences.
func claims(t *testing.T, fx *fixture) {
	set, err := compare.Builtin()
	ok(t, err)
	text, err := os.ReadFile(knownDifferences)
	ok(t, err)
	known, err := set.ParseKnown(string(text))
	ok(t, err)
	report, err := compare.Run(t.Context(), set.Claims, endpoint.Endpoint{
		URL: "http://127.0.0.1", Key: fx.cluster.Caller, HTTP: &http.Client{Transport: byRegion{fx}}, OnResponse: fx.recorder.recordError,
	}, compare.Options{Regions: []string{"us-east-1", "eu-west-1"}, Timeout: time.Minute, Notify: t.Errorf})
	ok(t, err)
	all := compare.Strictness{Messages: true, SecondHand: true}
	if *rewrite {
		ok(t, os.WriteFile(knownDifferences, []byte(report.Differences(known, all).String()), 0o644))
		return
	}
	worse, better := report.CompareWith(known, all)
	for _, r := range worse {
		t.Errorf("%s: %s\n%s\nAWS  %s\nhere %s", r.ID, r.Title, r.Request, r.Expected, r.Actual)
	}
	manual, err := os.ReadFile("../../../docs/differences.md")
	ok(t, err)
	for id, d := range known {
		if d.Reason == "" || !strings.Contains(string(manual), "`"+id+"`") {
			t.Errorf("%s has no reason in %s, or is not in docs/differences.md", id, knownDifferences)
		}
	}
	for _, r := range better {
		t.Errorf("%s improved to %s; update %s", r.ID, r.Verdict, knownDifferences)
	}
}

// byRegion is an http.RoundTripper that routes each request to a node of the Region in its SigV4
// scope.
type byRegion struct{ *fixture }

// RoundTrip implements http.RoundTripper.
func (b byRegion) RoundTrip(r *http.Request) (*http.Response, error) {
	n, _ := b.cluster.File.Node(sigv4.ScopeRegion(r) + "/1")
	r = r.Clone(r.Context())
	r.Host, r.URL.Host = r.URL.Host, n.KMS
	return b.cluster.HTTP.Do(r)
}
