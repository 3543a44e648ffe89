package integration_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func TestInspectionRejectsBadQueries(t *testing.T) {
	a := api{t, kmstest.Start(t, kmstest.Private(), kmstest.Regions(east)).URL, http.DefaultClient}
	const key = "1234abcd-12ab-34cd-56ef-1234567890ab"
	a.want("GET /events?from=x", "", 400, `from \"x\" must be a whole number`)
	a.want("GET /events?from=x&follow=y", "", 400, "from")
	a.want("GET /keys/state?seq=x&at=y&id="+key, "", 400, "seq")
	a.want("GET /events?regions=nowhere", "", 400, "nowhere")
	a.want("GET /audit?failed=maybe", "", 400, "must be true or false")
	a.want("GET /keys/state", "", 400, "neither a key ID nor a key ARN")
	a.want("GET /keys/state?seq=-1&id="+key, "", 400, "must be a whole number")
	a.want("GET /keys/resolve?name=alias/none", "", 404, "there is no alias")
	a.want("POST /explain", `{"principal": "arn:aws:iam::000000000000:root", "action": "kms:CreateKey"}`, 200, `"region":"`+east)
	a.want("POST /explain", `{"principal": "arn:aws:iam::000000000000:root", "action": "CreateKey"}`, 200, `"allowed":true`)
}

// TestFollowEnds checks that a follower learns why its stream ended. After a reset it would
// otherwise skip the new events, whose sequence numbers it has already seen.
func TestFollowEnds(t *testing.T) {
	follow := func(t *testing.T, server *kmstest.KMS) io.ReadCloser {
		server.In(east).Make(false)
		resp, err := http.Get(server.URL + controlapi.Prefix + "/events?follow=true")
		kmstest.OK(t, err)
		return resp.Body
	}
	want := func(body io.ReadCloser, reason string) {
		t.Helper()
		defer body.Close()
		text, err := io.ReadAll(body)
		kmstest.OK(t, err)
		if !strings.HasSuffix(string(text), `{"end":true,"status":503,"error":"`+reason+`"}`+"\n") {
			t.Errorf("the stream does not end with %q:\n%s", reason, text)
		}
	}
	var untilReset, untilShutdown io.ReadCloser
	t.Run("server", func(t *testing.T) { // the server stops when this subtest ends
		server := kmstest.Start(t, kmstest.Private(), kmstest.Regions(east))
		untilReset = follow(t, server)
		server.Reset()
		untilShutdown = follow(t, server)
	})
	want(untilReset, "the server was reset")
	want(untilShutdown, "the server is shutting down")
}
