package survival

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestExplainRejection(t *testing.T) {
	const (
		notFound, denied = kmsapi.NotFoundException, kmsapi.AccessDeniedException
		foreign          = "arn-of-another-region"
		prefix           = "arn:aws:kms:us-east-1:000000000000:"
	)
	for _, c := range []struct{ key, err, worksIn, want string }{
		{eastARN, notFound, "", foreign},
		{eastARN, denied, "", foreign},
		{eastARN, kmsapi.IncorrectKeyException, "", foreign},
		{eastARN, "DisabledException", east, ""},
		{prefix + "alias/a", notFound, "", foreign},
		{prefix + "key/1234", notFound, "", "single-region-key"},
		{"arn:aws:kms:eu-west-1:000000000000:key/mrk-1", notFound, east, "no-replica"},
		{"1234", notFound, "", ""},
		{"1234", denied, east, "permissions-not-replicated"},
		{"alias/a", notFound, "", ""},
		{"alias/a", denied, east, "permissions-not-replicated"},
		{"mrk-1", denied, "", ""},
	} {
		if got := explainRejection(&outcome{region: west, key: c.key, err: c.err}, c.worksIn).ID; got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestRejectedRequests(t *testing.T) {
	found := newTrace(requests(t, "0 east ok; 1 west not-found; 2 west not-found Sign")).rejectedRequests(nil)
	const want = "At 1.00 s, Decrypt for mrk-1 went to eu-west-1: NotFoundException."
	if len(found) != 2 || found[0].Evidence != want {
		t.Errorf("got %+v, want the first mistake with %q", found, want)
	}
	for _, text := range []string{"0 west ok; 1 east ok; 2 west not-found", "0 east down; 1 west not-found"} {
		if found := newTrace(requests(t, text)).rejectedRequests(nil); found != nil {
			t.Errorf("%s: got %+v", text, found)
		}
	}
}
