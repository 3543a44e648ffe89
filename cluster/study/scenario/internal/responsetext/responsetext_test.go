package responsetext

import (
	"encoding/json"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestLines(t *testing.T) {
	vars := map[string]any{"$k": "mrk-12345678", "$c": "Yw==", "$list": []any{}}
	for _, c := range []struct{ operation, output, want string }{
		{"DisableKey", ``, "success"},
		{
			"GenerateDataKey",
			`{"CiphertextBlob":"Yw==","Plaintext":"aGk=","KeyId":"key/mrk-12345678","KeyMaterialId":"0123456789","KeyOrigin":"AWS_KMS"}`,
			"success: CiphertextBlob=$c Plaintext=(2 bytes) KeyId=key/$k KeyMaterialId=01234567…",
		},
		{"GetKeyRotationStatus", `{"KeyRotationEnabled":false}`, "success: KeyRotationEnabled=false"},
		{"GetPublicKey", `{"PublicKey":"YWJj"}`, "success: PublicKey=(3 bytes, SHA-256 ba7816bf…)"},
		{"ListKeys", `{"Keys":[],"Truncated":false}`, "Keys: none"},
		{
			"ListResourceTags", `{"Tags":[{"TagKey":"AWS_KMS","TagValue":"a\nb"}],"Truncated":true}`,
			"success: Truncated=true|Tags: 1|  TagKey=AWS_KMS TagValue=\"a\\nb\"",
		},
		{
			"ListGrants", `{"Grants":[{"Operations":["Sign","Verify"],"Constraints":{"EncryptionContextEquals":{"b":"","a":"x"}}}]}`,
			`Grants: 1|  Operations=[Sign,Verify] Constraints={EncryptionContextEquals={a=x,b=""}}`,
		},
		{
			"ListAliases", `{"Aliases":[{"AliasName":"alias/aws/s3"},{"AliasName":"alias/a","TargetKeyId":"mrk-12345678"}]}`,
			"Aliases: 1|  AliasName=alias/a TargetKeyId=$k|  besides 1 in alias/aws/ that have no key",
		},
		{"ListAliases", `{"Aliases":[]}`, "Aliases: none"},
		{"GetKeyPolicy", `{"Policy":"{\"Statement\": [{\"a\": 1},\n{}]}","PolicyName":"default"}`, `Policy:|  {"a":1}|  {}`},
		{"GetKeyPolicy", `{"Policy":"{\"Statement\": {\"a\": 1}}"}`, `Policy:|  {"Statement":{"a":1}}`},
		{
			"CreateKey", `{"KeyMetadata":{"KeyId":"1","Arn":"key/1","KeyState":"Enabled","KeySpec":"RSA_2048"}}`,
			"success|1 is Enabled, single-Region|KeySpec=RSA_2048",
		},
		{
			"DescribeKey", `{"KeyMetadata":{"KeyId":"mrk-12345678","Arn":"a","KeyState":"PendingDeletion","DeletionDate":60,
				"MultiRegionConfiguration":{"MultiRegionKeyType":"PRIMARY","PrimaryKey":{"Region":"us-east-1"}}}}`,
			"$k is PendingDeletion PRIMARY; primary: us-east-1; replicas: none|DeletionDate=1970-01-01T00:01:00Z",
		},
	} {
		if got := strings.Join(Lines(c.operation, []byte(c.output), vars), "|"); got != c.want {
			t.Errorf("%s:\n got  %s\n want %s", c.operation, got, c.want)
		}
	}
}

func TestLongListIsTruncated(t *testing.T) {
	for entries, want := range map[int]string{50: "  KeyId=1", 1000: "  and 950 more, which --responses shows"} {
		output := `{"Keys":[` + strings.Repeat(`{"KeyId":"1"},`, entries-1) + `{"KeyId":"1"}]}`
		lines := Lines("ListKeys", []byte(output), nil)
		if last := lines[len(lines)-1]; last != want || len(lines) > maxEntries+2 {
			t.Errorf("%d entries gave %d lines that end with %q, want %q", entries, len(lines), last, want)
		}
	}
}

// fill sets every field below v, and every blob to "secret".
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case reflect.String:
		v.SetString("text")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
		if v.Type() == reflect.TypeFor[[]byte]() {
			v.SetBytes([]byte("secret"))
		}
	}
}

func TestEveryOperationIsShortAndHidesBlobs(t *testing.T) {
	blobOrPointer := regexp.MustCompile(`secret|c2VjcmV0|115|0x`)
	for op := range kmsapi.Operations() {
		response := op.ReadOutput([]byte("{}"))
		if response != nil {
			fill(reflect.ValueOf(response).Elem())
		}
		output, err := json.Marshal(response)
		if err != nil {
			t.Fatal(err)
		}
		lines := Lines(op.Name, output, nil)
		if text := strings.Join(lines, "\n"); len(lines) > 7 || blobOrPointer.MatchString(text) {
			t.Errorf("%s:\n%s", op.Name, text)
		}
	}
}
