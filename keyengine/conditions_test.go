package keyengine_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// A missing key of another account is denied by evaluating the caller's policies. If they use
// kms:ReEncryptOnSameKey, that evaluation looks the key up again, which must not recurse.
func TestSameKeyConditionWithMissingKeyOfAnotherAccount(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	const statement = `{"Effect":"Allow","Action":"kms:ReEncrypt*","Resource":"*",` +
		`"Condition":{"Bool":{"kms:ReEncryptOnSameKey":"false"}}}`
	caller := w.caller(t, policy.User, "user/u", account, nil, statement)

	const foreign = "arn:aws:kms:us-east-1:" + other + ":"
	for _, keys := range []struct{ source, destination string }{
		{"$k1", foreign + "key/$k1"},
		{"$k1", foreign + "alias/missing"},
		{foreign + "key/$k1", "$k1"},
	} {
		body := fmt.Sprintf(`{"SourceKeyId":%q,"DestinationKeyId":%q}`, keys.source, keys.destination)
		err := w.try(t, w.byRegion["us-east-1"], caller, "ReEncrypt", body)
		var apiErr *kmsapi.Error
		if !errors.As(err, &apiErr) || apiErr.Code != kmsapi.AccessDeniedException {
			t.Errorf("ReEncrypt %s returned %v, want AccessDeniedException", body, err)
		}
	}
}
