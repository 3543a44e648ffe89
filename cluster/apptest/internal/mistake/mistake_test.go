package mistake

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestExplainRejection(t *testing.T) {
	const (
		notFound, denied = kmsapi.NotFoundException, kmsapi.AccessDeniedException
		foreign          = "arn-of-another-region"
		prefix           = "arn:aws:kms:us-east-1:000000000000:"
		eastARN          = prefix + "key/mrk-1"
		east, west       = "us-east-1", "eu-west-1"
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
		if got := (Rejection{Key: c.key, Region: west, Error: c.err, WorksIn: c.worksIn}).Explain().ID; got != c.want {
			t.Errorf("%+v: mistake = %q, want %q", c, got, c.want)
		}
	}
}
