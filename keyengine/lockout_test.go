package keyengine_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	rootStatement = `"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:root"},"Action":"kms:*"`
)

func putPolicy(text string) string { return `{"KeyId":"$k1","Policy":"` + quote(text) + `"}` }

// onResource returns a key policy whose only statement has the given Resource or NotResource
// element.
func onResource(element string) string {
	return `{"Version":"2012-10-17","Statement":[{` + rootStatement + `,` + element + `}]}`
}

func TestResourceOfKeyPolicy(t *testing.T) {
	w := newRoleFixture(t)
	for element, matches := range map[string]bool{
		`"Resource":"` + keyPrefix + `$k1"`:                       true,
		`"Resource":"` + keyPrefix + `*"`:                         true,
		`"Resource":["` + keyPrefix + `other","*"]`:               true,
		`"NotResource":"` + keyPrefix + `other"`:                  true,
		`"Resource":"` + keyPrefix + `other"`:                     false,
		`"Resource":"arn:aws:kms:eu-west-1:111122223333:key/*"`:   false,
		`"Resource":"arn:aws:kms:us-east-1:111122223333:alias/*"`: false,
		`"NotResource":"*"`:                                       false,
	} {
		want := "MalformedPolicyDocumentException: The new key policy will not allow you to update the key policy in the future."
		if matches {
			want = ""
		}
		if got := message(w.try(t, w.s, w.admin, "PutKeyPolicy", putPolicy(onResource(element)))); got != want {
			t.Errorf("%s: got %q, want %q", element, got, want)
		}
	}

	const deny = `{"Effect":"Deny","Principal":"*","Action":"kms:DescribeKey","Resource":"` + keyPrefix
	for id, want := range map[string]string{"other": "", "$k1": kmsapi.AccessDeniedException} {
		w.as(w.admin, "PutKeyPolicy", putPolicy(delegatingPolicy(deny+id+`"}`)))
		if err := w.try(t, w.s, w.admin, "DescribeKey", `{"KeyId":"$k1"}`); codeOf(err) != want {
			t.Errorf("Deny on key/%s: got %v, want %q", id, err, want)
		}
	}
}

func TestRelaxedKeyPolicies(t *testing.T) {
	for _, text := range []string{
		`{"Statement":[{` + rootStatement + `,"Resource":"*"}]}`,
		onResource(`"Resource":["*","` + keyPrefix + `*"]`),
		onResource(`"NotResource":"` + keyPrefix + `other"`),
		onResource(`"Resource":"*","Condition":{"StringNotEquals":{"kms:ViaService":[]}}`),
	} {
		w := newRoleFixture(t)
		w.as(w.admin, "PutKeyPolicy", putPolicy(text))
		w.as(w.admin, "DescribeKey", `{"KeyId":"$k1"}`)
	}
}

func TestOverlyPermissiveConditions(t *testing.T) {
	w := newRoleFixture(t)
	for condition, want := range map[string]string{
		`"ForAllValues:StringEquals":{"kms:EncryptionContext:app":"x"}`:       "unspecified encryption context.",
		`"ForAllValues:StringLikeIfExists":{"KMS:encryptioncontext:a/b":"x"}`: "unspecified encryption context.",
		`"ForAllValues:StringNotEquals":{"aws:RequestTag/app":"x"}`:           "unspecified tag.",
		`"ForAnyValue:StringEquals":{"kms:EncryptionContext:app":"x"}`:        "",
		`"StringEquals":{"aws:RequestTag/app":"x"}`:                           "",
		`"ForAllValues:StringEquals":{"kms:EncryptionContextKeys":"x"}`:       "",
		`"ForAllValues:StringEquals":{"aws:TagKeys":"x"}`:                     "",
	} {
		text := delegatingPolicy(`{` + rootStatement + `,"Resource":"*","Condition":{` + condition + `}}`)
		got := message(w.try(t, w.s, w.admin, "PutKeyPolicy", putPolicy(text)))
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", condition, got, want)
		}
	}
}
