package responsepath

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCanonical(t *testing.T) {
	const contextKey = "Grants.0.Constraints.EncryptionContextEquals.a[0]"
	for _, tt := range []struct{ operation, path, want string }{
		{"DescribeKey", "KeyState", "KeyMetadata.KeyState"},
		{"DescribeKey", "KeyMetadata.KeyState", "KeyMetadata.KeyState"},
		{"CreateKey", "EncryptionAlgorithms[0]", "KeyMetadata.EncryptionAlgorithms.0"},
		{"ScheduleKeyDeletion", "KeyState", "KeyState"},
		{"ListResourceTags", "Tags[12].TagKey", "Tags.12.TagKey"},
		{"Decrypt", "Plaintext.#", "Plaintext.#"},
		{"ListGrants", contextKey, contextKey},
	} {
		if got := Canonical(tt.operation, tt.path); got != tt.want {
			t.Errorf("Canonical(%s, %s) = %s, want %s", tt.operation, tt.path, got, tt.want)
		}
		if err := Check(tt.operation, tt.path); err != nil {
			t.Error(err)
		}
	}
}

func TestCheckNamesNearestField(t *testing.T) {
	const multi = "KeyMetadata.MultiRegionConfiguration."
	for _, tt := range []struct{ operation, path, want string }{
		{"DescribeKey", "KeyMetadata.KeySate", "mean KeyMetadata.KeyState?"},
		{"DescribeKey", "keystate", "mean KeyMetadata.KeyState?"},
		{"DescribeKey", "State", "mean KeyMetadata.KeyState?"},
		{"DescribeKey", "KeyState.Name", "mean KeyMetadata.KeyState?"},
		{"DescribeKey", "KeyState.", "mean KeyMetadata.KeyState?"},
		{"DescribeKey", "MultiRegionKeyType", "mean " + multi + "MultiRegionKeyType?"},
		{"DescribeKey", "MultiRegionConfiguration.ReplicaKeys.Region", "mean " + multi + "ReplicaKeys.0.Region?"},
		{"DescribeKey", "Color", "KeyMetadata can be followed by AWSAccountId, KeyId,"},
		{"ReplicateKey", "KeyState", "mean ReplicaKeyMetadata.KeyState?"},
		{"ReplicateKey", "KeyMetadata.Arn", "mean ReplicaKeyMetadata.Arn?"},
		{"ScheduleKeyDeletion", "KeyMetadata.KeyState", "mean KeyState?"},
		{"ListResourceTags", "Tags.length", "Tags can be followed by 0, #"},
		{"ListResourceTags", "Tags.-1.TagKey", "mean Tags.0.TagKey?"},
		{"Decrypt", "Plaintext.0", "mean Plaintext?"},
		{"GenerateDataKeyWithoutPlaintext", "Plaintext", "its fields are CiphertextBlob, KeyId"},
		{"DisableKey", "KeyState", "its response has no fields"},
	} {
		if err := Check(tt.operation, tt.path); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("Check(%s, %s) = %v, want %q", tt.operation, tt.path, err, tt.want)
		}
	}
}

// literal decodes JSON, and takes any other word as a string.
func literal(word string) (v any) {
	if json.Unmarshal([]byte(word), &v) != nil {
		return word
	}
	return v
}

func TestCheckValue(t *testing.T) {
	for _, tt := range []struct{ operation, path, value, want string }{
		{"DescribeKey", "KeyState", "Enabled", ""},
		{"DescribeKey", "KeyState", "Pending…", ""},
		{"DescribeKey", "KeyState", "enabled", "did you mean Enabled?"},
		{"DescribeKey", "KeyState", "Active", "one of Creating, Enabled"},
		{"DescribeKey", "CustomerMasterKeySpec", "ML_DSA_44", ""},
		{"DescribeKey", "Enabled", "false", ""},
		{"DescribeKey", "Enabled", "True", "true or false"},
		{"DescribeKey", "Description", "anything", ""},
		{"DescribeKey", "Description", "true", "in double quotes"},
		{"DescribeKey", "AWSAccountId", "111122223333", "in double quotes"},
		{"DescribeKey", "DeletionDate", "1.5", ""},
		{"DescribeKey", "DeletionDate", "null", "use `absent`"},
		{"DescribeKey", "EncryptionAlgorithms", "SYMMETRIC_DEFAULT", "a JSON list"},
		{"DescribeKey", "EncryptionAlgorithms", `["symmetric_default"]`, "did you mean SYMMETRIC_DEFAULT?"},
		{"DescribeKey", "MultiRegionConfiguration.PrimaryKey", "us-east-1", "a JSON object"},
		{"DescribeKey", "Color", "red", ""},
		{"ListResourceTags", "Tags.#", `"1"`, "a number"},
		{"ListResourceTags", "Tags", `[{"TagKey":"a","TagValue":"b"}]`, ""},
		{"ListResourceTags", "Tags", `[{"Tagkey":"a"}]`, "did you mean TagKey?"},
		{"ListResourceTags", "Tags[0]", `{"TagKey":1}`, "for TagKey, write a string"},
		{"ListGrants", "Grants.0.Constraints.EncryptionContextEquals", `{"a":"b"}`, ""},
		{"Decrypt", "Plaintext", "aGVsbG8=", ""},
		{"Decrypt", "Plaintext", "aGV…", ""},
		{"Decrypt", "Plaintext", "hello", "text:hello"},
		{"Decrypt", "Plaintext", "[]", "text:hello"},
	} {
		got := ""
		if err := CheckValue(tt.operation, tt.path, literal(tt.value)); err != nil {
			got = err.Error()
		}
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s = %s: got %q, want %q", tt.path, tt.value, got, tt.want)
		}
	}
}

// FuzzPath checks that a path and its canonical form get the same verdicts.
func FuzzPath(f *testing.F) {
	f.Add("DescribeKey", "MultiRegionConfiguration.ReplicaKeys[0].Region", "us-east-1")
	f.Add("ListGrants", "Grants..#[", `[{"a":null}]`)
	f.Fuzz(func(t *testing.T, operation, path, value string) {
		canonical := Canonical(operation, path)
		if (Check(operation, path) == nil) != (Check(operation, canonical) == nil) {
			t.Errorf("only one of %q and %q is possible", path, canonical)
		}
		want := literal(value)
		if (CheckValue(operation, path, want) == nil) != (CheckValue(operation, canonical, want) == nil) {
			t.Errorf("only one of %q and %q can be %s", path, canonical, value)
		}
	})
}
